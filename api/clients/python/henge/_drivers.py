"""Runs the coroutines of the protocol in a thread or in an asyncio task; see _steps.py. Times are in seconds."""

import asyncio
import os
import threading
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator
from concurrent.futures import Future
from contextlib import closing
from dataclasses import dataclass
from time import monotonic
from typing import Any, TypeVar, cast

from ._steps import Emit, Step, start_thread

R = TypeVar("R")

Starter = Callable[[], Coroutine[Any, Any, None]]
"""Creates a coroutine when it is needed, because one that is never run causes a warning."""

# A listing or feed whose items are already there lets the other tasks run this often.
MAX_TIME_SLICE = 0.025


def run(coroutine: Coroutine[Any, Any, R]) -> R:
    """Run a coroutine in the calling thread. An exception such as KeyboardInterrupt is raised where it waits."""
    with closing(coroutine):
        try:
            step = coroutine.send(None)
            while True:
                try:
                    result = step.perform()
                except BaseException as error:
                    step = coroutine.throw(error)
                else:
                    step = coroutine.send(result)
        except StopIteration as end:
            return cast(R, end.value)


async def run_async(coroutine: Coroutine[Any, Any, R]) -> R:
    """Like `run`, but in the calling task."""
    with closing(coroutine):
        try:
            step = coroutine.send(None)
            while True:
                try:
                    result = await step.perform_async()
                except GeneratorExit:  # the task is being destroyed, and must not wait again
                    raise
                except BaseException as error:
                    step = coroutine.throw(error)
                else:
                    step = coroutine.send(result)
        except StopIteration as end:
            return cast(R, end.value)


def iterate(start: Starter) -> Generator[Any, None, None]:
    """Run a coroutine in the calling thread, and yield the items that it emits."""
    with closing(start()) as coroutine:
        for step in coroutine.__await__():
            if isinstance(step, Emit):
                yield step.item
            else:
                step.perform()


class AsyncStream(AsyncGenerator[R, None]):
    """Like `iterate`, but in the calling task. Unlike a generator, it continues after a cancelled wait for an item."""

    def __init__(self, start: Starter) -> None:
        self._start: Starter | None = start  # unset at the end
        self._coroutine: Coroutine[Any, Any, None] | None = None
        self._step: Step | None = None  # that the coroutine is waiting for
        self._running = threading.Lock()  # nobody waits for it
        self._resumed_at = monotonic()

    async def __anext__(self) -> R:
        if not self._running.acquire(blocking=False):
            raise RuntimeError("another task is already waiting for this listing or feed")
        try:
            if monotonic() > self._resumed_at + MAX_TIME_SLICE:
                await asyncio.sleep(0)
                self._resumed_at = monotonic()

            while True:
                if self._step:
                    await self._step.perform_async()
                    self._step = None
                    self._resumed_at = monotonic()
                step = self._advance()
                if isinstance(step, Emit):
                    return cast(R, step.item)
                self._step = step
        finally:
            self._running.release()

    async def asend(self, value: None) -> R:
        return await anext(self)

    async def athrow(self, typ: Any, val: Any = None, tb: Any = None) -> R:
        await self.aclose()
        raise val or typ

    async def aclose(self) -> None:
        if not self.disconnect():
            raise RuntimeError("cannot close a listing or feed while a task is waiting for it")
        self._start = None

    def disconnect(self) -> bool:
        """Close the coroutine unless a task is waiting for it. The next iteration starts another."""
        if not self._running.acquire(blocking=False):
            return False
        try:
            if self._coroutine:
                self._coroutine.close()
            self._coroutine = None
            self._step = None
            return True
        finally:
            self._running.release()

    def _advance(self) -> Any:
        if not self._start:
            raise StopAsyncIteration
        self._coroutine = self._coroutine or self._start()
        try:
            return self._coroutine.send(None)
        except StopIteration:
            self._start = None
            raise StopAsyncIteration from None
        except BaseException:
            self._start = None
            raise


@dataclass
class Detach(Step):
    """Runs a coroutine in a thread or task of its own, so that an interruption of the caller does not end it."""

    start: Starter
    on_end: Callable[[], None]  # also called if the coroutine never starts

    def perform(self) -> None:
        # An exception such as gevent.Timeout can interrupt Thread.start before or after it has created the thread.
        claim = threading.Lock()

        def run_once() -> None:
            if claim.acquire(blocking=False):
                try:
                    run(self.start())
                finally:
                    self.on_end()

        try:
            start_thread(run_once)
        except BaseException:
            if claim.acquire(blocking=False):
                self.on_end()
            raise

    async def perform_async(self) -> None:
        async def run_task() -> None:
            await run_async(self.start())

        # The timer of each wait keeps the task alive.
        asyncio.create_task(run_task()).add_done_callback(lambda _: self.on_end())


# By process, because threads do not survive a fork.
BACKGROUND_LOOPS: dict[int, asyncio.AbstractEventLoop] = {}


def run_in_background(start: Callable[[], Coroutine[Any, Any, R]]) -> Future[R]:
    """Run a coroutine in the process's one background thread, where no event loop of the application can delay it.

    Only henge.aio may use this, because under gevent the loop appears to be running in every greenlet.
    """
    pid = os.getpid()
    if pid not in BACKGROUND_LOOPS:
        loop = asyncio.SelectorEventLoop()
        threading.Thread(target=loop.run_forever, name="henge", daemon=True).start()
        if BACKGROUND_LOOPS.setdefault(pid, loop) is not loop:  # another thread was faster
            loop.call_soon_threadsafe(loop.stop)
    return asyncio.run_coroutine_threadsafe(run_async(start()), BACKGROUND_LOOPS[pid])
