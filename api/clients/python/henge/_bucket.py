"""The operations on a bucket."""

import json
import math
import random
import re
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from datetime import datetime, timedelta
from time import monotonic
from typing import Any, Self, Unpack
from urllib.parse import quote, urlencode

from . import _wire as wire
from ._batch import run_batch
from ._call import MAX_AGE_MILLIS, WRITE_LIFETIME, Call
from ._client import Client
from ._errors import HengeError
from ._lock import Contender, Lease
from ._types import (
    DELETE,
    UNCHANGED,
    BatchItem,
    BucketSettings,
    Change,
    Decoder,
    Duration,
    Edits,
    Entry,
    Key,
    Range,
    Receipt,
    RetryOptions,
    Sibling,
    WriteOptions,
)
from ._update import apply_change, conditions, inherited_attributes, inherited_expiry
from ._values import JSON_TYPE, encode_value, restore_numbers, warn

# This ends an update whose function always overwrites the key. Waiting for other updates takes no attempts.
MAX_UPDATE_ATTEMPTS = 1000
# The backoff of an update grows by the duration of an attempt, but by at most this many seconds per conflict.
MAX_BACKOFF_STEP = 1.0


class Bucket:
    """A namespace of keys. It is thread-safe, and its methods raise HengeError if a request fails.

    `node` is a Client, or the URLs for a new one with the given `token` and `timeout`. `merge` reduces a list of
    siblings to one value. Values are read as JSON, or as bytes if `raw` is set. `r`, `w` and `strict` override the
    bucket's quorums.
    """

    def __init__(
        self,
        node: Client | str | Sequence[str],
        name: str,
        merge: Callable[[list[Any]], Any] | None = None,
        token: str | None = None,
        timeout: float | timedelta | None = None,
        *,
        raw: bool = False,
        r: int | str | None = None,
        w: int | str | None = None,
        strict: bool | None = None,
    ) -> None:
        if not re.fullmatch(r"[a-z0-9][a-z0-9._-]*(~[a-z0-9._-]*)?", name):
            allowed = "a-z and 0-9, and after those also '.', '_', '-' and one '~'"
            raise ValueError(f"invalid bucket name {name!r}: want {allowed}")
        if not isinstance(node, Client):
            node = Client(node, token=token) if timeout is None else Client(node, token=token, timeout=timeout)
        elif token is not None or timeout is not None:
            raise TypeError("pass the token and the timeout to the Client instead of the Bucket")

        self.name = name
        self.merge = merge
        self._client = node
        self._raw = raw
        self._read_params = {"r": r, "strict": strict}
        self._write_params = {"w": w, "strict": strict}

    def create(self, **settings: Unpack[BucketSettings]) -> Self:
        """Create the bucket unless it exists, and return it. Call this at every start of a service.

        An existing bucket is not changed. If one of the given settings differs, the error has the code "bucket_exists".
        """
        call = Call(self._client, f"create bucket {self.name}")
        headers = {"If-None-Match": "*", "Content-Type": JSON_TYPE}
        try:
            call.send("PUT", f"/v1/buckets/{self.name}", headers, wire.encode_settings(settings))
        except HengeError as error:
            if error.retryable or call.is_closed:  # Call tracks the outcome only for writes of keys
                raise HengeError({**error.problem, "outcome": "unknown"}) from error.__cause__
            raise
        return self

    def get(self, key: Key) -> Any:
        """Return the key's value, or None if it is absent. Siblings are merged, or else raise Conflict."""
        return self.read(key).value

    def read(self, key: Key) -> Entry:
        """Return the key's siblings, causal context and ETag."""
        return self._read(key, {})

    def put(self, key: Key, value: Any, context: str | None = None, **options: Unpack[WriteOptions]) -> Receipt:
        """Store bytes unchanged, and any other value as JSON. With `raw`, a string is stored as UTF-8.

        With the context of a read, writes since that read survive as siblings. An lww or linearizable bucket has no
        siblings, so use `if_match` or `update` there.
        """
        body, content_type = encode_value(value, raw=self._raw)
        return self._write("PUT", key, {"context": context, "content_type": content_type, **options}, body)

    def delete(self, key: Key, context: str | None = None, **options: Unpack[WriteOptions]) -> Receipt:
        """Delete a key, which need not exist."""
        return self._write("DELETE", key, {"context": context, **options})

    def patch(self, key: Key, edits: Edits, context: str | None = None, **options: Unpack[WriteOptions]) -> Receipt:
        """Edit a CRDT document in a bucket with the merge policy."""
        if options.get("content_type"):
            warn("patch ignores content_type, because a document is always JSON")
        options["content_type"] = "application/vnd.henge.update+json"
        return self._write("PATCH", key, {"context": context, **options}, wire.encode_edits(edits))

    def renew(self, key: Key, ttl: Duration, **options: Unpack[RetryOptions]) -> Receipt:
        """Reset the TTL of a key in an lww bucket."""
        return self._write("PATCH", key, {**options, "ttl": ttl})

    def update(
        self,
        key: Key,
        change: Callable[[Any], Any],
        *,
        ttl: Duration | None = None,
        expires_at: datetime | str | None = None,
    ) -> Any:
        """Store change(value), passing None if the key is absent, and return the key's new value.

        `change` returns a value, UNCHANGED or DELETE. The write is conditional, and `change` runs again if the key was
        written in the meantime. The key keeps its metadata, and its expiry unless another is given.

        Updates of one key wait for each other in order, and the client's timeout does not limit that wait.
        """
        expiry = wire.check_options({"ttl": ttl, "expires_at": expires_at})
        began = monotonic()
        closed = self._client._signal()
        self._client._reset_after_fork()

        with self._client._updates.join(self.name, wire.encode_key(key), closed) as place:
            for conflicts in range(1, MAX_UPDATE_ATTEMPTS + 1):
                attempt_began = monotonic()
                entry, read_error = self._read_for_update(key, began)
                with place.limit_hold_time():
                    value = apply_change(entry, change)
                if value is UNCHANGED or (value is DELETE and not entry.siblings):
                    if read_error:
                        raise read_error
                    return entry._resolve(entry)  # `change` may have edited entry.value

                try:
                    self._replace(entry, value, expiry or inherited_expiry(entry))
                    place.has_written = True
                    return None if value is DELETE else value
                except HengeError as error:
                    # Starting over after a write that may be stored could apply the change twice.
                    has_expired = not expiry and error.problem.get("field") == "Henge-Expires-At"
                    if error.outcome != "none" or not (error.code == "precondition_failed" or has_expired):
                        raise

                # Slow functions run concurrently, and two that update each other's keys would conflict forever.
                if place.has_left and conflicts > 1:
                    closed.wait(random.uniform(0, conflicts * min(monotonic() - attempt_began, MAX_BACKOFF_STEP)))
        raise HengeError({"code": "precondition_failed", "detail": f"update {key!r}: too many concurrent writes"})

    def lock(
        self, name: Key, *, ttl: Duration = 15, wait: Duration = math.inf, holder: str | None = None
    ) -> AbstractContextManager[Lease]:
        """Hold a lock during a `with` block, while a thread renews it. The bucket needs the policy "siblings".

        If another holder still has the lock after `wait`, the error has the code "held". If the lease is lost, the end
        of the block raises the code "lost". `ttl` is how long the lock outlasts a crash, from 1 s to 1 h. `holder`
        identifies this process to others, and defaults to the host name.
        """
        contender = Contender(self._client, self.name, name, wire.to_seconds("ttl", ttl), holder)
        return contender.hold(wire.to_seconds("wait", wait))

    def batch(self, items: Iterable[BatchItem]) -> list[Entry | Receipt | HengeError]:
        """Run requests, and return an Entry for each get, a Receipt for each write and a HengeError for each failure.

        A batch is not atomic. Items for the same key run in order, with one round trip each.
        """
        items = list(items)
        path = self._path("batch", self._read_params | self._write_params)
        results = run_batch(self._client, path, [wire.encode_item(item, raw=self._raw) for item in items])
        return [self._batch_result(item, result) for item, result in zip(items, results, strict=True)]

    def keys(self, **selection: Unpack[Range]) -> Iterator[Key]:
        """Iterate over keys. If a node fails, the listing continues on another."""
        return map(wire.decode_key, self._list({**selection}))

    def scan(self, **selection: Unpack[Range]) -> Iterator[Entry]:
        """Like `keys`, but with the values."""
        return map(self._decode_entry, self._list({**selection, "values": True}))

    def changes(
        self,
        since: str = "now",
        *,
        prefix: Key | None = None,
        renewals: bool = False,
        expiries: bool = False,
        progress: bool = False,
    ) -> Generator[Change, None, None]:
        """Follow the change feed from "now", "start" or a cursor, until Client.close. Events can be repeated.

        Once connected, the feed reconnects to any node for as long as its errors are retryable. With `renewals`, a new
        TTL is a change too. With `expiries`, the feed reports the keys that expire instead of those that are written.
        With `progress`, an idle feed yields "cursor" events, so that a stored cursor does not become too old.
        """
        # The call is created outside the generator, so that a close before its first iteration ends it too.
        call = Call(self._client, f"watch bucket {self.name}", is_stream=True)
        params = {"prefix": prefix, "renewals": renewals or None, "expiries": expiries or None, "values": True}
        return self._follow(call, since, params, progress=progress)

    def _follow(self, call: Call, since: str, params: wire.Record, *, progress: bool) -> Generator[Change, None, None]:
        while True:
            path = self._path("changes", {**params, "since": since})
            try:
                with call.attempt("GET", path, {"Feed-Progress": "true"}) as response:
                    call.disable_timeout()
                    since = response.headers.get("Henge-Cursor", since)  # in case no event arrives
                    for record in call.records(response):
                        call.reset_retries()
                        since = record.get("cursor", since)
                        event = record.get("event")
                        if event and (progress or event != "cursor"):
                            entry = self._decode_entry(record) if event == "change" else None
                            yield Change(event, since, record.get("at"), entry, record.get("expired", False))
                raise call.node_error("unreachable", "the node closed the feed")
            except HengeError as error:
                if call.is_closed:
                    return
                call.prepare_retry(error)

    def _list(self, params: wire.Record) -> Iterator[wire.Record]:
        if "limit" in params:
            if type(params["limit"]) is not int or params["limit"] < 1:
                raise TypeError(f"the limit of a listing must be a positive integer, not {params['limit']!r}")
            params["sorted"] = True
        params["from"] = params.pop("start", params.get("from"))
        params.setdefault("r", self._read_params["r"])
        call = Call(self._client, f"list bucket {self.name}", is_stream=True)
        while params.get("limit") != 0:
            try:
                with call.attempt("GET", self._path("keys", params), {}) as response:
                    summary: wire.Record = {}
                    for record in call.records(response):
                        if "complete" in record:
                            summary = record
                        elif record:
                            call.reset_retries()
                            params["cursor"] = record["cursor"]
                            if "limit" in params:
                                params["limit"] -= 1
                            yield record

                if summary.get("complete"):
                    return
                if "error" in summary:
                    raise HengeError(summary["error"])
                if "cursor" not in summary:
                    raise call.node_error("unreachable", "the listing was truncated")

                # A page with a limit also ends after many deleted keys.
                params["cursor"] = summary["cursor"]
            except HengeError as error:
                call.prepare_retry(error)

    def _read_for_update(self, key: Key, began: float) -> tuple[Entry, HengeError | None]:
        """Read a key once it is the update's turn among those of all clients.

        Without a reachable replica, return an absent entry together with the error. A put can then proceed, because it
        either becomes a sibling or fails for lack of a majority.
        """
        while True:
            age = min(1 + int(1000 * (monotonic() - began)), MAX_AGE_MILLIS)
            try:
                return self._read(key, {"Read-Intent": "update", "Update-Age": str(age)}), None
            except HengeError as error:
                if error.code == "no_replica":
                    return self._entry(key, [], error.problem), error
                if error.code != "contended":  # the node has held the read for a while, so we need no backoff
                    raise

    def _replace(self, entry: Entry, value: Any, expiry: wire.Record) -> Receipt:
        if value is DELETE:
            return self._write("DELETE", entry.key, conditions(entry))

        body, content_type = encode_value(value, raw=self._raw)
        if content_type == JSON_TYPE and not self._raw:
            body = restore_numbers(body, [sibling.data for sibling in entry.siblings])
        options = conditions(entry) | inherited_attributes(entry, content_type) | expiry
        return self._write("PUT", entry.key, options, body)

    def _read(self, key: Key, headers: Mapping[str, str]) -> Entry:
        escaped = quote(wire.encode_key(key), safe="")
        call = Call(self._client, f"GET {key!r} in bucket {self.name}")
        path = self._path(f"keys/{escaped}", self._read_params)
        try:
            response, body = call.send("GET", path, {**headers, "Henge-Key": escaped})
        except HengeError as error:
            if error.code != "not_found":
                raise
            return self._entry(key, [], error.problem)

        if response.status == 300:
            siblings = wire.decode_siblings(call.parse(body))
        else:
            siblings = [wire.decode_sibling(response.headers, body)]
        return self._entry(key, siblings, wire.decode_version(response.headers))

    def _write(self, method: str, key: Key, options: wire.Record, body: bytes = b"") -> Receipt:
        idempotency_key, retry_age = wire.pop_retry_options(options)

        # Henge-Key lets the node detect a proxy that has rewritten the path.
        escaped = quote(wire.encode_key(key), safe="")
        headers = {**wire.encode_headers(options, idempotency_key), "Henge-Key": escaped}
        name = f"{method} {key!r} in bucket {self.name}"

        # An acknowledgement holds only for its quorum, and the value of a renewal is its TTL.
        history = self._client._histories.join(name, idempotency_key, body)
        variant = (*self._write_params.values(), None if body else options.get("ttl"))
        if receipt := history.receipts.get(variant):
            return receipt

        call = Call(self._client, name, lifetime=WRITE_LIFETIME, history=history, retry_age=retry_age)
        response, _ = call.send(method, self._path(f"keys/{escaped}", self._write_params), headers, body)
        history.receipts[variant] = Receipt(**wire.decode_version(response.headers))
        return history.receipts[variant]

    def _path(self, route: str, params: Mapping[str, Any]) -> str:
        query = {
            name: json.dumps(value) if isinstance(value, bool) else value
            for name, value in params.items()
            if value not in (None, "", b"")
        }
        return f"/v1/buckets/{self.name}/{route}?{urlencode(query)}".removesuffix("?")

    def _batch_result(self, item: BatchItem, result: wire.Record | HengeError) -> Entry | Receipt | HengeError:
        if "get" not in item:
            return result if isinstance(result, HengeError) else Receipt(result.get("context"), result.get("etag", ""))
        if not isinstance(result, HengeError):
            return self._entry(item["get"], wire.decode_siblings(result), result)
        if result.code == "not_found":
            return self._entry(item["get"], [], result.problem)
        return HengeError({**result.problem, "outcome": "none"})

    def _decode_entry(self, record: wire.Record) -> Entry:
        return self._entry(wire.decode_key(record), wire.decode_siblings(record), record)

    def _entry(self, key: Key, siblings: Sequence[Sibling], version: Mapping[str, Any]) -> Entry:
        return Entry(key, siblings, version.get("context"), version.get("etag", ""), Decoder(self._raw, self.merge))
