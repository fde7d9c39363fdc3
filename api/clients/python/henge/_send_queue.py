"""Congestion control. Calls wait here before an attempt's timers start, so that a burst is slow instead of failing.

Times are in seconds.
"""

import math
import weakref
from collections import OrderedDict
from collections.abc import Callable
from dataclasses import dataclass
from time import monotonic
from typing import TYPE_CHECKING, Literal

from ._shedding import SheddingPolicy
from ._signals import Signal
from ._steps import Wait

if TYPE_CHECKING:
    from ._client import Client, Node

# An attempt costs one slot, another for each of these in its body, and half a slot for each further item of a batch.
SLOT_BYTES = 16 << 10
# The initial and the maximum limit of a window. Uploads start lower, because a node cannot reject them cheaply.
LIMITS = (32, 256)
UPLOAD_LIMITS = (4, 1024)
# A latency that exceeds twice the base latency by this much shows that requests are queueing.
MAX_QUEUE_DELAY = 0.05
# A node that rejects its excess load stays fast, so a window also counts as congested for this long after a halving.
CONGESTION_PERIOD = 0.25
# A congested window gains a slot for at least this many successes, or many small windows would double their load.
MIN_GROWTH_PERIOD = 8
# The retry budget is a token bucket. A successful retry returns more than it took, so that a failover speeds up.
MAX_TOKENS = 8
REFILL_INTERVAL = 0.25
TOKENS_PER_SUCCESS = 2
# Beyond this many calls in a queue, those without a timeout wait as if the default had been set explicitly.
MAX_UNTIMED = 100_000

AttemptKind = Literal["retry", "resend", "first"]
"""A resend follows a rejection. Only a retry needs a token."""


class SendWindow:
    """Limits the slots of a queue's attempts on one node.

    It follows the same law as the Go client's window, which api/client/testdata/send_window.json defines by examples.
    """

    def __init__(self, limits: tuple[int, int]) -> None:
        self._initial_limit, self._max_limit = limits
        self.limit: float = self._initial_limit
        self.in_flight = 0
        self.latency = 0.0  # smoothed
        self.completed_at = -math.inf  # when the node last completed a request
        self._base_latency = math.inf
        self._halved_at = -math.inf

    @property
    def has_room(self) -> bool:
        return self.in_flight < int(self.limit)

    def record_completion(self, permit: "Permit", *, has_waiters: bool) -> None:
        self.completed_at = monotonic()
        latency = self.completed_at - permit.granted_at
        self.latency = (3 * (self.latency or latency) + latency) / 4

        # An attempt that was alone has queued behind none of ours, so it shows whether the path has become slower.
        is_limiting = has_waiters and not self.has_room
        was_alone = self.in_flight == permit.slots and not is_limiting
        self._base_latency = latency if was_alone else min(self._base_latency, latency)
        if not is_limiting and self.limit >= self._initial_limit:
            return

        is_queueing = latency > 2 * self._base_latency + MAX_QUEUE_DELAY
        is_congested = is_queueing or self.completed_at < self._halved_at + CONGESTION_PERIOD
        growth = permit.slots / max(self.limit, MIN_GROWTH_PERIOD) if is_congested else permit.slots
        self.limit = min(self.limit + growth, self._max_limit)

    def record_congestion(self, permit: "Permit") -> None:
        """Halve the load, but only once for the attempts that were in flight together."""
        if permit.granted_at > self._halved_at:
            self._halved_at = monotonic()
            self.limit = max(min(self.limit, self.in_flight) / 2, 1)


@dataclass(eq=False)
class Permit:
    """The permission to send one attempt."""

    queue: "SendQueue"
    node: "Node"
    window: SendWindow
    size: int
    slots: int
    has_waited: bool
    granted_at: float


@dataclass(eq=False)
class Waiter:
    """A call that needs a permit."""

    size: int  # of the body, in bytes
    slots: int
    kind: AttemptKind
    until: float  # when to stop waiting
    is_preferred: Callable[["Node"], bool]
    permit: Permit | None = None
    granted: Signal | None = None
    stall_timeout: float = 0  # if set, each advance of the queue extends the wait to this long after it
    queued_at: float | None = None  # set if it is a first attempt that has had to wait
    is_shed: bool = False

    def max_wait(self, since: float) -> float:
        return math.inf if self.stall_timeout else self.until - since


class SendQueue:
    """The calls of one bucket and class. The client's lock guards the queue and its windows.

    A call is assigned to a node only when that has room, so none waits behind a frozen node, and a slow node gets
    fewer.
    """

    def __init__(self, client: "Client", limits: tuple[int, int]) -> None:
        self._client: Client = weakref.proxy(client)  # a cycle would keep a discarded client's connections open
        self._lock = client._lock
        self._windows = {node: SendWindow(limits) for node in client._nodes}
        self._waiters: dict[AttemptKind, OrderedDict[Waiter, None]] = {  # in order of priority
            "retry": OrderedDict(),
            "resend": OrderedDict(),
            "first": OrderedDict(),
        }
        self._shedding = SheddingPolicy()
        self._permits: set[Permit] = set()
        self._tokens: float = MAX_TOKENS
        self._refilled_at = monotonic()
        self._advanced_at = -math.inf

    @property
    def extends_waits(self) -> bool:
        """Whether the timeout of a first attempt that arrives now restarts whenever the queue advances."""
        is_untimed = self._client._has_default_timeout and len(self._waiters["first"]) < MAX_UNTIMED
        return is_untimed or self._client._is_async  # a task that needs a strict limit has asyncio.timeout

    @property
    def is_idle(self) -> bool:
        return not self._permits and not self._waiters["retry"]

    async def acquire(self, waiter: Waiter, closed: Signal) -> Permit | None:
        """Wait for a permit. Return none if the waiter is shed, its time passes or the client is closed first."""
        waiters = self._waiters[waiter.kind]
        try:
            with self._lock:
                self._enqueue(waiter)
            while True:
                with self._lock:
                    self._dispatch()
                    has_result = waiter.permit or waiter.is_shed
                    if has_result or not self._extend_wait(waiter) or closed.is_set():
                        waiters.pop(waiter, None)
                        return waiter.permit
                    waiter.granted = waiter.granted or Signal()

                # Only a retry can be waiting for something other than the release of a permit.
                refill_at = monotonic() + REFILL_INTERVAL if waiter.kind == "retry" else math.inf
                await Wait(min(waiter.until, refill_at), (waiter.granted, closed))
        except BaseException:  # such as KeyboardInterrupt or a cancellation
            with self._lock:
                waiters.pop(waiter, None)
                if waiter.permit:
                    self.release(waiter.permit)
            raise

    def release(self, permit: Permit) -> None:
        with self._lock:
            self._permits.remove(permit)
            permit.window.in_flight -= permit.slots
            self._dispatch()

    def record_completion(self, permit: Permit, *, is_retry: bool) -> None:
        with self._lock:
            has_waiters = any(waiters for kind, waiters in self._waiters.items() if self._can_send(kind))
            permit.window.record_completion(permit, has_waiters=has_waiters)
            if is_retry:
                self._tokens += TOKENS_PER_SUCCESS

    def record_progress(self) -> None:
        """Record that a call or an item of a batch has got a definite result."""
        with self._lock:
            self._advanced_at = monotonic()

    def record_expiry(self, permit: Permit) -> None:
        """Raise the latency to that of an expired attempt, so that other calls' deadlines allow for it at once."""
        with self._lock:
            permit.window.latency = max(permit.window.latency, monotonic() - permit.granted_at)

    def record_congestion(self, permit: Permit) -> None:
        with self._lock:
            permit.window.record_congestion(permit)

    def shared_bytes(self, permit: Permit) -> int:
        """Return the bytes that are uploaded until a permit's own body is, if all attempts share a link equally."""
        with self._lock:
            return sum(min(other.size, permit.size) for other in self._permits)

    def _enqueue(self, waiter: Waiter) -> None:
        waiters = self._waiters[waiter.kind]
        waiters[waiter] = None
        self._dispatch()
        if waiter.permit or waiter.kind != "first":
            return

        now = monotonic()
        waiter.queued_at = now
        if not self._shedding.enqueue(now, waiter.max_wait(now), len(waiters) - 1):
            waiter.is_shed = True
            del waiters[waiter]

    def _dispatch(self) -> None:
        now = monotonic()
        self._tokens = min(self._tokens + (now - self._refilled_at) / REFILL_INTERVAL, MAX_TOKENS)
        self._refilled_at = now

        for kind, waiters in self._waiters.items():
            while waiters and self._can_send(kind):
                nodes = [node for node in self._client._usable_nodes() if self._windows[node].has_room]
                if not nodes:
                    return
                waiter, _ = waiters.popitem(last=False)
                if waiter.granted and not self._extend_wait(waiter):
                    waiter.stall_timeout = 0  # its caller has yet to notice
                    waiter.granted.set()
                    continue

                since = waiter.queued_at
                if since is None or self._shedding.dequeue(now, since, waiter.max_wait(since), len(waiters) + 1):
                    self._grant(waiter, self._client._pick_node(nodes, waiter.is_preferred))
                else:
                    waiter.is_shed = True
                if waiter.granted:
                    waiter.granted.set()

    def _extend_wait(self, waiter: Waiter) -> bool:
        """Apply a waiter's stall timeout, and return whether it has time left."""
        if waiter.stall_timeout:
            waiter.until = max(waiter.until, self._advanced_at + waiter.stall_timeout)
        return monotonic() < waiter.until

    def _can_send(self, kind: AttemptKind) -> bool:
        return kind != "retry" or self._tokens >= 1

    def _grant(self, waiter: Waiter, node: "Node") -> None:
        has_waited = waiter.granted is not None
        permit = Permit(self, node, self._windows[node], waiter.size, waiter.slots, has_waited, monotonic())
        permit.window.in_flight += permit.slots
        self._permits.add(permit)
        if waiter.kind == "retry":
            self._tokens -= 1
        waiter.permit = permit
