"""The signals that end calls."""

import threading
import weakref
from contextvars import ContextVar


class Signal(threading.Event):
    """An event that is also set when its parent is, so that a thread can wait for either."""

    def __init__(self, parent: "Signal | None" = None) -> None:
        super().__init__()
        self._children: set[weakref.ref[Signal]] = set()  # unlike a WeakSet, a set is copied atomically
        if parent:
            parent._children.add(weakref.ref(self, parent._children.discard))
            if parent.is_set():
                self.set()

    def set(self) -> None:
        super().set()
        for reference in self._children.copy():
            if child := reference():
                child.set()


TASK_SIGNAL: ContextVar[Signal | None] = ContextVar("henge_task_signal", default=None)
"""Replaces the client's signal in the thread of an asyncio task, so that a cancellation ends only that task's calls."""
