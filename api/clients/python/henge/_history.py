"""What a retry must know about the earlier attempts of its write. Times are in seconds."""

import hashlib
import math
import threading
from collections import OrderedDict
from time import monotonic

from ._types import Receipt

# About 10 MB. A caller that retries after more writes than this must state the age of the retry.
MAX_HISTORIES = 10_000


class WriteHistory:
    """The attempts of one write, which may span several calls."""

    def __init__(self) -> None:
        self.start = math.inf  # when the first attempt was sent, on the monotonic clock
        self.cluster_start = math.inf  # the same in cluster time
        self.live_until = 0.0  # from when no attempt can be applied
        self.calls = 0  # those that are running or may have stored the write
        # A key remembers only its last eight writes, so a node could apply the repeat of an acknowledged one again.
        self.receipts: dict[object, Receipt] = {}  # by the options that an acknowledgement depends on

    def record_attempt(self, cluster_time: float | None) -> float:
        """Return the time since the first attempt. The monotonic clock alone would omit a suspend of the machine."""
        now = monotonic()
        self.start = min(self.start, now)
        age = now - self.start
        if cluster_time is None:
            return age

        if self.cluster_start == math.inf:
            self.cluster_start = cluster_time - age
        return max(age, cluster_time - self.cluster_start)


class WriteHistories:
    """The histories of the latest writes whose idempotency key was chosen by the caller."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._histories: OrderedDict[tuple[str, str, bytes], WriteHistory] = OrderedDict()

    def join(self, name: str, idempotency_key: str | None, body: bytes) -> WriteHistory:
        """Return the history of a write, and count another call in it. As on a node, another body is another write."""
        if not idempotency_key:
            return WriteHistory()

        identity = (name, idempotency_key, hashlib.sha256(body).digest())
        with self._lock:
            history = self._histories.pop(identity, None)
            if history is None or history.calls == 0:
                history = WriteHistory()
            history.calls += 1

            self._histories[identity] = history
            if len(self._histories) > MAX_HISTORIES:
                self._histories.popitem(last=False)
            return history

    def leave(self, history: WriteHistory) -> None:
        """Record that a call has ended without storing the write."""
        with self._lock:
            history.calls -= 1
