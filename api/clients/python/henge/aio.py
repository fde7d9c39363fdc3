"""The client for asyncio. Its methods are those of henge.Bucket, and run in the calling task.

Cancelling a task ends its call. A write that has been sent may still be stored, but no lock stays held. A listing or
feed can continue after a cancelled wait, and ends when it is closed or no longer referenced.
"""

import copy
import math
import os
import weakref
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterable, Sequence
from contextlib import asynccontextmanager
from datetime import datetime, timedelta
from functools import partial
from typing import Any, Self, Unpack

from . import _client, _lock
from . import _wire as wire
from ._drivers import AsyncStream, Starter, run_async
from ._errors import HengeError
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

__all__ = ["Bucket", "Client", "Lease"]


class Client:
    """Like henge.Client, with the same arguments. Buckets, tasks and event loops can share it."""

    def __init__(
        self,
        urls: str | Sequence[str],
        *,
        token: str | None = None,
        timeout: float | timedelta | None = None,
        ca: str | os.PathLike[str] | None = None,
    ) -> None:
        self._sync = _client.Client(urls, token=token, timeout=timeout, ca=ca)
        self._sync._is_async = True
        self._streams: set[weakref.ref[AsyncStream[Any]]] = set()  # unlike a WeakSet, a set is copied atomically

    async def close(self) -> None:
        """End all feeds, fail the calls in flight with the code "closed", and release the connections."""
        streams = self._streams.copy()
        self._sync.close()  # which does not wait for the network

        # A stream that nobody is reading would notice the close only at its next item.
        for reference in streams:
            if stream := reference():
                stream.disconnect()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.close()

    def _open_stream(self, start: Starter) -> AsyncGenerator[Any, None]:
        stream: AsyncStream[Any] = AsyncStream(start)
        self._streams.add(weakref.ref(stream, self._streams.discard))
        return stream


class Lease:
    """Like henge.Lease, except that `wait_lost` is awaitable."""

    def __init__(self, lease: _lock.Lease) -> None:
        self.token = lease.token
        self._sync = lease

    @property
    def held(self) -> bool:
        """Whether the lease is still valid. It becomes False before another holder can acquire the lock."""
        return self._sync.held

    def check(self) -> None:
        """Raise HengeError with the code "lost" unless the lease is still valid."""
        self._sync.check()

    async def wait_lost(self, timeout: float = math.inf) -> bool:
        """Sleep until the lease ends or `timeout` seconds have passed, and return whether it has ended."""
        return await run_async(self._sync._wait_lost(timeout))


class Bucket:
    """Like henge.Bucket, but the token and the timeout belong to the Client."""

    def __init__(
        self,
        node: Client | str | Sequence[str],
        name: str,
        merge: Callable[[list[Any]], Any] | None = None,
        *,
        raw: bool = False,
        r: int | str | None = None,
        w: int | str | None = None,
        strict: bool | None = None,
        share_updates: bool = True,
    ) -> None:
        if isinstance(node, _client.Client):
            raise TypeError("henge.aio.Bucket needs a henge.aio.Client, not a henge.Client")

        self.name = name
        self._client = node if isinstance(node, Client) else Client(node)
        self._requests = Requests(
            self._client._sync, name, Decoder(raw, merge), r=r, w=w, strict=strict, share_updates=share_updates
        )

    async def create(self, **settings: Unpack[BucketSettings]) -> Self:
        """Like henge.Bucket.create."""
        await run_async(self._requests.create(settings))
        return self

    async def ensure_index(self, name: str, *fields: str) -> None:
        """Like henge.Bucket.ensure_index."""
        await run_async(self._requests.ensure_index(name, fields))

    async def indexes(self) -> list[Index]:
        """Like henge.Bucket.indexes."""
        return await run_async(self._requests.list_indexes())

    async def drop_index(self, name: str) -> None:
        """Like henge.Bucket.drop_index."""
        await run_async(self._requests.drop_index(name))

    async def get(self, key: Key) -> Any:
        """Like henge.Bucket.get."""
        entry = await run_async(self._requests.read(key, {}))
        return entry.value

    async def read(self, key: Key) -> Entry:
        """Like henge.Bucket.read."""
        return await run_async(self._requests.read(key, {}))

    async def put(self, key: Key, value: Any, context: str | None = None, **options: Unpack[WriteOptions]) -> Receipt:
        """Like henge.Bucket.put."""
        return await run_async(self._requests.put(key, value, {"context": context, **options}))

    async def delete(self, key: Key, context: str | None = None, **options: Unpack[WriteOptions]) -> Receipt:
        """Like henge.Bucket.delete."""
        return await run_async(self._requests.write("DELETE", key, {"context": context, **options}))

    async def patch(
        self, key: Key, edits: Edits | Sequence[Edits], context: str | None = None, **options: Unpack[WriteOptions]
    ) -> Receipt:
        """Like henge.Bucket.patch."""
        return await run_async(self._requests.patch(key, edits, {"context": context, **options}))

    async def renew(self, key: Key, ttl: Duration, **options: Unpack[RetryOptions]) -> Receipt:
        """Like henge.Bucket.renew."""
        return await run_async(self._requests.write("PATCH", key, {**options, "ttl": ttl}))

    async def batch(self, items: Iterable[BatchItem]) -> list[Entry | Receipt | HengeError]:
        """Like henge.Bucket.batch."""
        return await run_async(self._requests.batch(items))

    def keys(self, **selection: Unpack[Range]) -> AsyncGenerator[Key, None]:
        """Like henge.Bucket.keys."""
        start = partial(self._requests.keys, copy.deepcopy(selection), self._client._sync._closed)
        return self._client._open_stream(start)

    def scan(self, **selection: Unpack[Range]) -> AsyncGenerator[Entry, None]:
        """Like henge.Bucket.scan."""
        start = partial(self._requests.scan, copy.deepcopy(selection), self._client._sync._closed)
        return self._client._open_stream(start)

    def changes(
        self,
        since: str = "now",
        *,
        prefix: Key | None = None,
        renewals: bool | None = None,
        expiries: bool = False,
        progress: bool = False,
    ) -> AsyncGenerator[Change, None]:
        """Like henge.Bucket.changes."""
        start = self._requests.changes(since, prefix, renewals=renewals, expiries=expiries, progress=progress)
        return self._client._open_stream(start)

    async def update(
        self,
        key: Key,
        change: Callable[[Any], Any],
        *,
        ttl: Duration | None = None,
        expires_at: datetime | str | None = None,
    ) -> Any:
        """Like henge.Bucket.update. `change` runs in the calling task, and may be a coroutine function.

        It can run more than once, so it must have no side effects, and must not write to any key.
        """
        result = await run_async(Update(self._requests, key, change, {"ttl": ttl, "expires_at": expires_at}).run())
        return result.unwrap()

    @asynccontextmanager
    async def lock(
        self, name: Key, *, ttl: Duration = 15, wait: Duration = math.inf, holder: str | None = None
    ) -> AsyncIterator[Lease]:
        """Like henge.Bucket.lock, for `async with`. A thread renews the lease, even while the event loop is busy."""
        contender = _lock.Contender(self._client._sync, self.name, name, wire.to_seconds("ttl", ttl), holder)
        async with contender.hold_async(wire.to_seconds("wait", wait)) as lease:
            yield Lease(lease)
