"""Connections to the nodes, and what is known about each."""

import codecs
import math
import os
import re
import ssl
import threading
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path
from time import monotonic, time
from typing import NamedTuple, Self

from ._connection import ConnectionPool
from ._errors import HengeError
from ._history import WriteHistories
from ._send_queue import SendQueue
from ._signals import Signal
from ._update_queue import UpdateQueues

DEFAULT_TIMEOUT = 10.0
# A node that fails calls but passes its health checks gets one call in each such interval.
AVOID_SECONDS = 5.0
# Clocks drift apart, so a sample of the cluster time loses precision with age.
MAX_CLOCK_AGE = 600.0
# If the wall clock gains this much on the monotonic clock, the machine may have been suspended.
MIN_SUSPEND = 1.0
# Upload rates in bytes per second: the slowest that nodes accept, and the fastest that we rely on.
MIN_UPLOAD_RATE = 180 << 10
MAX_UPLOAD_RATE = 4 << 20
# A smaller upload can fit into the burst that a shaped link allows, and says little about its rate.
MIN_MEASURED_BYTES = 256 << 10
# An upload may be this many times slower than the last one.
UPLOAD_MARGIN = 3
# Beyond this number, idle queues are discarded with what they have learned.
MAX_QUEUES = 1000
# After a node of 0.14.0 has rejected Henge-Operation, its URL gets Idempotency-Key for this long, so that few values
# are uploaded twice. Nodes of both releases accept that header, so a load balancer may pick either.
OLD_HEADER_SECONDS = 60.0


class ClockReading(NamedTuple):
    """An estimate of the cluster time, and the age of the sample that it is based on."""

    time: float
    age: float


@dataclass(eq=False)
class Node:
    """The state of one URL. Times are in seconds, on the monotonic clock unless noted."""

    url: str
    pool: ConnectionPool
    avoid_until: float = 0  # 0 unless the last attempt failed
    is_healthy: bool = True  # by its last health check
    silent_at: float = -math.inf  # when a health check last timed out
    passed_at: float = -math.inf  # when a health check last found it in touch with half of the members
    check_due: float = 0
    min_latency: float = math.inf
    upload_rate: float = MIN_UPLOAD_RATE
    clock: tuple[float, float, float] = (0, -math.inf, 0)  # a cluster time, and its arrival on both local clocks
    old_header_until: float = -math.inf

    def avoid(self) -> None:
        self.avoid_until = monotonic() + AVOID_SECONDS

    def use_old_header(self) -> None:
        self.old_header_until = monotonic() + OLD_HEADER_SECONDS

    def adapt_headers(self, headers: Mapping[str, str]) -> Mapping[str, str]:
        """Return the headers of a request, with its operation ID in one that the node knows."""
        if monotonic() >= self.old_header_until:
            return headers
        return {"Idempotency-Key" if name == "Henge-Operation" else name: value for name, value in headers.items()}

    def read_clock(self) -> ClockReading | None:
        """Return the cluster time, unless its sample is too old or precedes a suspend."""
        cluster_time, received_at, wall_time = self.clock
        age = monotonic() - received_at
        if age >= MAX_CLOCK_AGE or time() - wall_time > age + MIN_SUSPEND:
            return None
        return ClockReading(cluster_time + age, age)

    def record_response(self, sent_at: float, cluster_time: float | None) -> None:
        now = monotonic()
        self.min_latency = min(self.min_latency, now - sent_at)
        if cluster_time:
            self.clock = (cluster_time, now, time())

    def record_upload(self, size: int, duration: float) -> None:
        if size >= MIN_MEASURED_BYTES and duration > 0:
            self.upload_rate = min(max(size / duration / UPLOAD_MARGIN, MIN_UPLOAD_RATE), MAX_UPLOAD_RATE)

    def reset_upload_rate(self) -> None:
        self.upload_rate = MIN_UPLOAD_RATE

    def error(self, code: str, detail: str, *, outcome: str = "unknown", retryable: bool = True) -> HengeError:
        """Return the error of an attempt that received no problem document."""
        return HengeError({"code": code, "detail": f"{self.url}: {detail}", "outcome": outcome, "retryable": retryable})


def load_ca(path: str | os.PathLike[str]) -> ssl.SSLContext:
    """Read a PEM file, which is in UTF-16 if Windows PowerShell has redirected the output of `henge ca`."""
    data = Path(path).read_bytes()
    if not data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return ssl.create_default_context(cafile=path)

    # Without any text, the context would trust the system's authorities instead of failing.
    return ssl.create_default_context(cadata=data.decode("utf-16").encode("ascii", "ignore").decode() + "\n")


class Client:
    """Connection pools for the nodes of one cluster, which buckets and threads can share.

    `timeout` limits a request with all its retries, in seconds. The default is 10, without the wait behind other calls
    as long as those complete. `ca` is a file with the output of `henge ca`.
    """

    def __init__(
        self,
        urls: str | Sequence[str],
        *,
        token: str | None = None,
        timeout: float | timedelta | None = None,
        ca: str | os.PathLike[str] | None = None,
    ) -> None:
        urls = [urls] if isinstance(urls, str) else urls
        if not urls or not all(re.fullmatch(r"https?://[^\s,@?#]+", url) for url in urls):
            raise ValueError("invalid node URLs: want a URL such as http://127.0.0.1:7420, or a list of them")
        if token:
            token = token.removeprefix("\ufeff").strip()  # as read from a file with a byte order mark
            if not re.fullmatch(r"[!-~]+", token):
                raise ValueError("invalid token: it contains spaces, control characters or non-ASCII characters")
        if isinstance(timeout, timedelta):
            timeout = timeout.total_seconds()
        if timeout is not None and not timeout > 0:
            raise ValueError(f"invalid timeout {timeout}: want a positive number of seconds")

        tls = load_ca(ca) if ca else None
        if not tls and any(url.startswith("https:") for url in urls):
            tls = ssl.create_default_context()

        self._is_async = False  # set by henge.aio
        self._timeout = DEFAULT_TIMEOUT if timeout is None else timeout
        self._has_default_timeout = timeout is None
        self._nodes = [Node(url.rstrip("/"), ConnectionPool(url.rstrip("/"), tls)) for url in urls]
        self._headers = {"Authorization": f"Bearer {token}"} if token else {}
        self._lock = threading.RLock()  # guards _nodes, _queues and _closed; a signal handler may call close
        self._pid = os.getpid()
        self._closed = Signal()  # ends the calls that have begun since the last close
        self._histories = WriteHistories()
        self._queues: dict[str, SendQueue] = {}
        self._updates = UpdateQueues()

    def close(self) -> None:
        """End all feeds, fail the calls in flight with the code "closed", and release the connections.

        A later call opens new connections.
        """
        with self._lock:
            closed, self._closed = self._closed, Signal()
            closed.set()
            for node in self._nodes:
                node.pool.clear()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def _reset_after_fork(self) -> None:
        """Drop what a forked worker has inherited: its parent's connections, and the queues and lock of its threads."""
        if self._pid != os.getpid():
            self._lock = threading.RLock()
            self._queues = {}
            self._updates = UpdateQueues()
            for node in self._nodes:
                node.pool.reset_after_fork()
            self._pid = os.getpid()

    def _send_queue(self, name: str, limits: tuple[int, int]) -> SendQueue:
        with self._lock:
            if name not in self._queues:
                if len(self._queues) >= MAX_QUEUES:
                    self._queues = {other: queue for other, queue in self._queues.items() if not queue.is_idle}
                self._queues[name] = SendQueue(self, limits)
            return self._queues[name]

    def _usable_nodes(self) -> list[Node]:
        """Return the healthy nodes in round-robin order, or else all nodes with the most promising first."""
        now = monotonic()
        healthy = [node for node in self._nodes if node.is_healthy and node.avoid_until <= now]
        return healthy or sorted(self._nodes, key=lambda node: (not node.is_healthy, node.avoid_until))

    def _pick_node(self, candidates: Sequence[Node], is_preferred: Callable[[Node], bool]) -> Node:
        """Return the first candidate that is preferred, or else the first, and move it to the end of the order."""
        with self._lock:
            node = next(filter(is_preferred, candidates), candidates[0])
            self._nodes = [other for other in self._nodes if other is not node] + [node]
            if node.avoid_until:
                node.avoid()  # until this probe succeeds
            return node
