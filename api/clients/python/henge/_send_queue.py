"""Congestion control. Calls wait here before an attempt's timers start, so that a burst is slow instead of failing.

Times are in seconds.
"""

import math
import threading
import weakref
from collections import OrderedDict
from collections.abc import Callable
from dataclasses import dataclass, field
from time import monotonic
from typing import TYPE_CHECKING, Literal

if TYPE_CHECKING:
    from ._client import Client, Node

# An attempt costs one unit, and one more for each of these in its body.
UNIT_BYTES = 16 << 10
INITIAL_LIMIT = 32
MAX_LIMIT = 256
# A window doubles per round trip while requests queue for less than the first delay, and stops growing at the second.
LOW_DELAY = 0.05
HIGH_DELAY = 0.2
# A node that rejects its excess load stays fast, so after a halving the window grows slowly for this long.
RECOVERY_INTERVAL = 2.0
# The retry budget is a token bucket. A successful retry returns more than it took, so that a failover speeds up.
MAX_TOKENS = 8
REFILL_INTERVAL = 0.25
TOKENS_PER_SUCCESS = 2

AttemptKind = Literal["retry", "resend", "first"]
"""A resend follows a rejection. Only a retry needs a token."""


@dataclass
class SendWindow:
    """Limits the cost of a queue's attempts on one node, with additive increase and multiplicative decrease."""

    limit: float = INITIAL_LIMIT
    in_flight: int = 0
    latency: float = 0  # smoothed
    min_latency: float = math.inf
    completed_at: float = -math.inf  # when the node last completed a request
    halved_at: float = -math.inf

    @property
    def has_room(self) -> bool:
        return self.in_flight < self.limit

    def record_completion(self, slot: "Slot") -> None:
        self.completed_at = monotonic()
        latency = self.completed_at - slot.granted_at
        self.latency = (3 * (self.latency or latency) + latency) / 4
        self.min_latency = min(self.min_latency, latency)

        delay = latency - 2 * self.min_latency
        if self.has_room or delay > HIGH_DELAY or slot.granted_at < self.halved_at:
            return
        is_uncongested = delay < LOW_DELAY and slot.granted_at > self.halved_at + RECOVERY_INTERVAL
        growth = slot.cost if is_uncongested else slot.cost / max(self.limit, 8)
        self.limit = min(self.limit + growth, MAX_LIMIT)

    def record_congestion(self, slot: "Slot") -> None:
        """Halve the limit, but only once for the attempts that were in flight together."""
        if slot.granted_at > self.halved_at:
            self.halved_at = monotonic()
            self.limit = max(self.limit / 2, 1)


@dataclass(eq=False)
class Slot:
    """The permission to send one attempt."""

    queue: "SendQueue"
    node: "Node"
    window: SendWindow
    size: int
    has_waited: bool
    granted_at: float = field(default_factory=monotonic)

    @property
    def cost(self) -> int:
        return 1 + self.size // UNIT_BYTES


@dataclass(eq=False)
class Waiter:
    """A call that needs a slot."""

    size: int  # of the body, in bytes
    kind: AttemptKind
    until: float  # when to stop waiting
    is_preferred: Callable[["Node"], bool]
    slot: Slot | None = None
    granted: threading.Condition | None = None


class SendQueue:
    """The calls of one bucket and class. The client's lock guards the queue and its windows.

    A call is assigned to a node only when that has room, so none waits behind a frozen node, and a slow node gets
    fewer.
    """

    def __init__(self, client: "Client") -> None:
        self._client: Client = weakref.proxy(client)  # a cycle would keep a discarded client's connections open
        self._lock = client._lock
        self._windows = {node: SendWindow() for node in client._nodes}
        self._waiters: dict[AttemptKind, OrderedDict[Waiter, None]] = {  # in order of priority
            "retry": OrderedDict(),
            "resend": OrderedDict(),
            "first": OrderedDict(),
        }
        self._slots: set[Slot] = set()
        self._tokens: float = MAX_TOKENS
        self._refilled_at = monotonic()

    @property
    def is_idle(self) -> bool:
        return not self._slots and not self._waiters["retry"]

    def acquire(self, waiter: Waiter, closed: threading.Event) -> Slot | None:
        """Wait for a slot. Return none if the waiter's time passes or the client is closed first."""
        with self._lock:
            try:
                self._waiters[waiter.kind][waiter] = None
                self._dispatch()
                while not waiter.slot and monotonic() < waiter.until and not closed.is_set():
                    waiter.granted = waiter.granted or threading.Condition(self._lock)
                    waiter.granted.wait(min(waiter.until - monotonic(), REFILL_INTERVAL))
                    self._dispatch()
                return waiter.slot
            except BaseException:  # such as KeyboardInterrupt
                if waiter.slot:
                    self.release(waiter.slot)
                raise
            finally:
                self._waiters[waiter.kind].pop(waiter, None)

    def release(self, slot: Slot) -> None:
        with self._lock:
            self._slots.remove(slot)
            slot.window.in_flight -= slot.cost
            self._dispatch()

    def record_completion(self, slot: Slot, *, is_retry: bool) -> None:
        with self._lock:
            slot.window.record_completion(slot)
            if is_retry:
                self._tokens += TOKENS_PER_SUCCESS

    def record_expiry(self, slot: Slot) -> None:
        """Raise the latency to that of an expired attempt, so that other calls' deadlines allow for it at once."""
        with self._lock:
            slot.window.latency = max(slot.window.latency, monotonic() - slot.granted_at)

    def record_congestion(self, slot: Slot) -> None:
        with self._lock:
            slot.window.record_congestion(slot)

    def shared_bytes(self, slot: Slot) -> int:
        """Return the bytes that are uploaded until a slot's own body is, if all attempts share a link equally."""
        with self._lock:
            return sum(min(other.size, slot.size) for other in self._slots)

    def _dispatch(self) -> None:
        now = monotonic()
        self._tokens = min(self._tokens + (now - self._refilled_at) / REFILL_INTERVAL, MAX_TOKENS)
        self._refilled_at = now

        for kind, waiters in self._waiters.items():
            while waiters and (kind != "retry" or self._tokens >= 1):
                nodes = [node for node in self._client._usable_nodes() if self._windows[node].has_room]
                if not nodes:
                    return
                waiter, _ = waiters.popitem(last=False)
                if waiter.granted and now >= waiter.until:
                    continue  # its thread has yet to notice
                self._grant(waiter, self._client._pick_node(nodes, waiter.is_preferred))

    def _grant(self, waiter: Waiter, node: "Node") -> None:
        slot = Slot(self, node, self._windows[node], waiter.size, has_waited=waiter.granted is not None)
        slot.window.in_flight += slot.cost
        self._slots.add(slot)
        if waiter.kind == "retry":
            self._tokens -= 1

        waiter.slot = slot
        if waiter.granted:
            waiter.granted.notify()
