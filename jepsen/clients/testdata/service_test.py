"""Buckets, locks and feeds of the Python client. The argument is the URL of a node."""

import asyncio
import contextvars
import os
import socket
import sys
import time
import unittest
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from datetime import timedelta
from typing import Any
from unittest.mock import patch

from henge import Bucket, Client, HengeError
from henge._http import Response

URL = sys.argv.pop()
HANG_TIMEOUT = 60


class ServiceTest(unittest.TestCase):
    def setUp(self) -> None:
        self.threads = self.enterContext(ThreadPoolExecutor())
        self.client = self.enterContext(Client(URL))
        self.locks = Bucket(self.client, "locks").create(policy="siblings")
        self.sessions = Bucket(self.client, "sessions")

    def test_settings(self) -> None:
        bucket = Bucket(self.client, "settings").create(ttl=timedelta(hours=1), r=1, require_context=True)
        bucket.create(ttl="1h", r="1")
        self.assertRaisesRegex(HengeError, "bucket_exists", bucket.create, require_context=False)
        self.assertRaisesRegex(HengeError, "polciy", bucket.create, polciy="lww")

    def test_exception_releases_lock(self) -> None:
        with self.assertRaises(KeyError), self.locks.lock(self.id(), ttl="1h") as first:
            raise KeyError
        with self.locks.lock(self.id(), wait=0) as second:
            self.assertEqual((first.held, second.held), (False, True))

    def test_renewal_reports_lost_lease(self) -> None:
        with self.assertRaisesRegex(HengeError, "code lost"), self.locks.lock(self.id(), ttl=3) as lease:
            self.locks.delete(self.id())
            self.assertTrue(lease.wait_lost(HANG_TIMEOUT))

    def test_suspend_ends_lease(self) -> None:
        with self.assertRaisesRegex(HengeError, "code lost"), self.locks.lock(self.id(), ttl=60) as lease:
            with patch("henge._lock.time", lambda: time.time() + 60):
                self.assertFalse(lease.held)
            self.assertFalse(lease.held)

    def test_close_ends_wait_for_lock(self) -> None:
        with self.locks.lock(self.id(), ttl="1h"):
            waiter = self.threads.submit(self.locks.lock(self.id()).__enter__)
            self.client.close()
            self.assertRaisesRegex(HengeError, "code closed", waiter.result, HANG_TIMEOUT)

    def test_abandoned_acquisition_leaves_lock_free(self) -> None:
        request = Response.read_header

        def interrupt() -> None:
            raise KeyboardInterrupt

        def abandon(give_up: Callable[[], None]) -> None:
            """Give up once, after a node has granted the lock and before the client has seen that."""
            pending = [give_up]

            async def request_and_give_up(*args: Any) -> None:
                await request(*args)
                if pending:
                    pending.pop()()

            with patch.object(Response, "read_header", request_and_give_up), self.locks.lock(self.id(), ttl="1h"):
                self.fail("the block has run")

        for give_up, error in [(interrupt, KeyboardInterrupt), (self.client.close, HengeError)]:
            self.assertRaises(error, abandon, give_up)
            with self.locks.lock(self.id(), wait=0) as lease:
                self.assertTrue(lease.held)

    def test_forked_child_leaves_lock_held(self) -> None:
        with ExitStack() as block:
            block.enter_context(self.locks.lock(self.id(), ttl="1h"))
            if (pid := os.fork()) == 0:
                try:
                    block.close()
                finally:
                    os._exit(0)
            os.waitpid(pid, 0)
            self.assertRaisesRegex(HengeError, "code held", self.locks.lock(self.id(), wait=0).__enter__)

    def test_thread_cannot_wait_for_its_own_lock(self) -> None:
        def nest() -> None:
            with self.locks.lock(self.id()), Bucket(self.client, "locks").lock(self.id()):
                pass

        async def handle() -> None:
            with self.locks.lock(self.id()):
                await asyncio.sleep(0)

        async def handle_two() -> None:
            await asyncio.gather(handle(), handle())

        self.assertRaisesRegex(HengeError, "deadlock.*not reentrant", self.threads.submit(nest).result, HANG_TIMEOUT)
        loop = self.threads.submit(asyncio.run, handle_two())
        self.assertRaisesRegex(HengeError, "deadlock.*henge.aio", loop.result, HANG_TIMEOUT)

    def test_pooled_thread_waits_for_block_that_it_has_entered(self) -> None:
        thread = self.enterContext(ThreadPoolExecutor(1))
        first, second = self.locks.lock(self.id()), self.locks.lock(self.id())
        thread.submit(contextvars.Context().run, first.__enter__).result(HANG_TIMEOUT)
        waiter = thread.submit(contextvars.Context().run, second.__enter__)
        self.assertRaises(TimeoutError, waiter.result, 0.3)

        first.__exit__(None, None, None)
        self.assertTrue(waiter.result(HANG_TIMEOUT).held)
        second.__exit__(None, None, None)

    def test_lock_does_not_wait_after_a_mistake(self) -> None:
        self.assertRaises(ValueError, self.locks.lock, "name", wait="30")
        self.assertRaisesRegex(HengeError, "1s to 1h", self.locks.lock("name", ttl=0.1).__enter__)

        server = self.enterContext(socket.socket())
        server.bind(("127.0.0.1", 0))
        nowhere = Bucket(f"http://127.0.0.1:{server.getsockname()[1]}", "locks", timeout=0.2)
        self.assertRaises(HengeError, nowhere.lock("name").__enter__)

    def test_feed_has_renewals_and_ends_at_close(self) -> None:
        value = "long enough for a slot " * 10
        self.sessions.put(self.id(), value, ttl="1h")
        expiry = self.sessions.read(self.id()).siblings[0].expires_at
        unstarted = self.sessions.changes()
        feed = self.sessions.changes("start", prefix=self.id())
        next(change for change in feed if change.event == "current")

        self.sessions.renew(self.id(), "2h")
        entries = (change.entry for change in feed if change.entry)
        renewals = (entry for entry in entries if entry.siblings[0].expires_at != expiry)
        self.assertEqual(self.threads.submit(next, renewals).result(HANG_TIMEOUT).value, value)

        follower = self.threads.submit(lambda: list(feed))
        self.client.close()
        follower.result(HANG_TIMEOUT)
        self.assertEqual(list(unstarted), [])

    def test_invalid_retry_options(self) -> None:
        self.assertRaises(ValueError, self.sessions.put, self.id(), 1, idempotency_key="")
        self.assertRaises(TypeError, self.sessions.put, self.id(), 1, retry_age=1)
        self.assertRaises(TypeError, self.sessions.batch, [{"put": self.id(), "value": 1, "idempotency_key": "a"}])


unittest.main()
