"""Replays the traces of the send window in simulated time. The argument is their file."""

import json
import math
import sys
import unittest
from collections import Counter, deque
from pathlib import Path
from typing import Any
from unittest import mock

from henge import Client
from henge._send_queue import LIMITS, UPLOAD_LIMITS, SendQueue, Waiter

FILE = json.loads(Path(sys.argv.pop()).read_text())
TRACES = FILE["traces"]
TICK = 1 / 32
LONG_WAIT = 60


class WindowTest(unittest.TestCase):
    def setUp(self) -> None:
        self.now = 0.0
        self.enterContext(mock.patch("henge._send_queue.monotonic", lambda: self.now))

    def add_callers(self, queue: SendQueue, calls: deque[Waiter], step: dict[str, Any]) -> None:
        """Queue calls as SendQueue.acquire does, but without a thread for each."""
        while len(calls) < step["callers"]:
            calls.append(Waiter(0, step["slots"], "first", math.inf, lambda _: True))
            queue._enqueue(calls[-1])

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

    def run_tick(self, queue: SendQueue, step: dict[str, Any], max_wait: float) -> Counter[str]:
        self.now += TICK
        waiters = queue._waiters["first"]
        calls = list(waiters)
        for call in calls:
            if self.now >= call.until:
                del waiters[call]

        arrivals = max(step.get("arrivals", 0), step.get("callers", 0) - len(waiters))
        for wait in [max_wait] * arrivals + [LONG_WAIT] * step.get("long_arrivals", 0):
            calls.append(Waiter(0, 1, "first", self.now + wait, lambda _: True))
            queue._enqueue(calls[-1])
        for permit in list(queue._permits)[: step["completions"]]:
            queue.release(permit)

        return Counter(self.result_of(call) for call in calls if call not in waiters)

    def result_of(self, call: Waiter) -> str:
        if call.permit:
            return "late" if call.queued_at and self.now - call.queued_at > 1 else "timely"
        return "shed" if call.is_shed else "expired"

    def test_queue_traces(self) -> None:
        self.assertTrue(FILE["queue_traces"])
        for trace in FILE["queue_traces"]:
            self.now = 1.0
            client = Client("http://127.0.0.1:7420")  # which is never contacted
            queue = SendQueue(client, LIMITS)

            for index, step in enumerate(trace["steps"]):
                results: Counter[str] = Counter()
                for _ in range(step["ticks"]):
                    results += self.run_tick(queue, step, trace["max_wait_ms"] / 1000)
                with self.subTest(trace["name"], step=index):
                    self.assertEqual(dict(results), step["results"])


unittest.main()
