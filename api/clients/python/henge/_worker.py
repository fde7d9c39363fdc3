"""Runs a blocking function in a thread on behalf of an asyncio task."""

import asyncio
import contextvars
import os
import threading
from collections.abc import Callable
from contextlib import suppress
from queue import SimpleQueue
from typing import Any, Self

from ._signals import TASK_SIGNAL, Signal

HandOver = Callable[[Any], Any]
"""Passes a value from the thread to its task, and blocks until the task replies."""


class Abandoned(BaseException):
    """Unwinds the thread of a task that has left."""


def task_context(signal: Signal) -> contextvars.Context:
    """Return a copy of the current context, in which `signal` ends the client's calls."""
    context = contextvars.copy_context()
    context.run(TASK_SIGNAL.set, signal)
    return context


class Worker:
    """A thread that takes turns with a task, as a generator does with its caller.

    The task iterates over the values that the function hands over. Each iteration resumes the function with `reply`,
    and the last one sets `result` or raises the function's exception.

    Leaving the `async with` block ends the function and waits for it. The function does its cleanup in its own thread,
    so a second cancellation can only interrupt the wait.
    """

    def __init__(self, signal: Signal, function: Callable[[HandOver], Any]) -> None:
        self.reply: Any = None
        self.result: Any = None
        self._signal = signal
        self._function = function
        self._pid = os.getpid()
        self._loop = asyncio.get_running_loop()
        self._values: asyncio.Queue[Any] = asyncio.Queue()
        self._replies: SimpleQueue[Any] = SimpleQueue()
        self._owes_reply = False
        self._ended = asyncio.Event()
        self._error: BaseException | None = None

    async def __aenter__(self) -> Self:
        threading.Thread(target=task_context(self._signal).run, args=[self._run], name="henge", daemon=True).start()
        return self

    async def __aexit__(self, *exception: object) -> None:
        self._signal.set()
        self._replies.put(Abandoned)
        if self._pid == os.getpid():  # a forked child does not have the thread
            await self._ended.wait()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Any:
        if self._owes_reply:
            self._replies.put(self.reply)
        self._owes_reply = True

        value = await self._values.get()
        if not self._ended.is_set():
            return value
        raise self._error or StopAsyncIteration

    def _run(self) -> None:
        try:
            self.result = self._function(self._hand_over)
        except BaseException as error:
            self._error = error
        with suppress(RuntimeError):  # the event loop is closed, so nobody is waiting
            self._loop.call_soon_threadsafe(self._end)

    def _hand_over(self, value: Any) -> Any:
        self._loop.call_soon_threadsafe(self._values.put_nowait, value)
        reply = self._replies.get()
        if reply is Abandoned:
            raise Abandoned
        return reply

    def _end(self) -> None:
        self._ended.set()
        self._values.put_nowait(None)  # wakes the task
