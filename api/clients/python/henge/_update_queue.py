"""Makes a client's updates of a key wait in order, because each write would fail the conditions of all the others.

The queue admits a caller as the leader of a group, which can invite the next waiters to share its read and its write.
It follows the same rules as the Go package internal/feature/keyqueue, whose testdata/traces.json defines them by
examples. Times are in seconds.
"""

import math
import threading
from bisect import bisect_left
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager
from time import monotonic
from typing import Literal

from ._errors import HengeError
from ._signals import Signal
from ._steps import POLL_INTERVAL, Wait

# How long after its first function a group invites waiters, and how long it waits for the function of each.
MAX_SHARE_TIME = 0.025
# A caller whose function runs for longer loses its place, because it may be waiting for a nested update.
MAX_HOLD_TIME = 0.25
# Groups that write nothing do not conflict, so after this many in a row, each makes room for one more.
TOLERATED_UNWRITTEN = 2

Outcome = Literal["written", "rejected", "unwritten", "abandoned"]
"""How a group has ended. It is abandoned if a request has failed or its leader has left."""


class UpdateQueues:
    """The queues of a client's keys. A queue exists as long as it has a caller or a group."""

    def __init__(self) -> None:
        self._lock = threading.RLock()  # also guards the queues; the garbage collector may end an update at any time
        self._queues: dict[tuple[str, bytes], UpdateQueue] = {}

    def join(self, bucket: str, key: bytes, options: object, *, can_cancel: bool, is_alone: bool = False) -> "Place":
        """Add a caller, which must leave. Callers share only if their options are equal."""
        with self._lock:
            queue = self._queues.get((bucket, key)) or UpdateQueue(self, (bucket, key))
            self._queues[bucket, key] = queue
            queue.callers += 1
            queue.last_ticket += 1
            place = Place(queue, options, can_cancel=can_cancel)
            place.is_alone = is_alone
            place.requeue()
            return place


class UpdateQueue:
    """The updates of one key. Its methods need the lock."""

    def __init__(self, owner: UpdateQueues, name: tuple[str, bytes]) -> None:
        self.lock = owner._lock
        self._owner = owner
        self._name = name
        self.callers = 0
        self.last_ticket = 0
        self.groups: set[Group] = set()
        self.waiting: list[Place] = []  # by ticket
        self.holds: dict[Place, float] = {}  # when each expires; see Place.hold

        self.unwritten = 0  # consecutive groups that have ended without a write
        self.failed_ticket = 0  # last_ticket at the latest failure; 0 if a request has succeeded since
        self.give_up_ages: deque[float] = deque(maxlen=2)  # of the last callers that gave up
        self.service_time = 0.0  # the duration of the last group that wrote
        self.commit_time = 0.0  # the part of it that followed the read

        # What the groups have learned about the key.
        self.policy: str | None = None
        self.max_size = 0  # of the values that were read

    def dispatch(self) -> None:
        """Admit leaders up to the queue's limit, and delete an idle queue."""
        now = monotonic()
        for group in [group for group in self.groups if group.expires_at <= now]:
            group.is_late = True
            self.end(group, "unwritten")

        is_held = any(now < expiry for expiry in self.holds.copy().values())
        while self.waiting and not is_held and len(self.groups) < max(1, self.unwritten - TOLERATED_UNWRITTEN):
            # If no waiter is likely to finish, the newest has the best chance.
            self.admit(self.first_lasting(now + 2 * self.service_time) or self.waiting[-1])

        # The first waiter checks for slow functions, so that no timer needs a thread.
        if self.waiting and not self.waiting[0].is_polling:
            self.waiting[0].is_polling = True
            self.waiting[0].wakeup.set()
        if not self.callers and not self.groups and self._owner._queues.get(self._name) is self:
            del self._owner._queues[self._name]

    def admit(self, leader: "Place") -> None:
        leader.group = Group(leader)
        self.groups.add(leader.group)
        self.wake(leader, leader.group)

    def wake(self, place: "Place", turn: object) -> None:
        self.remove(place)
        place.turn = turn
        place.wakeup.set()

    def position(self, place: "Place") -> int:
        return bisect_left(self.waiting, place.ticket, key=lambda other: other.ticket)

    def remove(self, place: "Place") -> None:
        if place.is_waiting:
            del self.waiting[self.position(place)]
        place.is_waiting = False

    def end(self, group: "Group", outcome: Outcome) -> None:
        if group not in self.groups:
            return
        self.groups.remove(group)

        if outcome != "abandoned":
            self.failed_ticket = 0
        if outcome == "unwritten":
            self.unwritten += 1
        if outcome == "written":
            self.unwritten = 0
            self.service_time = monotonic() - group.admitted_at
            self.commit_time = monotonic() - group.ran_at

    def first_lasting(self, until: float) -> "Place | None":
        """Return the first waiter that is not expected to give up before the given time.

        A waiter is expected to wait as long as the last two callers that gave up, unless it has already waited longer.
        """
        now = monotonic()
        timeout = max(self.give_up_ages) if len(self.give_up_ages) == 2 else math.inf
        for place in self.waiting:
            if not place.can_cancel or not now < place.arrived_at + timeout <= until:
                return place
        return None


class Place:
    """A caller's place in a queue."""

    def __init__(self, queue: UpdateQueue, options: object, *, can_cancel: bool) -> None:
        self.queue = queue
        self.ticket = queue.last_ticket  # the order of arrival
        self.arrived_at = monotonic()
        self.options = options
        self.can_cancel = can_cancel
        self.is_alone = False  # it is the only member of its groups
        self.is_waiting = False
        self.is_polling = False
        self.turn: object = None  # that the caller has yet to receive
        self.group: Group | None = None  # that ends when the caller leaves
        self.write: SharedWrite | None = None  # the latest that has a change of the caller
        self.wakeup = Signal()
        self.left = Signal()

    async def wait(self, closed: Signal) -> object:
        """Return a Group to lead, an invitation, the HengeError of an outage, or None if the client was closed."""
        self.requeue()
        while not closed.is_set():
            with self.queue.lock:
                if not self.turn:
                    self.queue.dispatch()
                if turn := self.turn:
                    self.turn = None
                    return turn
                self.wakeup = Signal()
            await Wait(monotonic() + POLL_INTERVAL if self.is_polling else math.inf, (self.wakeup, closed))
        return None

    def requeue(self) -> None:
        """Return a caller that needs another turn to its original position."""
        with self.queue.lock:
            if not self.is_waiting and not self.turn and not self.left.is_set():
                self.is_waiting = True
                self.queue.waiting.insert(self.queue.position(self), self)
                self.queue.holds.pop(self, None)
                self.queue.dispatch()

    def hold(self) -> None:
        """Keep the position of an invited caller whose group has stopped waiting for its function.

        Nobody is admitted until the caller requeues or leaves, or its function has run for as long as a leader's may.
        """
        with self.queue.lock:
            self.is_alone = True
            if not self.left.is_set():
                self.queue.holds[self] = monotonic() + MAX_HOLD_TIME - MAX_SHARE_TIME

    def leave(self, *, has_given_up: bool) -> None:
        queue = self.queue
        with queue.lock:
            if has_given_up:
                queue.give_up_ages.append(monotonic() - self.arrived_at)
            self.left.set()
            queue.remove(self)
            queue.holds.pop(self, None)
            if self.write:
                self.write.remove_writer()
            if self.group:
                queue.end(self.group, "abandoned")
            self.group = None
            queue.callers -= 1
            queue.dispatch()


class SharedWrite:
    """Counts the callers that still wait for their change to be stored."""

    def __init__(self, writers: int) -> None:
        self._writers = writers
        self.cancelled = Signal()

    def remove_writer(self) -> None:
        self._writers -= 1
        if not self._writers:
            self.cancelled.set()


class Group:
    """One read of a key, the functions of its members, and at most one write."""

    def __init__(self, leader: Place) -> None:
        self.queue = leader.queue
        self.admitted_at = monotonic()
        self.ran_at = math.inf  # when the leader's function began
        self.expires_at = math.inf
        self.is_late = False  # it has ended because that function was slow
        self._leader = leader
        self._last_ticket = 0

    def begin_read(self) -> None:
        """Exclude later arrivals from the group, because the read may miss a write that precedes their call."""
        self._last_ticket = self.queue.last_ticket

    @contextmanager
    def limit_hold_time(self) -> Iterator[None]:
        """Surround the leader's function."""
        self.ran_at = monotonic()
        self.expires_at = self.ran_at + MAX_HOLD_TIME
        yield
        self.expires_at = math.inf

    def candidate(self) -> Place | None:
        """Return the next waiter, if it can join the group."""
        with self.queue.lock:
            now = monotonic()
            ran_at = min(self.ran_at, now)
            if self not in self.queue.groups or self._leader.is_alone or now - ran_at >= MAX_SHARE_TIME:
                return None

            place = self.queue.first_lasting(ran_at + 2 * self.queue.commit_time)
            if not place or place.ticket > self._last_ticket:
                return None
            return place if place.options == self._leader.options and not place.is_alone else None

    def invite(self, invitation: object) -> Place | None:
        """Pass an invitation to the candidate, and return its place."""
        with self.queue.lock:
            if place := self.candidate():
                self.queue.wake(place, invitation)
            return place

    def detach(self) -> None:
        """Let the group continue after its leader has left."""
        self._leader.group = None

    def write_signal(self, writers: list[Place]) -> Signal:
        """Return the signal that cancels a write with the changes of the given callers.

        It is set when the last of them leaves, because that caller may go on to read the key and to repeat its update.
        """
        write = SharedWrite(len(writers))
        with self.queue.lock:
            for place in writers:
                place.write = write
                if place.left.is_set():
                    write.remove_writer()
        return write.cancelled

    def record_failure(self, error: HengeError) -> None:
        """Record that a request has found the cluster unavailable.

        A caller that has waited through two such failures in a row receives the error, or is admitted at once if its
        own requests would differ.
        """
        queue = self.queue
        with queue.lock:
            for place in [place for place in queue.waiting if place.ticket <= queue.failed_ticket]:
                if place.options == self._leader.options:
                    queue.wake(place, error)
                else:
                    queue.admit(place)
            queue.failed_ticket = queue.last_ticket

    def finish(self, outcome: Outcome) -> None:
        """End the group unless it has ended, and admit the next leaders."""
        with self.queue.lock:
            self.queue.end(self, outcome)
            self.queue.dispatch()
