"""Connections to the nodes, and what is known about each."""

import math
import os
import re
import ssl
import threading
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import timedelta
from time import monotonic
from typing import Self

from ._connection import ConnectionPool
from ._history import WriteHistories

# A node that stays unresponsive delays one call in each such interval.
AVOID_SECONDS = 5.0


@dataclass
class Node:
    """The state of one URL. Times are in seconds, on the monotonic clock unless noted."""

    url: str
    pool: ConnectionPool
    avoid_until: float = 0  # 0 unless the last attempt failed
    min_latency: float = math.inf
    clock: tuple[float, float] = (0, -math.inf)  # a cluster time, and when it was received

    def avoid(self) -> None:
        self.avoid_until = monotonic() + AVOID_SECONDS


class Client:
    """Connection pools for the nodes of one cluster, which buckets and threads can share.

    `timeout` limits a request with all its retries, in seconds. `ca` is a file with the output of `henge ca`.
    """

    def __init__(
        self,
        urls: str | Sequence[str],
        *,
        token: str | None = None,
        timeout: float | timedelta = 10,
        ca: str | os.PathLike[str] | None = None,
    ) -> None:
        urls = [urls] if isinstance(urls, str) else urls
        if not urls or not all(re.fullmatch(r"https?://[^\s,@?#]+", url) for url in urls):
            raise ValueError("invalid node URLs: want a URL such as http://127.0.0.1:7420, or a list of them")
        if token and not re.fullmatch(r"[!-~]+", token.strip()):
            raise ValueError("invalid token: it contains spaces, control characters or non-ASCII characters")
        if isinstance(timeout, timedelta):
            timeout = timeout.total_seconds()
        if not timeout > 0:
            raise ValueError(f"invalid timeout {timeout}: want a positive number of seconds")

        tls = ssl.create_default_context(cafile=ca) if ca else None
        self._timeout = timeout
        self._nodes = [Node(url.rstrip("/"), ConnectionPool(url.rstrip("/"), tls)) for url in urls]
        self._headers = {"Authorization": f"Bearer {token.strip()}"} if token else {}
        self._lock = threading.RLock()  # guards the nodes and _closed; a signal handler may call close
        self._pid = os.getpid()
        self._closed = threading.Event()  # ends the calls that have begun since the last close
        self._histories = WriteHistories()

    def close(self) -> None:
        """End all feeds, fail the calls in flight with the code "closed", and release the connections.

        A later call opens new connections.
        """
        with self._lock:
            self._closed.set()
            self._closed = threading.Event()
            self._clear_pools()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def _clear_pools(self) -> None:
        for node in self._nodes:
            node.pool.clear()

    def _pick_node(self) -> Node:
        """Return the next healthy node in round-robin order, or else the one that failed longest ago."""
        with self._lock:
            # On an inherited connection, a forked worker could read its parent's responses.
            if self._pid != os.getpid():
                self._pid = os.getpid()
                self._clear_pools()

            now = monotonic()
            node = min(self._nodes, key=lambda node: max(node.avoid_until, now))
            self._nodes = [other for other in self._nodes if other is not node] + [node]
            if node.avoid_until:
                node.avoid()  # until this probe succeeds
            return node
