"""The points at which the blocking client and henge.aio differ. Times are in seconds.

The protocol is written once, as coroutines that await only each other and the steps in this module. They never block,
and know nothing of asyncio. A driver in _drivers.py performs each step, in the calling thread or task.
"""

import asyncio
import math
import queue
import select
import socket
import threading
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Generator
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from time import monotonic
from typing import Any

from ._signals import Signal

# How often a thread that waits for a socket checks its signals.
POLL_INTERVAL = 0.05
# The timers of some platforms reject much longer waits.
MAX_WAIT = 3600.0


class Step(ABC):
    """Something that a coroutine asks its driver to do."""

    def __await__(self) -> Generator[Any, Any, Any]:
        return (yield self)

    @abstractmethod
    def perform(self) -> Any:
        """Perform the step in the calling thread."""

    @abstractmethod
    async def perform_async(self) -> Any:
        """Perform the step in the calling asyncio task."""


@dataclass
class Wait(Step):
    """Waits for a time on the monotonic clock, for any of the signals, or for a socket. It can return early."""

    until: float
    signals: tuple[Signal, ...] = ()
    sock: socket.socket | None = None
    is_write: bool = False

    def perform(self) -> None:
        if self.sock:
            is_ready(self.sock, min(self._timeout(), POLL_INTERVAL), is_write=self.is_write)
            return

        # Unlike an Event, a SimpleQueue is reentrant. We look it up here, because gevent may replace it after import.
        wakeups: queue.SimpleQueue[None] = queue.SimpleQueue()
        wake = partial(wakeups.put, None)
        try:
            for signal in self.signals:
                signal.subscribe(wake)
            with suppress(queue.Empty):
                wakeups.get(timeout=self._timeout())
        finally:
            for signal in self.signals:
                signal.unsubscribe(wake)

    async def perform_async(self) -> None:
        loop = asyncio.get_running_loop()
        loop_thread = threading.get_ident()
        woken = loop.create_future()

        def wake() -> None:
            with suppress(RuntimeError):  # the event loop is closed, so nobody is waiting
                if threading.get_ident() != loop_thread:
                    loop.call_soon_threadsafe(wake)
                elif not woken.done():
                    woken.set_result(None)

        # The socket is registered only during the wait, so that any event loop can reuse its connection.
        add, remove = (loop.add_writer, loop.remove_writer) if self.is_write else (loop.add_reader, loop.remove_reader)
        descriptor = self.sock.fileno() if self.sock else None
        if descriptor is not None:
            try:
                add(descriptor, wake)
            except NotImplementedError:  # the default event loop on Windows
                await loop.run_in_executor(None, self.perform)
                return

        timer = loop.call_later(self._timeout(), wake)
        try:
            for signal in self.signals:
                signal.subscribe(wake)
            await woken
        finally:
            timer.cancel()
            for signal in self.signals:
                signal.unsubscribe(wake)
            if descriptor is not None:
                remove(descriptor)

    def _timeout(self) -> float:
        return min(max(self.until - monotonic(), 0), MAX_WAIT)


@dataclass
class Offload(Step):
    """Starts a blocking function, which must report its own end."""

    function: Callable[[], None]

    def perform(self) -> None:
        self.function()

    async def perform_async(self) -> None:
        start_thread(self.function)


@dataclass
class Resolve(Step):
    """Awaits what a function of the application has returned. The blocking client leaves it as it is."""

    awaitable: Awaitable[Any]

    def perform(self) -> Any:
        return self.awaitable

    async def perform_async(self) -> Any:
        return await self.awaitable


@dataclass
class Emit:
    """Passes an item of a listing or feed to the application, and waits until that asks for the next."""

    item: Any

    def __await__(self) -> Generator[Any, Any, None]:
        yield self


async def wait_for(*signals: Signal, until: float = math.inf) -> None:
    """Return once any of the signals is set, or the time has come."""
    while monotonic() < until and not any(signal.is_set() for signal in signals):
        await Wait(until, signals)


def start_thread(function: Callable[[], None]) -> None:
    """Run a function in a new thread, or in this one if the process cannot have another."""
    try:
        threading.Thread(target=function, name="henge", daemon=True).start()
    except RuntimeError:
        function()


def is_ready(sock: socket.socket, timeout: float, *, is_write: bool) -> bool:
    """Block until a socket is ready or has failed, and return whether that has happened in time."""
    if not hasattr(select, "poll"):  # elsewhere, select rejects descriptors above 1023
        return any(select.select([] if is_write else [sock], [sock] if is_write else [], [sock], timeout))

    poll = select.poll()
    poll.register(sock, select.POLLOUT if is_write else select.POLLIN)
    return bool(poll.poll(1000 * timeout))


def call_in_next_turn(callback: Callable[[], None]) -> None:
    """Call back before this thread's event loop, if it has one, next handles timers and sockets."""
    try:
        loop = asyncio.get_running_loop()
    except RuntimeError:
        return
    loop.call_soon(callback)
