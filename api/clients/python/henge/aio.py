"""The client for asyncio. Its methods are those of henge.Bucket, which they run in threads.

Cancelling a task ends its call. A write that has been sent may still be stored, but no lock stays held.
"""

import asyncio
import functools
import inspect
import math
import os
import threading
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Coroutine, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from datetime import datetime, timedelta
from typing import Any, Concatenate, ParamSpec, Self, TypeVar, Unpack

from . import _bucket, _client, _lock
from . import _wire as wire
from ._signals import Signal
from ._types import BucketSettings, Duration, Key
from ._worker import HandOver, Worker, task_context

__all__ = ["Bucket", "Client", "Lease"]

P = ParamSpec("P")
R = TypeVar("R")

# This is the limit of a send window. Further calls wait for a thread, and their timeout begins once they have one.
MAX_CALL_THREADS = 256
# How often wait_lost checks the lease, in seconds.
LEASE_POLL_INTERVAL = 0.02


class Client:
    """Like henge.Client, with the same arguments. Buckets, tasks and event loops can share it."""

    def __init__(
        self,
        urls: str | Sequence[str],
        *,
        token: str | None = None,
        timeout: float | timedelta = 10,
        ca: str | os.PathLike[str] | None = None,
    ) -> None:
        self._sync = _client.Client(urls, token=token, timeout=timeout, ca=ca)
        self._executors: dict[int, ThreadPoolExecutor] = {}  # by process, because threads do not survive a fork

    async def close(self) -> None:
        """End all feeds, fail the calls in flight with the code "closed", and release the connections."""
        self._sync.close()  # which does not wait for the network

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.close()

    def _new_signal(self) -> Signal:
        return Signal(self._sync._closed)

    async def _run(self, call: Callable[[], R]) -> R:
        """Run a call that the client's timeout limits. Any other needs a Worker, or it could starve the rest."""
        if os.getpid() not in self._executors:
            self._executors[os.getpid()] = ThreadPoolExecutor(MAX_CALL_THREADS, "henge")

        signal = self._new_signal()
        try:
            return await asyncio.wrap_future(self._executors[os.getpid()].submit(task_context(signal).run, call))
        except asyncio.CancelledError:
            signal.set()
            raise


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
        now = asyncio.get_running_loop().time
        end = now() + timeout
        while self.held and now() < end:
            await asyncio.sleep(min(end - now(), LEASE_POLL_INTERVAL))
        return not self.held


def _awaitable(
    method: Callable[Concatenate[_bucket.Bucket, P], R],
) -> Callable[Concatenate["Bucket", P], Coroutine[Any, Any, R]]:
    @functools.wraps(method)
    async def call(self: "Bucket", /, *args: P.args, **options: P.kwargs) -> R:
        return await self._client._run(lambda: method(self._sync, *args, **options))

    return call


def _iterable(
    method: Callable[Concatenate[_bucket.Bucket, P], Iterator[R]],
) -> Callable[Concatenate["Bucket", P], AsyncGenerator[R, None]]:
    @functools.wraps(method)
    def call(self: "Bucket", /, *args: P.args, **options: P.kwargs) -> AsyncGenerator[R, None]:
        # Creating an iterator sends nothing. Doing it now lets a close before the first iteration end it too.
        signal = self._client._new_signal()
        return _iterate(signal, task_context(signal).run(method, self._sync, *args, **options))

    return call


async def _iterate(signal: Signal, items: Iterator[R]) -> AsyncGenerator[R, None]:
    def produce(hand_over: HandOver) -> None:
        for item in items:
            hand_over(item)

    async with Worker(signal, produce) as worker:
        async for item in worker:
            yield item


class Bucket:
    """Like henge.Bucket, but the token and the timeout belong to the Client. `merge` can run in any thread."""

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
    ) -> None:
        if isinstance(node, _client.Client):
            raise TypeError("henge.aio.Bucket needs a henge.aio.Client, not a henge.Client")

        self.name = name
        self._client = node if isinstance(node, Client) else Client(node)
        self._sync = _bucket.Bucket(self._client._sync, name, merge, raw=raw, r=r, w=w, strict=strict)

    get = _awaitable(_bucket.Bucket.get)
    read = _awaitable(_bucket.Bucket.read)
    put = _awaitable(_bucket.Bucket.put)
    delete = _awaitable(_bucket.Bucket.delete)
    patch = _awaitable(_bucket.Bucket.patch)
    renew = _awaitable(_bucket.Bucket.renew)
    batch = _awaitable(_bucket.Bucket.batch)
    keys = _iterable(_bucket.Bucket.keys)
    scan = _iterable(_bucket.Bucket.scan)
    changes = _iterable(_bucket.Bucket.changes)

    async def create(self, **settings: Unpack[BucketSettings]) -> Self:
        """Like henge.Bucket.create."""
        await self._client._run(lambda: self._sync.create(**settings))
        return self

    async def update(
        self,
        key: Key,
        change: Callable[[Any], Any],
        *,
        ttl: Duration | None = None,
        expires_at: datetime | str | None = None,
    ) -> Any:
        """Like henge.Bucket.update. `change` runs in the calling task, and may be a coroutine function."""

        def update(hand_over: HandOver) -> Any:
            return self._sync.update(key, hand_over, ttl=ttl, expires_at=expires_at)

        async with Worker(self._client._new_signal(), update) as worker:
            async for value in worker:
                changed = change(value)
                worker.reply = await changed if inspect.isawaitable(changed) else changed
            return worker.result

    @asynccontextmanager
    async def lock(
        self, name: Key, *, ttl: Duration = 15, wait: Duration = math.inf, holder: str | None = None
    ) -> AsyncIterator[Lease]:
        """Like henge.Bucket.lock, for `async with`. A thread renews the lease, even while the event loop is busy."""
        owner = _lock.Owner(os.getpid(), threading.current_thread(), asyncio.current_task())

        def hold(hand_over: HandOver) -> None:
            contender = _lock.Contender(self._client._sync, self.name, name, wire.to_seconds("ttl", ttl), holder)
            with contender.hold(wire.to_seconds("wait", wait), owner) as lease:
                hand_over(Lease(lease))

        async with Worker(self._client._new_signal(), hold) as worker:
            async for lease in worker:  # runs once, and then waits for the release
                yield lease
