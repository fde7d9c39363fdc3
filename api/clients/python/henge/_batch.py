"""Splitting and retrying of batches."""

import json
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence

from ._call import BATCH_LIFETIME, Call
from ._client import Client
from ._errors import HengeError
from ._wire import Record

# Nodes reject requests with more than 1,000 items or 16 MiB.
MAX_ITEMS = 1000
MAX_BYTES = 8 << 20


async def run_batch(client: Client, path: str, lines: Sequence[Record]) -> list[Record | HengeError]:
    """Run the lines of a batch, and return their results in the same order."""
    # Create all calls first, so that Client.close also ends those that have not begun.
    requests = []
    for part in split_batch(lines):
        lifetime = BATCH_LIFETIME if any("get" not in lines[index] for index in part) else 0
        requests.append((Call(client, "batch", lifetime=lifetime), part))

    results: dict[int, Record | HengeError] = {}
    blocked: dict[str, HengeError] = {}  # by key
    for call, part in requests:
        keys = {index: lines[index]["key_base64"] for index in part}
        results |= {index: blocked[key] for index, key in keys.items() if key in blocked}
        ready = {index: text for index, text in part.items() if index not in results}
        if not ready:
            continue

        # The caller may resend an undecided write, which would undo any later item that had overtaken it.
        call.reset_retries()
        undecided = await send_part(call, path, ready, results)
        for index, error in undecided.items():
            if "get" not in lines[index]:
                blocked[keys[index]] = blocked_error(error)
    return [results[index] for index in range(len(lines))]


def blocked_error(cause: HengeError) -> HengeError:
    """Return the result of an item that is not sent, because an earlier write of its key is undecided."""
    detail = f"not sent, because an earlier item of this key has failed; resend both in order: {cause.detail}"
    return HengeError({"code": cause.code, "detail": detail, "retryable": cause.retryable})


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


async def send_part(
    call: Call, path: str, pending: dict[int, bytes], results: dict[int, Record | HengeError]
) -> dict[int, HengeError]:
    """Send one request, resend the items that have a retryable error, and add the outcome of each to `results`.

    Return the errors of the undecided items, which are those that a node has neither completed nor rejected for good.
    """
    undecided: dict[int, HengeError] = {}
    while True:
        received, request_error = await attempt_part(call, path, list(pending.values()))
        failed: dict[int, HengeError] = {}
        for n, index in enumerate(pending):
            result = received.get(n, request_error)
            undecided.pop(index, None)
            if not isinstance(result, HengeError):
                results[index] = result
                continue

            results[index] = await call.final_error(result)
            if result.retryable:
                failed[index] = result
            if result.retryable or result is request_error:
                undecided[index] = result
        if not failed:
            return undecided

        # If any item may have been stored, the next request must count as a retry.
        worst = max(failed.values(), key=lambda error: error.outcome == "unknown")
        try:
            await call.prepare_retry(worst)
        except HengeError:
            return undecided  # each item has its own error
        pending = {index: pending[index] for index in failed}


async def attempt_part(
    call: Call, path: str, lines: Sequence[bytes]
) -> tuple[dict[int, Record | HengeError], HengeError]:
    """Send items to one node. Return the results in its response by position, and the error of the other items."""
    results: dict[int, Record | HengeError] = {}
    try:
        with call.attempt():
            response = await call.request("POST", path, {"Content-Type": "application/x-ndjson"}, b"\n".join(lines))
            while (record := await call.read_record(response)) is not None:
                if "problem" in record:
                    results[record["n"]] = HengeError({**record["problem"], "context": record.get("context")})
                elif "n" in record:
                    results[record["n"]] = record
    except HengeError as error:
        return results, error
    return results, call.node_error("unreachable", "the response was truncated")
