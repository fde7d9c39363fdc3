"""Locks with leases and fencing tokens, as specified in docs/locks.md. Times are in seconds."""

import asyncio
import json
import math
import os
import random
import socket
import threading
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from contextvars import ContextVar
from time import monotonic, time
from typing import NamedTuple
from urllib.parse import quote, urlencode
from uuid import uuid4

from . import _wire as wire
from ._call import Call
from ._client import Client
from ._drivers import run, run_async, run_in_background
from ._errors import HengeError
from ._signals import Signal
from ._steps import wait_for
from ._types import Key
from ._values import warn

# Fractions of the TTL. The last tenth is a margin for clock offsets, and for the holder to stop.
LEASE_FRACTION = 0.9
RENEWAL_FRACTION = 1 / 3
RETRY_FRACTION = 1 / 20
INITIAL_POLL_DELAY = 0.02
MAX_POLL_DELAY = 0.5
# A contender that gives up waits this long for a request that may leave a claim.
WITHDRAWAL_TIMEOUT = 2.0
RELEASED = "it has been released"

CONTEXT_ID: ContextVar[object] = ContextVar("henge_context_id")


class Owner(NamedTuple):
    """The code that holds a lock or waits for it."""

    pid: int
    thread: threading.Thread
    context: object  # a web framework can enter a block on a pooled thread, and reuse that thread before the block ends
    is_blocking_loop: bool = False

    @classmethod
    def current(cls) -> "Owner":
        CONTEXT_ID.set(CONTEXT_ID.get(object()))
        owner = cls(os.getpid(), threading.current_thread(), CONTEXT_ID.get())
        with suppress(RuntimeError):  # the thread runs no event loop
            asyncio.get_running_loop()
            return owner._replace(is_blocking_loop=True)
        return owner

    def blocks(self, holder: "Owner") -> bool:
        """Whether the holder cannot release its lock while this owner waits."""
        is_same_thread = (self.pid, self.thread) == (holder.pid, holder.thread)
        return is_same_thread and (self.is_blocking_loop or self.context is holder.context)


# The owners of the locks that this process holds through any client, by the holder's name.
OWNERS: dict[str, Owner] = {}


class Lease:
    """A lock that is held. It is thread-safe.

    `token` is the fencing token, which is higher than that of every earlier grant. A process can pause beyond its
    lease, so a resource that the lock protects should reject tokens below the highest that it has seen.
    """

    def __init__(self, name: str, token: int, duration: float, started: tuple[float, float]) -> None:
        self.token = token
        self._name = name
        self._duration = duration
        self._started = started  # the monotonic and wall clocks before the last successful request
        self._ended = Signal()
        self._reason = ""

    @property
    def held(self) -> bool:
        """Whether the lease is still valid. It becomes False before another holder can acquire the lock."""
        if self._age() >= self._duration:
            self._end("no renewal succeeded within the TTL")
        return not self._ended.is_set()

    def check(self) -> None:
        """Raise HengeError with the code "lost" unless the lease is still valid."""
        if not self.held:
            raise HengeError({"code": "lost", "detail": f"{self._name} was lost: {self._reason}"})

    def wait_lost(self, timeout: float = math.inf) -> bool:
        """Sleep until the lease ends or `timeout` seconds have passed, and return whether it has ended."""
        return run(self._wait_lost(timeout))

    async def _wait_lost(self, timeout: float) -> bool:
        end = monotonic() + timeout
        while self.held and monotonic() < end:
            await wait_for(self._ended, until=min(end, monotonic() + self._duration - self._age()))
        return not self.held

    def _age(self) -> float:
        # The monotonic clock stops while the machine is suspended, and the wall clock can be set back.
        monotonic_start, wall_start = self._started
        return max(monotonic() - monotonic_start, time() - wall_start)

    def _end(self, reason: str) -> None:
        self._reason = self._reason or reason
        self._ended.set()


class Contender:
    """One use of a lock. All its requests name the same holder, so that a failed one does not block its retries."""

    def __init__(self, client: Client, bucket: str, name: Key, ttl: float, holder: str | None) -> None:
        self._client = client
        self._closed = client._closed
        self._name = f"lock {name!r} in bucket {bucket}"
        self._key = quote(wire.encode_key(name), safe="")
        self._path = f"/v1/buckets/{bucket}/locks/{self._key}"
        self._ttl = ttl
        self._holder = f"{holder or socket.gethostname()}.{uuid4().hex[:16]}"
        self._may_have_claim = False  # the latest request may have left a claim, although it returned no token
        self._token = 0  # of the latest grant
        self._lease: Lease | None = None  # set by _hold_in_background

    @contextmanager
    def hold(self, wait: float) -> Iterator[Lease]:
        owner = Owner.current()
        try:
            lease = run(self._acquire(wait, owner))
            OWNERS[self._holder] = owner
        except BaseException as error:  # such as KeyboardInterrupt
            run(self._withdraw(error))
            raise

        renewer = threading.Thread(target=lambda: run(self._keep_alive(lease)), name=self._name, daemon=True)
        try:
            renewer.start()
            yield lease
            lease.check()
        finally:
            del OWNERS[self._holder]
            if lease.held and owner.pid == os.getpid():  # a forked child leaves the block too
                lease._end(RELEASED)
                if renewer.is_alive():
                    renewer.join()  # a renewal that arrived after the release could block the next holder
                run(self._release())

    @asynccontextmanager
    async def hold_async(self, wait: float) -> AsyncIterator[Lease]:
        """Like `hold`. The requests run in the background, where no busy event loop or cancellation stops them."""
        owner = Owner(os.getpid(), threading.current_thread(), asyncio.current_task())
        granted, leaving, ended = Signal(), Signal(), Signal()

        # The wait ends with the client or with the task.
        client_closed, self._closed = self._closed, Signal()
        client_closed.subscribe(self._closed.set)
        leaving.subscribe(self._closed.set)
        holding = run_in_background(lambda: self._hold_in_background(wait, owner, granted, leaving))
        holding.add_done_callback(lambda _: ended.set())

        try:
            await run_async(wait_for(granted, ended))
            lease = self._lease or holding.result()
            yield lease
            lease.check()
        finally:
            client_closed.unsubscribe(self._closed.set)
            if owner.pid == os.getpid():  # a forked child does not have the background thread
                leaving.set()
                await run_async(wait_for(ended))
        if holding.done():
            holding.result()  # such as the warning of a failed release, if warnings are errors

    async def _hold_in_background(self, wait: float, owner: Owner, granted: Signal, leaving: Signal) -> Lease:
        try:
            lease = self._lease = await self._acquire(wait, owner)
        except Exception as error:
            await self._withdraw(error)
            raise

        OWNERS[self._holder] = owner
        try:
            granted.set()
            leaving.subscribe(lambda: lease._end(RELEASED) if lease.held else None)
            await self._keep_alive(lease)
        finally:
            del OWNERS[self._holder]
        if lease._reason == RELEASED:
            await self._release()
        return lease

    async def _acquire(self, wait: float, owner: Owner) -> Lease:
        end = monotonic() + wait
        delay = INITIAL_POLL_DELAY
        has_responded = False
        while True:
            try:
                return await self._try_acquire()
            except HengeError as error:
                if wait == math.inf:
                    self._check_deadlock(error, owner)

                # If no node has ever responded, the URLs are probably wrong, and waiting would hide that.
                has_responded = has_responded or "status" in error.problem
                is_transient = error.code == "held" or (error.retryable and has_responded)
                if not is_transient or monotonic() >= end:
                    raise

            await wait_for(self._closed, until=min(monotonic() + random.uniform(0.5, 1) * delay, end))
            delay = min(2 * delay, MAX_POLL_DELAY)

    async def _try_acquire(self) -> Lease:
        # A failover can use up most of a short lease. The second request goes straight to a node that responds.
        for _ in range(2):
            self._raise_if_closed()
            started = (monotonic(), time())

            # An abandoned request could store its claim after our withdrawal, so a close lets it finish.
            await self._request_grant(Call(self._client, self._name, closed=self._closed, grace=WITHDRAWAL_TIMEOUT))
            self._raise_if_closed()
            lease = Lease(self._name, self._token, LEASE_FRACTION * self._ttl, started)
            if lease.held:
                return lease

        detail = f"{self._name}: the lease expired before the grant arrived; use a longer TTL"
        raise HengeError({"code": "timeout", "detail": detail, "retryable": True})

    async def _request_grant(self, call: Call) -> None:
        self._may_have_claim = True
        try:
            self._token = await self._claim(call, "POST", {})
        except HengeError as error:
            is_rejected = not error.retryable and error.problem.get("status", 500) < 500
            self._may_have_claim = not (is_rejected or error.code == "held")
            raise
        self._may_have_claim = False

    async def _withdraw(self, error: BaseException) -> None:
        """Leave the lock free after an acquisition that has ended with `error`."""
        # Only a granted token may be released, because any other could end the lease of a rival.
        if self._may_have_claim:
            try:
                await self._request_grant(self._holder_call(min(WITHDRAWAL_TIMEOUT, self._client._timeout)))
            except HengeError as cause:
                if self._may_have_claim:
                    error.add_note(f"the lock may stay held for one TTL: {cause}")
        if self._token:
            await self._release()

    def _check_deadlock(self, error: HengeError, owner: Owner) -> None:
        holder = OWNERS.get(error.problem.get("holder", ""))
        if holder and owner.blocks(holder):
            remedy = "use henge.aio in a coroutine" if owner.is_blocking_loop else "locks are not reentrant"
            detail = f"{self._name}: deadlock, because the waiting thread or task holds this lock; {remedy}"
            raise HengeError({**error.problem, "detail": detail, "retryable": False}) from None

    def _raise_if_closed(self) -> None:
        if self._closed.is_set():
            raise HengeError({"code": "closed", "detail": f"{self._name}: the client was closed"})

    async def _keep_alive(self, lease: Lease) -> None:
        delay = RENEWAL_FRACTION * self._ttl - lease._age()
        while not await lease._wait_lost(delay):
            started = (monotonic(), time())
            try:
                await self._claim(self._holder_call(lease._duration - lease._age()), "PUT", {"token": lease.token})
            except HengeError as error:
                if error.code == "lost":
                    lease._end("another holder has taken it, or its key was deleted")
                delay = RETRY_FRACTION * self._ttl
                continue

            if lease.held:  # a lease that has expired stays lost
                lease._started = started
            delay = RENEWAL_FRACTION * self._ttl - lease._age()

    def _holder_call(self, timeout: float | None = None) -> Call:
        """Return a call that is unaffected by whatever has ended the wait."""
        return Call(self._client, self._name, timeout=timeout, closed=self._client._closed)

    async def _claim(self, call: Call, method: str, fields: wire.Record) -> int:
        """Acquire or renew the lock, and return its token."""
        claim = {**fields, "holder": self._holder, "ttl": wire.encode_duration(self._ttl)}
        headers = {"Henge-Key": self._key, "Content-Type": "application/json"}
        _, body = await call.send(method, self._path, headers, json.dumps(claim).encode())
        return int(call.parse(body)["token"])

    async def _release(self) -> None:
        """Release the lock. A failure only warns, because the caller's work is complete and must not be repeated."""
        query = urlencode({"holder": self._holder, "token": self._token})
        try:
            await self._holder_call().send("DELETE", f"{self._path}?{query}", {"Henge-Key": self._key})
        except HengeError as error:
            if error.code != "lost":  # the retry of a release may find the next holder
                warn(f"cannot release {error}; it becomes free within its TTL")
