"""Conversion between values and stored bytes, which rejects what JSON would silently change."""

import inspect
import json
import re
import warnings
from collections import Counter, defaultdict
from collections.abc import Sequence
from decimal import Decimal
from typing import Any

JSON_TYPE = "application/json"
# Strings are matched too, so that the digits in them are skipped.
STRING_OR_NUMBER = re.compile(rb'"(?:[^"\\]++|\\.)*+"|-?(?:Infinity|\d[\d.eE+-]*)')


def warn(message: str) -> None:
    """Issue a warning for the line that has called this package."""
    level = 1
    frame = inspect.currentframe()
    while frame and frame.f_globals.get("__package__") == __package__:
        frame = frame.f_back
        level += 1
    warnings.warn(message, RuntimeWarning, stacklevel=level)


def encode_value(value: Any, *, raw: bool) -> tuple[bytes, str]:
    """Return the body and the default content type of a value."""
    if isinstance(value, bytes):
        return value, "application/octet-stream"
    if raw and isinstance(value, str):
        return value.encode(), "text/plain; charset=utf-8"
    return encode_json(value), JSON_TYPE


def encode_json(value: Any) -> bytes:
    # The encoder has no hooks for names or floats, so we check its output.
    text = json.dumps(value)
    constants: list[str] = []
    json.loads(text, object_pairs_hook=check_names, parse_constant=constants.append)
    if constants:
        warn(f"{constants[0]} is not valid JSON, so other languages cannot read this value; store None or a string")
    return text.encode()


def check_names(pairs: list[tuple[str, Any]]) -> None:
    if len(dict(pairs)) < len(pairs):
        [(name, _)] = Counter(name for name, _ in pairs).most_common(1)
        raise ValueError(f"two keys of a dict both become {name!r} in JSON; use only strings as keys")


def decode_json(key: str | bytes, data: bytes) -> Any:
    """Decode a stored value. Errors keep the parser's types, which callers may catch."""
    advice = f"the value of {key!r} is not JSON; read it through a Bucket with raw=True"
    try:
        return json.loads(data)
    except json.JSONDecodeError as error:
        raise json.JSONDecodeError(f"{advice} ({error.msg})", error.doc, error.pos) from None
    except UnicodeDecodeError as error:
        error.reason += f"; {advice}"
        raise


def restore_numbers(body: bytes, sources: Sequence[bytes]) -> bytes:
    """Give the numbers in `body` back the digits that they lost when `sources` were decoded to floats.

    Numbers are matched by value, because an update can move them. ValueError is raised if that is ambiguous.
    """
    literals: defaultdict[str, list[str]] = defaultdict(list)  # by the text that the encoder writes for them
    for source in sources:
        json.loads(source, parse_float=lambda text: literals[json.dumps(float(text))].append(text))
    rounded = {
        short.encode(): texts for short, texts in literals.items() if set(map(Decimal, texts)) != {Decimal(short)}
    }
    if not rounded:
        return body
    ambiguous = {short for short, texts in rounded.items() if len(set(map(Decimal, texts))) > 1}

    def restore(match: re.Match[bytes]) -> bytes:
        token = match[0]
        if token not in rounded:
            return token
        if token in ambiguous or not rounded[token]:
            raise ValueError(f"the update would round a stored number to {token.decode()}; use a Bucket with raw=True")
        return rounded[token].pop().encode()

    return STRING_OR_NUMBER.sub(restore, body)
