"""Splitting and retrying of batches."""

import json
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence

from ._call import BATCH_WINDOW, Call
from ._client import Client
from ._errors import HengeError
from ._wire import Record

# Nodes reject requests with more than 1,000 items or 16 MiB.
MAX_ITEMS = 1000
MAX_BYTES = 8 << 20


def run_batch(client: Client, path: str, lines: Sequence[Record]) -> list[Record | HengeError]:
    """Run the lines of a batch, and return their results in the same order."""
    # Create all calls first, so that Client.close also ends those that have not begun.
    requests = []
    for part in split_batch(lines):
        window = BATCH_WINDOW if any("get" not in lines[index] for index in part) else 0
        requests.append((Call(client, "batch", window=window), part))

    results: dict[int, Record | HengeError] = {}
    for call, part in requests:
        call.reset_retries()
        results |= send_part(call, path, part)
    return [results[index] for index in range(len(lines))]


def split_batch(lines: Sequence[Record]) -> Iterator[dict[int, bytes]]:
    """Yield the encoded lines of each request by index.

    A request has at most one item per key, so that resending any of its items cannot reorder those of a key.
    """
    occurrences: Counter[str] = Counter()
    rounds: defaultdict[int, dict[int, bytes]] = defaultdict(dict)
    for index, line in enumerate(lines):
        key = line["key_base64"]
        rounds[occurrences[key]][index] = json.dumps(line).encode()
        occurrences[key] += 1

    for items in rounds.values():
        part: dict[int, bytes] = {}
        size = 0
        for index, text in items.items():
            if part and (len(part) == MAX_ITEMS or size + len(text) > MAX_BYTES):
                yield part
                part = {}
                size = 0
            part[index] = text
            size += len(text)
        yield part


def send_part(call: Call, path: str, pending: dict[int, bytes]) -> dict[int, Record | HengeError]:
    """Send one request, and then resend the items that have no result or a retryable error."""
    results: dict[int, Record | HengeError] = {}
    while True:
        failed: dict[int, HengeError] = {}
        for index, result in zip(pending, attempt_part(call, path, list(pending.values())), strict=True):
            results[index] = call.final_error(result) if isinstance(result, HengeError) else result
            if isinstance(result, HengeError) and result.retryable:
                failed[index] = result
        if not failed:
            return results

        # If any item may have been stored, the next request must count as a retry.
        worst = max(failed.values(), key=lambda error: error.outcome == "unknown")
        try:
            call.prepare_retry(worst)
        except HengeError:
            return results  # each item has its own error
        pending = {index: pending[index] for index in failed}


def attempt_part(call: Call, path: str, lines: Sequence[bytes]) -> list[Record | HengeError]:
    """Send items to one node. Those that are missing from its response get the error of the request."""
    results: dict[int, Record | HengeError] = {}
    request_error = call.node_error("unreachable", "the response was truncated")
    try:
        with call.attempt("POST", path, {"Content-Type": "application/x-ndjson"}, b"\n".join(lines)) as response:
            for record in call.records(response):
                if "problem" in record:
                    results[record["n"]] = HengeError({**record["problem"], "context": record.get("context")})
                elif "n" in record:
                    results[record["n"]] = record
    except HengeError as error:
        request_error = error
    return [results.get(n, request_error) for n in range(len(lines))]
