"""Concurrent updates through one Python client. The argument is the URL of a node."""

import sys
import threading
import time
import unittest
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest.mock import patch

from henge import UNCHANGED, Bucket, Client, HengeError
from henge._requests import Requests

URL = sys.argv.pop()
CALLERS = 500
HANG_TIMEOUT = 120


def increment(count: int | None) -> int:
    return (count or 0) + 1


class UpdateTest(unittest.TestCase):
    def setUp(self) -> None:
        self.threads = self.enterContext(ThreadPoolExecutor(CALLERS))
        self.client = self.enterContext(Client(URL, timeout=25))
        self.stock = Bucket(self.client, "stock").create(linearizable=True)

    def update_at_once(self, change: Callable[[Any], Any]) -> int:
        """Run all callers together, and return how often the function was called."""
        calls = []
        start = threading.Barrier(CALLERS)

        def count_and_change(value: Any) -> Any:
            calls.append(value)
            return change(value)

        def update(_: int) -> None:
            start.wait()
            self.stock.update(self.id(), count_and_change)

        list(self.threads.map(update, range(CALLERS), timeout=HANG_TIMEOUT))
        self.assertEqual(self.client._updates._queues, {})
        return len(calls)

    def test_callers_do_not_race(self) -> None:
        self.assertLess(self.update_at_once(increment), 2 * CALLERS)
        self.assertEqual(self.stock.get(self.id()), CALLERS)

    def test_threads_share_writes(self) -> None:
        write = Requests.write

        async def slow_write(*args: Any, **options: Any) -> Any:
            time.sleep(0.05)
            return await write(*args, **options)

        with patch.object(Requests, "write", autospec=True, side_effect=slow_write) as writes:
            self.update_at_once(increment)
        self.assertEqual(self.stock.get(self.id()), CALLERS)
        self.assertLess(writes.call_count, CALLERS / 2)

    def test_callers_that_write_nothing_run_concurrently(self) -> None:
        read = Requests.read
        readers: list[None] = []
        concurrency = []

        def slow_read(*args: Any) -> Any:
            readers.append(None)
            time.sleep(0.05)
            concurrency.append(len(readers))
            readers.pop()
            return read(*args)

        with patch.object(Requests, "read", slow_read):
            self.assertEqual(self.update_at_once(lambda _: UNCHANGED), CALLERS)
        self.assertGreater(max(concurrency), 4)

    def test_nested_update_of_same_key(self) -> None:
        def increment_twice(count: int | None) -> int:
            if count is None:
                self.stock.update(self.id(), increment)
            return increment(count)

        self.assertEqual(self.threads.submit(self.stock.update, self.id(), increment_twice).result(HANG_TIMEOUT), 2)

    def test_nested_updates_in_opposite_orders(self) -> None:
        keys = [f"{self.id()}/a", f"{self.id()}/b"]
        both_running = threading.Barrier(2)
        inner_updates = []

        def update(outer: str, inner: str) -> None:
            def change(count: int | None) -> int:
                if inner not in inner_updates:
                    both_running.wait(HANG_TIMEOUT)
                self.stock.update(inner, increment)
                inner_updates.append(inner)
                return increment(count)

            self.stock.update(outer, change)

        list(self.threads.map(update, keys, reversed(keys), timeout=HANG_TIMEOUT))
        for key in keys:
            self.assertEqual(self.stock.get(key), 1 + inner_updates.count(key))

    def test_close_ends_the_wait_but_timeout_does_not(self) -> None:
        client = self.enterContext(Client(URL, timeout=0.05))
        stock = Bucket(client, "stock")
        is_reading = threading.Event()
        resume = threading.Event()
        self.addCleanup(resume.set)

        def stall(*_: Any) -> None:
            is_reading.set()
            resume.wait()
            raise LookupError

        with patch.object(Requests, "read", stall):
            self.threads.submit(stock.update, self.id(), increment)
            is_reading.wait(HANG_TIMEOUT)
        waiters = [self.threads.submit(stock.update, self.id(), increment) for _ in range(3)]
        while len(client._updates._queues["stock", self.id().encode()].waiting) < len(waiters):
            time.sleep(0.01)
        self.assertRaises(TimeoutError, waiters[0].result, 0.4)

        client.close()
        for waiter in waiters:
            self.assertRaisesRegex(HengeError, "code closed, outcome none", waiter.result, HANG_TIMEOUT)


unittest.main()
