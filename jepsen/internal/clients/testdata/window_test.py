"""Replays the traces of the send window in simulated time. The argument is their file."""

import json
import math
import sys
import unittest
from collections import deque
from pathlib import Path
from typing import Any
from unittest import mock

from henge import Client
from henge._send_queue import LIMITS, UPLOAD_LIMITS, SendQueue, Waiter

TRACES = json.loads(Path(sys.argv.pop()).read_text())["traces"]


class WindowTest(unittest.TestCase):
    def setUp(self) -> None:
        self.now = 0.0
        self.enterContext(mock.patch("henge._send_queue.monotonic", lambda: self.now))

    def add_callers(self, queue: SendQueue, calls: deque[Waiter], step: dict[str, Any]) -> None:
        """Queue calls as SendQueue.acquire does, but without a thread for each."""
        while len(calls) < step["callers"]:
            calls.append(Waiter(0, step["slots"], "first", math.inf, lambda _: True))
            queue._waiters["first"][calls[-1]] = None
            queue._dispatch()

    def run_round(self, queue: SendQueue, calls: deque[Waiter], step: dict[str, Any]) -> None:
        self.add_callers(queue, calls, step)
        permits = [call.permit for call in calls if call.permit]
        self.now += step["latency_ms"] / 1000

        for permit in permits:
            if step.get("overload"):
                queue.record_congestion(permit)
            else:
                queue.record_completion(permit, is_retry=False)
            queue.release(permit)
            calls.popleft()
            self.add_callers(queue, calls, step)

    def test_traces(self) -> None:
        self.assertTrue(TRACES)
        for trace in TRACES:
            client = Client("http://127.0.0.1:7420")  # which is never contacted
            queue = SendQueue(client, UPLOAD_LIMITS if trace.get("upload") else LIMITS)
            [window] = queue._windows.values()
            calls: deque[Waiter] = deque()

            for index, step in enumerate(trace["steps"]):
                for _ in range(step["rounds"]):
                    self.run_round(queue, calls, step)
                with self.subTest(trace["name"], step=index):
                    self.assertAlmostEqual(window.limit, step["limit"], delta=0.01)
                    self.assertEqual(window.in_flight, step["in_flight"])


unittest.main()
