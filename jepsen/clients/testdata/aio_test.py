"""What is specific to henge.aio. The argument is the URL of a node."""

import asyncio
import random
import socket
import sys
import threading
import unittest
from contextlib import aclosing
from typing import Any
from unittest.mock import patch

from henge import HengeError
from henge._http import Response
from henge.aio import Bucket, Client

URL = sys.argv.pop()
HANG_TIMEOUT = 240


class AioTest(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)  # which records a stack trace for every callback
        self.client = await self.enterAsyncContext(Client(URL, timeout=25))
        self.locks = await Bucket(self.client, "aio-locks").create(policy="siblings")
        self.stock = await Bucket(self.client, "aio-stock").create(linearizable=True, changes=True)

    async def assert_lock_is_free(self) -> None:
        async with self.locks.lock(self.id(), wait=0) as lease:
            self.assertTrue(lease.held)

    async def test_contenders_never_overlap_or_hang(self) -> None:
        """The TTL exceeds the test's timeout, so a single claim that a cancellation leaves behind is a hang."""
        chance = random.Random(1)
        holders: list[int] = []
        tokens: list[int] = []

        async def contend(number: int) -> None:
            async with self.locks.lock(self.id(), ttl="1h") as lease:
                self.assertEqual(holders, [])
                holders.append(number)
                tokens.append(lease.token)
                try:
                    # Every fourth holder cancels a task, which is waiting, acquiring, holding, releasing or done.
                    if len(tokens) % 4 == 0:
                        chance.choice([tasks[number], *chance.sample(tasks, 3)]).cancel()
                    await asyncio.sleep(0.001)
                finally:
                    holders.remove(number)

        tasks = [asyncio.create_task(contend(number)) for number in range(200)]
        for task in chance.sample(tasks, 40):
            asyncio.get_running_loop().call_later(chance.random(), task.cancel)
        _, pending = await asyncio.wait(tasks, timeout=HANG_TIMEOUT)

        self.assertEqual(len(pending), 0)
        completed = [task.result() for task in tasks if not task.cancelled()]
        self.assertTrue(100 <= len(completed) < 200, len(completed))
        self.assertEqual(tokens, sorted(set(tokens)))
        await self.assert_lock_is_free()

    async def test_cancellation_during_grant_leaves_lock_free(self) -> None:
        request = Response.read_header
        loop = asyncio.get_running_loop()
        is_cancelled = threading.Event()

        async def request_and_cancel(*args: Any) -> None:
            await request(*args)
            if not is_cancelled.is_set():
                loop.call_soon_threadsafe(task.cancel)
                loop.call_soon_threadsafe(is_cancelled.set)
                is_cancelled.wait()

        async def hold() -> None:
            async with self.locks.lock(self.id(), ttl="1h"):
                self.fail("the block has run")

        with patch.object(Response, "read_header", request_and_cancel):
            task = asyncio.create_task(hold())
            await asyncio.wait([task], timeout=HANG_TIMEOUT)
        self.assertTrue(task.cancelled())
        await self.assert_lock_is_free()

    async def test_task_cannot_wait_for_its_own_lock(self) -> None:
        with self.assertRaisesRegex(HengeError, "deadlock"):
            async with asyncio.timeout(HANG_TIMEOUT), self.locks.lock(self.id()), self.locks.lock(self.id()):
                pass
        await self.assert_lock_is_free()

    async def test_lost_lease(self) -> None:
        with self.assertRaisesRegex(HengeError, "code lost"):
            async with self.locks.lock(self.id(), ttl=3) as lease:
                await self.locks.delete(self.id())
                self.assertTrue(await lease.wait_lost(HANG_TIMEOUT))

    async def test_function_of_update_runs_in_calling_task(self) -> None:
        caller = asyncio.current_task()

        async def add_other(count: int | None) -> int:
            self.assertIs(asyncio.current_task(), caller)
            return (count or 0) + int(await self.stock.get("other"))

        await self.stock.put("other", 7)
        self.assertEqual(await self.stock.update(self.id(), add_other), 7)
        with self.assertRaises(ZeroDivisionError):
            await self.stock.update(self.id(), lambda count: count / 0)
        self.assertEqual(await self.stock.update(self.id(), lambda count: count + 1), 8)

    async def test_cancellation_closes_connection_to_silent_node(self) -> None:
        """The loop keeps running during the call, because it is also the node."""
        loop = asyncio.get_running_loop()
        server = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        server.setblocking(False)
        bucket = Bucket(Client(f"http://127.0.0.1:{server.getsockname()[1]}", timeout=3600), "silent")

        with patch("henge._call.RESPONSE_TIMEOUT", 3600):
            get = asyncio.create_task(bucket.get("key"))
            connection = self.enterContext((await loop.sock_accept(server))[0])
            await loop.sock_recv(connection, 1 << 16)
        get.cancel()
        self.assertEqual(await asyncio.wait_for(loop.sock_recv(connection, 1), HANG_TIMEOUT), b"")

    async def test_feed_ends_at_cancellation_or_close(self) -> None:
        async def follow(is_current: asyncio.Event) -> None:
            async with aclosing(self.stock.changes("start", prefix=self.id())) as feed:
                async for _ in feed:
                    is_current.set()

        events = [asyncio.Event(), asyncio.Event()]
        cancelled, closed = (asyncio.create_task(follow(event)) for event in events)
        unstarted = self.stock.changes()
        await asyncio.wait_for(asyncio.gather(*(event.wait() for event in events)), HANG_TIMEOUT)

        cancelled.cancel()
        await asyncio.wait([cancelled], timeout=HANG_TIMEOUT)
        self.assertEqual((cancelled.cancelled(), closed.done()), (True, False))

        await self.client.close()
        await asyncio.wait_for(closed, HANG_TIMEOUT)
        self.assertEqual([change async for change in unstarted], [])


unittest.main()
