"""The blocking interface of a bucket."""

import math
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any, Self, Unpack

from . import _wire as wire
from ._client import Client
from ._drivers import iterate, run
from ._errors import HengeError
from ._lock import Contender, Lease
from ._requests import Requests
from ._types import (
    BatchItem,
    BucketSettings,
    Change,
    Decoder,
    Duration,
    Edits,
    Entry,
    Index,
    Key,
    Range,
    Receipt,
    RetryOptions,
    WriteOptions,
)
from ._update import Update


class Bucket:
    """A namespace of keys. It is thread-safe, and its methods raise HengeError if a request fails.

    `node` is a Client, or the URLs for a new one with the given `token` and `timeout`. `merge` reduces a list of
    siblings to one value. Values are read as JSON, or as bytes if `raw` is set. `r`, `w` and `strict` override the
    bucket's quorums. If `share_updates` is false, each update has a read and a write of its own.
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
        share_updates: bool = True,
    ) -> None:
        if not isinstance(node, Client):
            node = Client(node, token=token, timeout=timeout)
        elif token is not None or timeout is not None:
            raise TypeError("pass the token and the timeout to the Client instead of the Bucket")

        self.name = name
        self.merge = merge
        self._client = node
        self._options = Requests(node, name, Decoder(raw, merge), r=r, w=w, strict=strict, share_updates=share_updates)

    @property
    def _requests(self) -> Requests:
        """The bucket's requests. A program may have assigned another name or merge function."""
        if (self.name, self.merge) != (self._options.name, self._options.decoder.merge):
            self._options = replace(self._options, name=self.name, decoder=Decoder(self._options.raw, self.merge))
        return self._options

    def create(self, **settings: Unpack[BucketSettings]) -> Self:
        """Create the bucket unless it exists, and return it. Call this at every start of a service.

        An existing bucket is not changed. If one of the given settings differs, the error has the code "bucket_exists".
        """
        run(self._requests.create(settings))
        return self

    def ensure_index(self, name: str, *fields: str) -> None:
        """Create a secondary index unless it exists, and wait until it is ready, however long its build takes.

        A field is a path with an optional type, such as "created:time". If the index exists with other fields, the
        error has the code "index_exists".
        """
        run(self._requests.ensure_index(name, fields))

    def indexes(self) -> list[Index]:
        """Return the bucket's secondary indexes."""
        return run(self._requests.list_indexes())

    def drop_index(self, name: str) -> None:
        """Drop a secondary index. If there is none, the error has the code "no_index"."""
        run(self._requests.drop_index(name))

    def get(self, key: Key) -> Any:
        """Return the key's value, or None if it is absent. Siblings are merged, or else raise Conflict."""
        return self.read(key).value

    def read(self, key: Key) -> Entry:
        """Return the key's siblings, causal context and ETag."""
        return run(self._requests.read(key, {}))

    def put(self, key: Key, value: Any, context: str | None = None, **options: Unpack[WriteOptions]) -> Receipt:
        """Store bytes unchanged, and any other value as JSON. With `raw`, a string is stored as UTF-8.

        With the context of a read, writes since that read survive as siblings. An lww or linearizable bucket has no
        siblings, so use `if_match` or `update` there.
        """
        return run(self._requests.put(key, value, {"context": context, **options}))

    def delete(self, key: Key, context: str | None = None, **options: Unpack[WriteOptions]) -> Receipt:
        """Delete a key, which need not exist."""
        return run(self._requests.write("DELETE", key, {"context": context, **options}))

    def patch(
        self, key: Key, edits: Edits | Sequence[Edits], context: str | None = None, **options: Unpack[WriteOptions]
    ) -> Receipt:
        """Edit a CRDT document in a bucket with the merge policy. A list of edits is one update."""
        return run(self._requests.patch(key, edits, {"context": context, **options}))

    def renew(self, key: Key, ttl: Duration, **options: Unpack[RetryOptions]) -> Receipt:
        """Reset the TTL of a key in an lww bucket."""
        return run(self._requests.write("PATCH", key, {**options, "ttl": ttl}))

    def update(
        self,
        key: Key,
        change: Callable[[Any], Any],
        *,
        ttl: Duration | None = None,
        expires_at: datetime | str | None = None,
    ) -> Any:
        """Store change(value), passing None if the key is absent, and return the value that was written or kept.

        `change` returns a value, UNCHANGED or DELETE. The write is conditional, and `change` runs again if the key was
        written in the meantime. It must therefore have no side effects, and must not write to any key: an update is not
        a transaction. If it raises an exception, nothing is written, and `update` raises that exception.

        The key keeps its metadata, and its expiry unless another is given. Without a merge function, an update of a
        "siblings" bucket has one winner, and needs a majority of the key's primaries.

        Updates of one key wait for each other in order, and share their reads and writes. The client's timeout limits
        that wait only during an outage. Unless the bucket has share_updates=False, `change` can also run again after it
        has raised an exception or returned UNCHANGED.
        """
        return run(Update(self._requests, key, change, {"ttl": ttl, "expires_at": expires_at}).run()).unwrap()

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
        return run(self._requests.batch(items))

    def keys(self, **selection: Unpack[Range]) -> Iterator[Key]:
        """Iterate over a range of keys, or of an index. If a node fails, the listing continues on another."""
        return iterate(lambda: self._requests.keys(selection, self._client._closed))

    def scan(self, **selection: Unpack[Range]) -> Iterator[Entry]:
        """Like `keys`, but with the values."""
        return iterate(lambda: self._requests.scan(selection, self._client._closed))

    def changes(
        self,
        since: str = "now",
        *,
        prefix: Key | None = None,
        renewals: bool | None = None,
        expiries: bool = False,
        progress: bool = False,
    ) -> Generator[Change, None, None]:
        """Follow the change feed from "now", "start" or a cursor, until Client.close. Events can be repeated.

        Once connected, the feed reconnects to any node for as long as its errors are retryable. A new TTL is a change
        too, unless `renewals` is False or the cursor is from such a feed; with True, that cursor causes a "reset".
        With `expiries`, the feed reports the keys that expire instead of those that are written.
        With `progress`, an idle feed yields "cursor" events, so that a stored cursor does not become too old.
        """
        return iterate(self._requests.changes(since, prefix, renewals=renewals, expiries=expiries, progress=progress))
