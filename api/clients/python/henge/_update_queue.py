"""Makes a client's updates of a key wait in order, because each write would fail the conditions of all the others.

The writes are conditional, so safety does not depend on the queue. Times are in seconds.
"""

import math
import threading
from collections import OrderedDict
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from time import monotonic

from ._errors import HengeError
from ._signals import Signal

# A function that runs for longer loses its place, because it may be waiting for a nested update.
MAX_HOLD_TIME = 0.25
# The first waiter checks for such functions this often, so that no timer needs a thread.
POLL_INTERVAL = 0.05
# Callers that write nothing do not conflict, so after this many in a row, each makes room for one more.
TOLERATED_UNWRITTEN = 2


@dataclass(eq=False)
class Place:
    """A caller's place in a queue."""

    wakeup: Signal
    is_first: bool = False  # among the waiters
    is_admitted: bool = False
    has_left: bool = False
    has_written: bool = False
    expires_at: float = math.inf

    @contextmanager
    def limit_hold_time(self) -> Iterator[None]:
        """Surround the caller's function."""
        self.expires_at = monotonic() + MAX_HOLD_TIME
        yield
        self.expires_at = math.inf


@dataclass
class UpdateQueue:
    """The updates of one key."""

    active: set[Place] = field(default_factory=set)
    waiting: OrderedDict[Place, None] = field(default_factory=OrderedDict)
    unwritten: int = 0  # consecutive callers that have left without a write

    def remove(self, place: Place) -> None:
        place.has_left = True
        self.waiting.pop(place, None)
        if place in self.active:
            self.active.remove(place)
            self.unwritten = 0 if place.has_written else self.unwritten + 1

    def dispatch(self) -> None:
        now = monotonic()
        for place in [place for place in self.active if place.expires_at <= now]:
            self.remove(place)

        while self.waiting and len(self.active) < max(1, self.unwritten - TOLERATED_UNWRITTEN):
            place, _ = self.waiting.popitem(last=False)
            self.active.add(place)
            place.is_admitted = True
            place.wakeup.set()

        first = next(iter(self.waiting), None)
        if first and not first.is_first:
            first.is_first = True
            first.wakeup.set()


class UpdateQueues:
    """The queues of a client's keys. A queue exists as long as it has an active caller."""

    def __init__(self) -> None:
        self._lock = threading.Lock()  # also guards the queues
        self._queues: dict[tuple[str, bytes], UpdateQueue] = {}

    @contextmanager
    def join(self, bucket: str, key: bytes, closed: Signal) -> Iterator[Place]:
        """Wait until the caller may update the key. Only `closed` ends the wait."""
        place = Place(Signal(closed))
        with self._lock:
            queue = self._queues.setdefault((bucket, key), UpdateQueue())
            queue.waiting[place] = None

        try:
            while not self._try_admit(queue, place) and not closed.is_set():
                place.wakeup.wait(POLL_INTERVAL if place.is_first else None)
            if closed.is_set():
                raise HengeError({"code": "closed", "detail": f"update in bucket {bucket}: the client was closed"})
            yield place
        finally:
            with self._lock:
                queue.remove(place)
                queue.dispatch()
                if not queue.active and self._queues.get((bucket, key)) is queue:
                    del self._queues[bucket, key]

    def _try_admit(self, queue: UpdateQueue, place: Place) -> bool:
        with self._lock:
            queue.dispatch()
            place.wakeup.clear()
            return place.is_admitted
