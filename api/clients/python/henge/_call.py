"""Failover and retries, as specified in docs/writing-clients.md. Times are in seconds."""

import math
import random
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from time import monotonic

from ._client import Client, Node
from ._connection import WaitLimit
from ._errors import HengeError
from ._exchange import Exchange, parse_record
from ._health import CHECK_INTERVAL, check_unhealthy_nodes, start_check
from ._history import WriteHistory
from ._send_queue import LIMITS, SLOT_BYTES, UPLOAD_LIMITS, AttemptKind, Permit, Waiter
from ._signals import Signal
from ._steps import POLL_INTERVAL, call_in_next_turn, wait_for
from ._wire import Record

# A healthy node may wait 750 ms for a silent coordinator before it fails over.
RESPONSE_TIMEOUT = 0.9
# Listings and feeds send a heartbeat every two seconds.
STREAM_TIMEOUT = 3.0
# Unlike a response, a handshake does not take longer on a busy node.
MAX_CONNECT_TIMEOUT = 5.0
# An attempt's lifetime is the time until its deadline. It is short because a crash delays writes in flight that long.
WRITE_LIFETIME = 0.15
BATCH_LIFETIME = 0.5
MAX_LIFETIME = 60.0
# A call that had to wait for its permit is likely to wait on the node too.
CONGESTED_LIFETIME = 0.3
# Lifetimes and response timeouts grow with a node's recent latency, by at most this much.
MAX_LATENCY_ALLOWANCE = 2.0
# They also allow for the upload, but leave part of the call's time for another node.
MAX_UPLOAD_SHARE = 0.75
MAX_UPLOAD_TIME = 120.0
# A call stops waiting for a permit when this much time is left, because a hurried attempt tends to end as unknown.
MIN_ATTEMPT_TIME = 1.0
MAX_CLOCK_DRIFT = 0.001
CLOCK_PRECISION = 0.002
# Nodes reject a larger Retry-Age or Update-Age.
MAX_AGE_MILLIS = 2**32 - 1
INITIAL_BACKOFF = 0.02
MAX_BACKOFF = 1.0
# After these errors another node may succeed, but waiting is unlikely to help.
ONCE_PER_NODE = ("no_replica", "bad_certificate")
# Only these routes are queued, so that a burst cannot delay a feed or the renewal of a lock.
QUEUED_ROUTE = re.compile(r"(/v1/buckets/[^/]+)/(keys/|batch)")
# Proxies resend these after a broken connection, without Retry-Age. A write to a key is therefore sent as a POST.
RESENT_METHODS = ("PUT", "DELETE")


class Call:
    """The retry state of one request, which is a write if it has a lifetime.

    Attempts are sequential: the caller runs `request` and reads the response inside `attempt`, and passes any
    HengeError to `prepare_retry`.

    `history` links the call to earlier ones with the same idempotency key, and `retry_age` to one that this client does
    not know. `wait` is how long the node may hold the request on purpose. `closed` replaces the client's signal to end
    the call, and `grace` is how long an attempt in flight may outlast that signal.
    """

    def __init__(
        self,
        client: Client,
        name: str,
        *,
        lifetime: float = 0,
        is_stream: bool = False,
        history: WriteHistory | None = None,
        retry_age: float | None = None,
        timeout: float | None = None,
        wait: float = 0,
        closed: Signal | None = None,
        grace: float = 0,
    ) -> None:
        self._timeout = (client._timeout if timeout is None else timeout) + wait
        self._wait = wait
        self._closed = closed or client._closed
        self._grace = grace
        self._client = client
        self._name = name
        self._lifetime = lifetime
        self._is_stream = is_stream
        self._is_open_feed = False
        self._has_used_budget = False
        self._last_error: HengeError | None = None
        self.reset_retries()

        # The state of the latest attempt.
        self._node = client._nodes[0]
        self._permit: Permit | None = None
        self._exchange: Exchange | None = None  # unset if the attempt has not left the queue
        self._attempt_expiry = 0.0  # when it can no longer be applied; 0 if it had no deadline

        self._history = history or WriteHistory()
        self._may_be_stored = self._history.calls > 1 or retry_age is not None
        if retry_age is not None:
            self._history.start = min(self._history.start, monotonic() - retry_age)

    @property
    def is_closed(self) -> bool:
        """Whether Client.close has ended the call."""
        return self._closed.is_set()

    def reset_retries(self) -> None:
        """Forget earlier failures. The timeout of a stream starts only at its next failure."""
        self._end = math.inf if self._is_stream else monotonic() + self._timeout
        self._response_timeout = STREAM_TIMEOUT if self._is_stream else RESPONSE_TIMEOUT
        self._backoff = INITIAL_BACKOFF
        self._failures = 0
        self._keeps_node = False
        self._failed_nodes: set[Node] = set()  # in the current pass over the nodes

    def disable_timeout(self) -> None:
        """Keep retrying for as long as the errors are retryable."""
        self._timeout = self._end = math.inf
        self._is_open_feed = True

    async def send(
        self, method: str, path: str, headers: Mapping[str, str], body: bytes = b""
    ) -> tuple[Exchange, bytes]:
        """Send a request until it succeeds, and return the response with its body."""
        await self._sleep_until(self._history.live_until)  # an interrupted call may have left an attempt in flight
        while True:
            try:
                with self.attempt():
                    response = await self.request(method, path, headers, body)
                    content = await response.read_body()
                    self._record_progress()
                    return response, content
            except HengeError as error:
                await self.prepare_retry(error)

    @contextmanager
    def attempt(self) -> Iterator[None]:
        """Surround one request and the reading of its response."""
        self._client._reset_after_fork()
        self._permit = None
        self._exchange = None
        self._attempt_expiry = 0
        try:
            yield
            self._record_completion()
        except HengeError as error:
            self._fail_attempt(error)
            raise
        finally:
            self._close_exchange()
            self._release_permit()  # last, so that the next call avoids a failed node

    async def request(self, method: str, path: str, headers: Mapping[str, str], body: bytes = b"") -> Exchange:
        """Send a request to one node, and return its response if it is successful."""
        await self._select_node(path, body)
        check_unhealthy_nodes(self._client)
        if self._needs_probe():
            await self._probe(path)
        response = await self._send_request(method, path, headers, body)
        self._node.avoid_until = 0
        return response

    async def read_record(self, response: Exchange) -> Record | None:
        """Like Exchange.read_record, but a close also discards the records that have arrived."""
        record = await response.read_record()
        if record is not None:
            self._raise_if_closed("unknown")
            if "n" in record and not record.get("problem", {}).get("retryable"):
                self._record_progress()
        return record

    def parse(self, text: bytes) -> Record:
        """Parse a JSON object from a response."""
        return parse_record(self._node, text)

    async def prepare_retry(self, error: HengeError) -> None:
        """Wait until the next attempt may start, or raise the call's error."""
        if not self._last_error or error.problem is not self._last_error.problem:
            self._record_failure(error)  # the caller has found it in a response
        self._end = min(self._end, monotonic() + self._timeout)
        final_error = await self.final_error(error)
        self._may_be_stored = final_error.outcome == "unknown"

        # Fetching the time is no failure, but a node that keeps rejecting deadlines must not cause a busy loop.
        has_fetched_time = error.code == "attempt_expired" and not self._attempt_expiry and self._node.read_clock()
        if not has_fetched_time:
            self._failures += 1
        is_exhausted = error.code in ONCE_PER_NODE and self._failures >= len(self._client._nodes)
        can_retry = error.retryable and not is_exhausted and self._exchange is not None

        retry_at = monotonic() + self._next_backoff(error)
        if not can_retry or retry_at + CLOCK_PRECISION >= self._end:
            if not self._may_be_stored:
                self._client._histories.leave(self._history)
            raise final_error from error.__cause__
        await self._sleep_until(retry_at)

    async def final_error(self, error: HengeError) -> HengeError:
        """Return the error with the outcome of all attempts, after waiting until none of them can still be applied."""
        if error.outcome == "unknown":
            await self._sleep_until(self._attempt_expiry)

        is_unknown = error.outcome == "unknown" or (self._may_be_stored and not error.problem.get("final"))
        outcome = "unknown" if self._lifetime and is_unknown else "none"
        return HengeError({**error.problem, "outcome": outcome, "detail": f"{self._name}: {error.detail}"})

    def node_error(self, code: str, detail: str, *, outcome: str = "unknown", retryable: bool = True) -> HengeError:
        """Return the error of an attempt that received no problem document."""
        return self._node.error(code, detail, outcome=outcome, retryable=retryable)

    async def _select_node(self, path: str, body: bytes) -> None:
        """Select the node of the next attempt, after waiting for a permit if the route is queued."""
        self._raise_if_closed("none")
        route = QUEUED_ROUTE.match(path)
        if not route:
            self._node = self._client._pick_node(self._client._usable_nodes(), self._is_preferred)
            return

        # Classes have separate queues, because a node with a stalled disk still completes reads.
        is_batch = route[2] == "batch"
        access = "write" if self._lifetime else "read"
        weight = "bulk" if is_batch or len(body) > SLOT_BYTES else "small"
        limits = UPLOAD_LIMITS if (access, weight) == ("write", "bulk") else LIMITS
        queue = self._client._send_queue(f"{route[1]} {access} {weight}", limits)

        slots = 1 + len(body) // SLOT_BYTES + (body.count(b"\n") // 2 if is_batch else 0)
        kind = attempt_kind(self._last_error)
        reserve = min(self._timeout / 2, MIN_ATTEMPT_TIME)
        until = self._end - reserve
        waiter = Waiter(len(body), slots, kind, until, self._is_preferred)

        # A bulk job may start more calls than a bucket can complete within one timeout.
        if kind == "first" and queue.extends_waits:
            waiter.stall_timeout = until - monotonic()
            if self._client._is_async and self._client._has_default_timeout:
                call_in_next_turn(partial(self._restart_timeout, waiter))
        self._permit = await queue.acquire(waiter, self._closed)
        if waiter.until > until:
            self._end = max(self._end, waiter.until + reserve)
        self._raise_if_closed("none")
        if waiter.is_shed:
            detail = "the request was not sent, because calls keep arriving faster than the cluster serves them"
            raise HengeError({"code": "overload", "detail": detail, "retryable": True})
        if not self._permit or monotonic() >= self._end:
            raise queue_error(self._last_error)

        self._node = self._permit.node
        self._has_used_budget |= kind == "retry"

    def _restart_timeout(self, waiter: Waiter) -> None:
        """Exclude the time in which other tasks were started, which can exceed ten seconds for 50,000 of them."""
        now = monotonic()
        self._end = max(self._end, now + self._timeout)
        with self._client._lock:
            if waiter.stall_timeout:
                waiter.until = max(waiter.until, now + waiter.stall_timeout)

    def _is_preferred(self, node: Node) -> bool:
        return node is self._node if self._keeps_node else node not in self._failed_nodes

    def _needs_probe(self) -> bool:
        """Whether a large body would be sent only to fetch the time, or with a long deadline to a silent node."""
        if not self._lifetime or not self._permit or self._permit.size <= SLOT_BYTES:
            return False
        clock = self._node.read_clock()
        is_long = self._permit.size / self._node.upload_rate > RESPONSE_TIMEOUT
        return not clock or (clock.age > RESPONSE_TIMEOUT and is_long)

    async def _probe(self, path: str) -> None:
        """Fetch the cluster time with an empty batch."""
        batch_path = QUEUED_ROUTE.split(path)[1] + "/batch"
        exchange = await self._start_exchange()
        limit = WaitLimit(partial(self._wait_limit, monotonic()), self._closed)
        try:
            await exchange.send("POST", batch_path, {"Attempt-Deadline": "0"}, b"", limit)
            await exchange.read_body()
        except HengeError as error:
            # Whatever the node has responded, the write itself will get the more accurate error.
            if not exchange.headers:
                raise HengeError({**error.problem, "outcome": "none"}) from error.__cause__

    async def _send_request(self, method: str, path: str, headers: Mapping[str, str], body: bytes) -> Exchange:
        exchange = await self._start_exchange()

        sent_at = monotonic()
        size = self._permit.queue.shared_bytes(self._permit) if body and self._permit else 0
        upload_time = min(size / self._node.upload_rate, MAX_UPLOAD_TIME)
        latency = min(2 * self._permit.window.latency, MAX_LATENCY_ALLOWANCE) if self._permit else 0
        allowance = min(upload_time + latency, MAX_UPLOAD_SHARE * (self._end - sent_at))
        headers = {**headers, **self._write_headers(allowance)}

        if method in RESENT_METHODS and QUEUED_ROUTE.match(path):
            headers = {**headers, "Henge-Method": method}
            method = "POST"

        async def send(exchange: Exchange) -> Exchange:
            limit = WaitLimit(partial(self._wait_limit, monotonic() + allowance + self._wait), self._closed)
            await exchange.send(method, path, self._node.adapt_headers(headers), body, limit)
            self._node.record_upload(size, monotonic() - sent_at)
            return exchange

        try:
            return await send(exchange)
        except HengeError as error:
            if error.problem.get("field") != "Henge-Operation":
                raise

        # The node runs 0.14.0, and has stored nothing. The deadline stays, in case a copy has reached another node.
        self._node.use_old_header()
        return await send(await self._start_exchange())

    def _write_headers(self, allowance: float) -> dict[str, str]:
        """Choose the deadline of a write's next attempt, and return the headers that are specific to that attempt."""
        if not self._lifetime:
            return {}

        headers = {"Attempt-Deadline": "0"}  # makes the node respond with the time instead of writing
        clock = self._node.read_clock()
        if clock:
            now = monotonic()
            base = max(self._lifetime, CONGESTED_LIFETIME if self._permit and self._permit.has_waited else 0)
            lifetime = min(base + max(allowance, 2 * self._node.min_latency), self._end - now)
            headers["Attempt-Deadline"] = str(int(1000 * (clock.time + lifetime)))
            self._attempt_expiry = now + lifetime + CLOCK_PRECISION + clock.age * MAX_CLOCK_DRIFT
            self._history.live_until = self._attempt_expiry

        self._may_be_stored |= self._history.calls > 1  # a concurrent call with the same key may have overtaken this
        retry_age = self._history.record_attempt(clock.time if clock else None)
        if self._may_be_stored:
            headers["Retry-Age"] = str(min(math.ceil(1000 * retry_age), MAX_AGE_MILLIS))
        return headers

    async def _start_exchange(self) -> Exchange:
        self._close_exchange()
        self._exchange = Exchange(self._client, self._node, self._closed)

        # A lookup gets all the time that is left, because a resolver waits 5 s before it asks its second server.
        await self._exchange.connect(WaitLimit(self._connect_limit, self._closed), self._end)
        self._raise_if_closed("none")
        return self._exchange

    def _close_exchange(self) -> None:
        if self._exchange:
            self._exchange.close()

    def _connect_limit(self, since: float) -> float:
        timeout = min(self._response_timeout, MAX_CONNECT_TIMEOUT, self._end - since)
        limit = -math.inf if self.is_closed else since + max(timeout, POLL_INTERVAL)
        limit = min(limit, self._failover_limit(since))
        return min(limit, self._silence_limit(since)) if self._is_stream else limit

    def _wait_limit(self, due_at: float, since: float) -> float:
        """Return when to give up a read or write. Silence counts from the last progress, but not before `due_at`."""
        if self.is_closed:
            self._end = min(self._end, monotonic() + self._grace)
            if not self._grace:
                return -math.inf

        # A busy node gets time to reach its own timeout. It gets no more, because the URL may be a load balancer's.
        timeout = 2 * self._response_timeout if self._is_node_busy() else self._response_timeout
        silent_since = max(since, due_at)
        limit = max(min(silent_since + timeout, self._failover_limit(silent_since)), self._attempt_expiry)
        return min(limit, self._silence_limit(since) if self._is_stream else self._end)

    def _failover_limit(self, since: float) -> float:
        """Return a time in the past if a retry's node is silent, and another has passed a health check meanwhile.

        The timeouts of retries double, so a call would otherwise be late by as long as the other nodes were down.
        """
        if not self._failures or self._is_node_busy() or monotonic() < since + CHECK_INTERVAL:
            return math.inf
        if self._node.silent_at <= max(since, self._node.passed_at):
            start_check(self._client, self._node)
            return math.inf

        for node in self._client._nodes:
            start_check(self._client, node)
        return -math.inf if any(node.passed_at > since for node in self._client._nodes) else math.inf

    def _silence_limit(self, since: float) -> float:
        """Return a time in the past if a stream's node is silent, which a health check tells from a slow query.

        Pauses are normal in an open feed. A retry needs more evidence, in case the checks fail for their own reasons.
        """
        if self._failures or self._is_open_feed or monotonic() < since + CHECK_INTERVAL:
            return math.inf
        if self._node.silent_at > since:
            return -math.inf

        start_check(self._client, self._node)
        return math.inf

    def _is_node_busy(self) -> bool:
        """Whether the node has recently completed other calls of the same bucket and class."""
        return self._permit is not None and monotonic() - self._permit.window.completed_at < RESPONSE_TIMEOUT

    def _record_completion(self) -> None:
        self._node.avoid_until = 0
        self._history.live_until = 0
        if self._permit:
            self._permit.queue.record_completion(self._permit, is_retry=self._has_used_budget)

    def _record_progress(self) -> None:
        if self._permit:
            self._permit.queue.record_progress()

    def _release_permit(self) -> None:
        if self._permit:
            self._permit.queue.release(self._permit)

    def _fail_attempt(self, error: HengeError) -> None:
        self._may_be_stored |= self._may_hide_copy(error)
        self._raise_if_closed(error.outcome)

        if not error.retryable and "Henge-Problem" in self._response_headers():  # such as 404 or 412
            self._record_completion()
            self._record_progress()
        self._record_failure(error)

    def _may_hide_copy(self, error: HengeError) -> bool:
        """Whether a rejection may be that of a second copy, and so does not prove that nothing was stored.

        A proxy can send such a copy after the deadline, if it has lost the connection that carried the first.
        """
        headers = self._response_headers()
        if not headers or not self._attempt_expiry:
            return False

        # A response without the time comes from a node that has not checked the deadline.
        may_be_late = "Henge-Time" not in headers and monotonic() >= self._attempt_expiry
        return error.code == "attempt_expired" or (may_be_late and error.retryable)

    def _record_failure(self, error: HengeError) -> None:
        """Adapt the timers, the send window and the node's health to a failed attempt."""
        self._last_error = HengeError(error.problem)  # without the traceback, which refers to this call
        if not error.retryable or not self._exchange:
            return

        has_timed_out = self._exchange.has_timed_out
        is_overload = error.code == "overload"
        is_expired = error.code == "attempt_expired"
        has_missed_deadline = is_expired and self._attempt_expiry > 0
        if has_timed_out:
            self._response_timeout = min(2 * self._response_timeout, MAX_LIFETIME)
        if has_missed_deadline:
            self._lifetime = min(4 * self._lifetime, MAX_LIFETIME)
        if has_missed_deadline or has_timed_out:
            for node in self._client._nodes:
                node.reset_upload_rate()
        if self._permit and is_expired:
            self._permit.queue.record_expiry(self._permit)
        if self._permit and (has_missed_deadline or is_overload):
            self._permit.queue.record_congestion(self._permit)

        is_only_slow = (has_timed_out or is_overload) and self._is_node_busy()
        if is_expired:
            self._node.avoid_until = 0
        elif not is_only_slow:
            self._node.avoid()

        # An expired request shows that its node is healthy, and has fetched that node's time. Expired items of a batch
        # do not, because a node that is cut off retries them until they expire.
        self._keeps_node = is_expired and "Henge-Problem" in self._exchange.headers
        if not self._keeps_node and not is_overload:
            start_check(self._client, self._node)
        self._failed_nodes.add(self._node)
        if len(self._failed_nodes) == len(self._client._nodes):
            self._failed_nodes = {self._node}

    def _next_backoff(self, error: HengeError) -> float:
        """Return the delay before the next attempt. A failover needs none until every node has had an attempt."""
        is_congested = error.code == "overload" and self._is_node_busy()
        if not is_congested and self._failures <= len(self._client._nodes):
            return 0

        delay = random.uniform(0.5, 1) * self._backoff
        self._backoff = min(2 * self._backoff, MAX_BACKOFF)
        if is_congested:
            return delay  # the send window has reduced the load, and Retry-After would leave the node idle
        retry_after = self._response_headers().get("Retry-After", "")
        return max(delay, int(retry_after) if retry_after.isdecimal() else 0)

    def _response_headers(self) -> Mapping[str, str]:
        return self._exchange.headers if self._exchange else {}

    def _raise_if_closed(self, outcome: str) -> None:
        if self.is_closed:
            raise HengeError({"code": "closed", "detail": "the client was closed", "outcome": outcome})

    async def _sleep_until(self, time: float) -> None:
        await wait_for(self._closed, until=time)


def attempt_kind(last: HengeError | None) -> AttemptKind:
    """Classify the attempt that follows an error. It is a retry if the failed attempt may have caused work."""
    if not last:
        return "first"
    return "retry" if last.outcome == "unknown" or last.code == "timeout" else "resend"


def queue_error(last: HengeError | None) -> HengeError:
    """Return the error of an attempt that has not left the queue in time, given that of the attempt before it."""
    if last and last.code != "attempt_expired":
        detail = f"{last.detail}; no retry could be sent in time"
        return HengeError({"code": last.code, "detail": detail, "retryable": True})
    detail = "timed out in the client, behind calls that the nodes have not completed; send fewer, or raise the timeout"
    return HengeError({"code": "overload", "detail": detail, "retryable": True})
