"""Failover and retries, as specified in docs/http.md. Times are in seconds."""

import json
import math
import random
import ssl
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from http.client import HTTPException
from time import monotonic

from urllib3 import BaseHTTPResponse, exceptions

from ._client import Client
from ._errors import HengeError
from ._wire import Record

# A healthy node may wait 750 ms for a silent coordinator before it fails over.
RESPONSE_TIMEOUT = 0.9
# Listings and feeds send a heartbeat every two seconds.
STREAM_TIMEOUT = 3.0
# The window is the time until an attempt's deadline. It is short because a crash delays writes in flight that long.
WRITE_WINDOW = 0.15
BATCH_WINDOW = 0.5
MAX_WINDOW = 60.0
# Windows and response timeouts allow for an upload at this rate.
BYTES_PER_SECOND = 4 << 20
# Clocks drift apart, so a sample of the cluster time loses precision with age.
MAX_CLOCK_AGE = 600.0
MAX_CLOCK_DRIFT = 0.001
CLOCK_PRECISION = 0.002
INITIAL_BACKOFF = 0.02
MAX_BACKOFF = 1.0
# Allows for 64 MiB of siblings in base64, plus their metadata.
MAX_RECORD_BYTES = 96 << 20
CHUNK_BYTES = 64 << 10
# After these errors another node may succeed, but waiting is unlikely to help.
ONCE_PER_NODE = ("no_replica", "bad_certificate")
NETWORK_ERRORS = (OSError, HTTPException, exceptions.HTTPError)


class Call:
    """The retry state of one request, which is a write if it has a window.

    Attempts are sequential: the caller runs `attempt`, and passes any HengeError to `prepare_retry`.

    `idempotency_key` links the call to earlier ones with the same name and key, and `retry_age` to one that this client
    does not know. `wait` is how long the node may hold the request on purpose.
    """

    def __init__(
        self,
        client: Client,
        name: str,
        *,
        window: float = 0,
        is_stream: bool = False,
        idempotency_key: str | None = None,
        retry_age: float | None = None,
        timeout: float | None = None,
        wait: float = 0,
    ) -> None:
        self._timeout = (client._timeout if timeout is None else timeout) + wait
        self._wait = wait
        self._closed = client._closed
        self._client = client
        self._name = name
        self._window = window
        self._is_stream = is_stream
        self._node = client._pick_node()
        self._attempt_expiry = 0.0  # when the last attempt can no longer be applied; 0 if it had no deadline
        self._retry_after = 0
        self.reset_retries()

        self._history = client._histories.join(name, idempotency_key)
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

    def disable_timeout(self) -> None:
        """Keep retrying for as long as the errors are retryable."""
        self._timeout = self._end = math.inf

    def send(
        self, method: str, path: str, headers: Mapping[str, str], body: bytes = b""
    ) -> tuple[BaseHTTPResponse, bytes]:
        """Send a request until it succeeds, and return the response with its body."""
        self._sleep_until(self._history.live_until)  # an interrupted call may have left an attempt in flight
        while True:
            try:
                with self.attempt(method, path, headers, body) as response:
                    return response, self._read_body(response)
            except HengeError as error:
                self.prepare_retry(error)

    @contextmanager
    def attempt(
        self, method: str, path: str, headers: Mapping[str, str], body: bytes = b""
    ) -> Iterator[BaseHTTPResponse]:
        """Send a request to one node, and provide its response if it is successful."""
        if self.is_closed:
            raise self._closed_error("none")
        self._retry_after = 0
        pool = self._node.pool
        try:
            connection = pool.get(max(min(self._response_timeout, self._end - monotonic()), CLOCK_PRECISION))
        except NETWORK_ERRORS as error:
            raise self._translate(error, "none") from error

        sent_at = monotonic()
        upload_time = len(body) / BYTES_PER_SECOND
        headers = {"Host": pool.url.netloc or "", **self._client._headers, **headers}
        headers |= self._write_headers(upload_time)

        def check_wait(since: float) -> None:
            is_silent = monotonic() - since > self._response_timeout + upload_time + self._wait
            if self.is_closed or is_silent or (not self._is_stream and monotonic() > self._end):
                raise TimeoutError

        response = None
        try:
            response = connection.request(method, (pool.url.path or "") + path, headers, body, check_wait)
            self._record_response(response, sent_at)
            self._check_status(response)
            self._node.avoid_until = 0
            yield response
        except HengeError:
            raise
        except NETWORK_ERRORS as error:
            response = None
            pool.avoid(connection.address)
            raise self._translate(error, "unknown") from error
        finally:
            if response is not None and response.closed and not self.is_closed:
                pool.put(connection)
            else:
                connection.close()

    def records(self, response: BaseHTTPResponse) -> Iterator[Record]:
        """Yield the complete lines of an NDJSON response. A heartbeat is an empty record."""
        line = bytearray()
        for chunk in self._read_chunks(response):
            *endings, rest = chunk.split(b"\n")
            for ending in endings:
                yield self.parse(bytes(line) + ending or b"{}")
                line.clear()
            line += rest
            self._check_size(line)

    def parse(self, text: bytes) -> Record:
        """Parse a JSON object from a response."""
        try:
            return {**json.loads(text)}
        except (ValueError, TypeError) as error:
            raise self.node_error("bad_response", "the response is not a JSON object") from error

    def prepare_retry(self, error: HengeError) -> None:
        """Wait until the next attempt may start and select its node, or raise the call's error."""
        try:
            self._prepare_retry(error)
        except HengeError as final_error:
            if final_error.outcome == "none":
                self._client._histories.leave(self._history)
            raise

    def _prepare_retry(self, error: HengeError) -> None:
        self._end = min(self._end, monotonic() + self._timeout)
        final_error = self.final_error(error)
        self._may_be_stored = final_error.outcome == "unknown"
        is_exhausted = error.code in ONCE_PER_NODE and self._failures + 1 >= len(self._client._nodes)
        if not error.retryable or is_exhausted:
            raise final_error from error.__cause__

        # An expired attempt shows that the node is healthy. Without a deadline, it only fetched the time.
        is_expired = error.code == "attempt_expired"
        if not is_expired:
            self._node.avoid()
        elif self._attempt_expiry:
            self._window = min(4 * self._window, MAX_WINDOW)

        # Back off only once every node has had an attempt.
        self._failures += 1
        delay = 0.0
        if self._failures > len(self._client._nodes):
            delay = max(random.uniform(0.5, 1) * self._backoff, self._retry_after)
            self._backoff = min(2 * self._backoff, MAX_BACKOFF)
        if monotonic() + delay >= self._end:
            raise final_error from error.__cause__
        self._closed.wait(delay)

        if not is_expired:
            self._node = self._client._pick_node()

    def final_error(self, error: HengeError) -> HengeError:
        """Return the error with the outcome of all attempts, after waiting until none of them can still be applied."""
        if error.outcome == "unknown":
            self._sleep_until(self._attempt_expiry)

        is_unknown = error.outcome == "unknown" or (self._may_be_stored and not error.problem.get("final"))
        outcome = "unknown" if self._window and is_unknown else "none"
        return HengeError({**error.problem, "outcome": outcome, "detail": f"{self._name}: {error.detail}"})

    def node_error(self, code: str, detail: str, *, outcome: str = "unknown", retryable: bool = True) -> HengeError:
        """Return the error of an attempt that received no problem document."""
        detail = f"{self._node.url}: {detail}"
        return HengeError({"code": code, "detail": detail, "outcome": outcome, "retryable": retryable})

    def _closed_error(self, outcome: str) -> HengeError:
        return HengeError({"code": "closed", "detail": "the client was closed", "outcome": outcome})

    def _sleep_until(self, time: float) -> None:
        self._closed.wait(max(time - monotonic(), 0))

    def _write_headers(self, upload_time: float) -> dict[str, str]:
        """Choose the deadline of a write's next attempt, and return the headers that are specific to that attempt."""
        if not self._window:
            return {}

        cluster_time, received_at = self._node.clock
        now = monotonic()
        age = now - received_at
        headers = {"Attempt-Deadline": "0"}  # makes the node respond with the time instead of writing
        self._attempt_expiry = 0
        if age < MAX_CLOCK_AGE:
            window = min(self._window + upload_time + 2 * self._node.min_latency, self._end - now)
            headers["Attempt-Deadline"] = str(int(1000 * (cluster_time + age + window)))
            self._attempt_expiry = now + window + CLOCK_PRECISION + age * MAX_CLOCK_DRIFT
            self._history.live_until = self._attempt_expiry

        retry_age = self._history.record_attempt(cluster_time + age if age < MAX_CLOCK_AGE else None)
        if self._may_be_stored:
            headers["Retry-Age"] = str(math.ceil(1000 * retry_age))
        return headers

    def _record_response(self, response: BaseHTTPResponse, sent_at: float) -> None:
        now = monotonic()
        self._node.min_latency = min(self._node.min_latency, now - sent_at)
        if (millis := response.headers.get("Henge-Time", "")).isdecimal():
            self._node.clock = (int(millis) / 1000, now)
        if (seconds := response.headers.get("Retry-After", "")).isdecimal():
            self._retry_after = int(seconds)

        # From now on, the nodes of other clusters reject this client's requests.
        if cluster := response.headers.get("Henge-Cluster"):
            self._client._headers.setdefault("Henge-Cluster", cluster)

    def _check_status(self, response: BaseHTTPResponse) -> None:
        headers = response.headers
        if code := headers.get("Henge-Problem"):
            problem = self.parse(self._read_body(response))
            if not problem.get("retryable"):
                self._node.avoid_until = 0  # a 404 or 412 also shows that the node has recovered
            raise HengeError({**problem, "code": code, "context": headers.get("Henge-Context")})

        is_from_node = "Henge-Cluster" in headers or "Henge-Acks" in headers
        if response.status > 300 or not is_from_node:
            is_rejection = response.status in (400, 401, 403, 413, 431)  # another attempt would fare no better
            detail = f"status {response.status} from a proxy or a server other than Henge"
            outcome = "none" if is_rejection else "unknown"
            raise self.node_error("bad_response", detail, outcome=outcome, retryable=not is_rejection)

    def _translate(self, error: Exception, outcome: str) -> HengeError:
        """Convert a network error. After a timeout, the next attempt waits longer in case all nodes are slow."""
        if self.is_closed:
            return self._closed_error(outcome)
        if isinstance(error, ssl.SSLCertVerificationError):
            detail = f'{error}; check the host name, and that the ca file has the output of "henge ca"'
            return self.node_error("bad_certificate", detail, outcome="none")
        if isinstance(error, exceptions.NewConnectionError):
            return self.node_error("unreachable", str(error), outcome="none")

        if isinstance(error, TimeoutError | exceptions.TimeoutError):
            self._response_timeout = min(2 * self._response_timeout, MAX_WINDOW)
            return self.node_error("timeout", "no response in time", outcome=outcome)
        return self.node_error("unreachable", str(error), outcome=outcome)

    def _read_chunks(self, response: BaseHTTPResponse) -> Iterator[bytes]:
        while chunk := response.read1(CHUNK_BYTES):
            yield chunk
            if self.is_closed:
                raise self._closed_error("unknown")
            if not self._is_stream and monotonic() > self._end:
                raise self.node_error("timeout", "the response did not end in time")

    def _read_body(self, response: BaseHTTPResponse) -> bytes:
        body = bytearray()
        for chunk in self._read_chunks(response):
            body += chunk
            self._check_size(body)
        return bytes(body)

    def _check_size(self, data: bytearray) -> None:
        if len(data) > MAX_RECORD_BYTES:
            raise self.node_error("bad_response", f"the response exceeds {MAX_RECORD_BYTES} bytes", retryable=False)
