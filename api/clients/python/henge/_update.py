"""The steps of a read-modify-write between its read and its write."""

from collections.abc import Callable
from datetime import datetime
from typing import Any

from ._types import Entry
from ._values import JSON_TYPE, warn
from ._wire import Record


def apply_change(entry: Entry, change: Callable[[Any], Any]) -> Any:
    """Return change(entry.value), unless the function has edited its argument and forgotten to return it."""
    # A merge function can return objects that cannot be copied or compared, but all have a repr.
    before = describe_state(entry.value)
    value = change(entry.value)
    if value is not None:
        return value

    if describe_state(entry.value) != before:
        raise TypeError(f"update {entry.key!r}: the function changed its argument but returned None; return the value")
    warn("the function of an update returned None, which is stored as null; return a value, UNCHANGED or DELETE")
    return None


def describe_state(value: Any) -> str:
    return "" if isinstance(value, bytes | str) else repr((value, getattr(value, "__dict__", None)))


def conditions(entry: Entry) -> Record:
    """Return the options with which a write succeeds only if the key still has the state `entry`."""
    if not entry.siblings:
        return {"context": entry.context, "if_none_match": "*"}

    options = {"context": entry.context, "if_match": entry.etag}
    if len(entry.siblings) == 1:
        options["if_expires_at"] = entry.siblings[0].expires_at or "none"  # a renewal does not change the ETag
    return options


def inherited_attributes(entry: Entry, content_type: str) -> Record:
    """Return the metadata and content type for the value that replaces `entry`, given its default content type."""
    if not entry.siblings:
        return {"content_type": content_type}
    newest = entry.siblings[-1]
    return {"meta": newest.meta, "content_type": JSON_TYPE if content_type == JSON_TYPE else newest.content_type}


def inherited_expiry(entry: Entry) -> Record:
    """Return the options with which a value lives as long as any of the siblings would have."""
    expiries = [sibling.expires_at for sibling in entry.siblings if sibling.expires_at]
    if len(expiries) < len(entry.siblings):
        return {"ttl": "none"}
    return {"expires_at": max(expiries, key=datetime.fromisoformat, default=None)}
