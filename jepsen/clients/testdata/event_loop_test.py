"""henge.aio beside other tasks, deadlines and backlogs. The argument is the URL of a node."""

import asyncio
import socket
import sys
import threading
import time
import unittest
from typing import Any
from unittest.mock import patch

from henge import HengeError
from henge.aio import Bucket, Client

URL = sys.argv.pop()
HANG_TIMEOUT = 120
RESPONSE = b"HTTP/1.1 200 OK\r\nHenge-Cluster: fake\r\nContent-Type: application/json\r\n\r\n"


class EventLoopTest(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        self.loop = asyncio.get_running_loop()
        self.loop.set_debug(False)  # which records a stack trace for every callback
        self.client = await self.enterAsyncContext(Client(URL, timeout=25))
        self.rows = await Bucket(self.client, "aio-rows").create(changes=True)

    def listen(self, scheme: str = "http", timeout: float = 3600) -> Client:
        """Return the client of a node whose connections the test accepts, and that is never taken for dead."""
        for limit in ("RESPONSE_TIMEOUT", "STREAM_TIMEOUT", "MAX_CONNECT_TIMEOUT"):
            self.enterContext(patch(f"henge._call.{limit}", 3600))
        self.server = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        self.server.setblocking(False)
        return Client(f"{scheme}://127.0.0.1:{self.server.getsockname()[1]}", timeout=timeout)

    async def accept(self) -> tuple[socket.socket, bytes]:
        async with asyncio.timeout(HANG_TIMEOUT):
            connection = self.enterContext((await self.loop.sock_accept(self.server))[0])
            return connection, await self.loop.sock_recv(connection, 1 << 16)

    async def test_values_are_encoded_before_other_tasks_run(self) -> None:
        def edited_soon() -> list[str]:
            value = ["original"]
            self.loop.call_soon(value.clear)
            return value

        await self.rows.put("put", edited_soon())
        await self.rows.batch([{"put": "batch", "value": edited_soon()}])
        await self.rows.update("update", lambda _: edited_soon())
        for key in ("put", "batch", "update"):
            self.assertEqual(await self.rows.get(key), ["original"])

    async def test_items_do_not_each_wait_for_the_event_loop(self) -> None:
        items = 500
        bucket = Bucket(self.listen(), "rows")
        for stream in (bucket.scan(), bucket.changes()):
            first = asyncio.ensure_future(anext(stream))
            connection, _ = await self.accept()
            await self.loop.sock_sendall(connection, RESPONSE + b'{"event":"change","key":"k","cursor":"c"}\n' * items)
            await first

            passes = 0
            for _ in range(items - 1):
                has_passed = asyncio.Event()
                self.loop.call_soon(has_passed.set)
                await anext(stream)
                passes += has_passed.is_set()
            self.assertLess(passes, items / 10)

    async def test_streams_survive_timed_out_waits(self) -> None:
        bucket = Bucket(self.listen(), "rows")
        for stream in (bucket.scan(), bucket.changes()):
            waiter = asyncio.ensure_future(anext(stream))
            connection, _ = await self.accept()
            waiter.cancel()
            await asyncio.wait([waiter])

            for part in (RESPONSE, b'{"event":"change",', b'"key":"k","cursor":"c"}\n'):
                with self.assertRaises(TimeoutError):
                    await asyncio.wait_for(anext(stream), 0.01)
                connection.sendall(part)
            item: Any = await anext(stream)
            self.assertEqual(item.cursor, "c")

    async def test_feed_disconnects_when_closed_or_dropped(self) -> None:
        client = self.listen()
        for end in ("aclose", "client", "drop"):
            feed = Bucket(client, "rows").changes()
            first = asyncio.ensure_future(anext(feed))
            connection, _ = await self.accept()
            connection.sendall(RESPONSE + b'{"event":"current","cursor":"c"}\n' * 2)
            await first

            if end == "drop":
                del feed
            else:
                await (feed.aclose() if end == "aclose" else client.close())
            self.assertEqual(await asyncio.wait_for(self.loop.sock_recv(connection, 1), HANG_TIMEOUT), b"")

    async def test_listing_does_not_look_complete_after_close(self) -> None:
        await self.rows.batch({"put": f"closed/{i}", "value": i} for i in range(2))
        keys = self.rows.keys(prefix="closed/")
        await anext(keys)
        await self.client.close()
        with self.assertRaisesRegex(HengeError, "code closed"):
            await anext(keys)

    async def test_cancellation_ends_handshake_and_lookup(self) -> None:
        answer = threading.Event()
        self.addCleanup(answer.set)
        resolve = socket.getaddrinfo
        lookups = []

        def hang(host: str, *args: Any, **options: Any) -> Any:
            if host == "127.0.0.1":
                return resolve(host, *args, **options)
            lookups.append(host)
            answer.wait()
            return []

        self.enterContext(patch("socket.getaddrinfo", hang))
        for bucket in (Bucket(self.listen("https"), "rows"), Bucket("http://nodes.test", "rows")):
            for call in (bucket.update("key", str), anext(bucket.scan())):
                with self.assertRaises(TimeoutError):
                    await asyncio.wait_for(call, 0.05)
        self.assertLessEqual(len(lookups), 1)

    async def test_stop_iteration_in_merge_function(self) -> None:
        context = (await self.rows.read(self.id())).context
        for value in (1, 2):
            await self.rows.put(self.id(), value, context)
        rows = Bucket(self.client, "aio-rows", lambda _: next(iter([])))
        for call in (rows.get(self.id()), rows.update(self.id(), str)):
            with self.assertRaisesRegex(RuntimeError, "StopIteration"):
                await call

    async def test_burst_needs_no_threads(self) -> None:
        with patch.object(threading.Thread, "start", side_effect=RuntimeError("can't start new thread")):
            results = await asyncio.gather(*(self.rows.update(f"burst/{i}", lambda _: 1) for i in range(1500)))
        self.assertEqual(sum(results), 1500)

    async def test_backlog_does_not_delay_another_bucket(self) -> None:
        client = self.listen()
        backlog = asyncio.gather(*(Bucket(client, "busy").get(str(i)) for i in range(500)), return_exceptions=True)
        quiet = asyncio.create_task(Bucket(client, "quiet").get("key"))
        request = b""
        while b"quiet" not in request:
            connection, request = await self.accept()
        connection.sendall(RESPONSE + b"1")
        connection.close()

        self.assertEqual(await quiet, 1)
        await client.close()
        await backlog

    async def test_backlog_times_out_only_without_progress(self) -> None:
        """Each response takes 0.3 timeouts of simulated time, and one call is in flight at a time."""
        skipped = 0.0
        for module in ("_call", "_send_queue", "_connection", "_steps"):
            self.enterContext(patch(f"henge.{module}.monotonic", lambda: time.monotonic() + skipped))
        self.enterContext(patch("henge._call.LIMITS", (1, 1)))
        bucket = Bucket(self.listen(timeout=1000), "busy")
        backlog = asyncio.gather(*(bucket.get(str(i)) for i in range(8)))
        for _ in range(8):
            connection, _request = await self.accept()
            skipped += 300
            connection.sendall(RESPONSE + b"1")
            connection.close()
        self.assertEqual(await backlog, [1] * 8)

    async def test_locks_share_a_thread_that_outlasts_a_blocked_loop(self) -> None:
        async with self.rows.lock("lock/a", ttl=6) as lease:
            threads = set(threading.enumerate())
            async with self.rows.lock("lock/b"):
                self.assertLessEqual(set(threading.enumerate()), threads)

            started = lease._sync._started
            while lease.held and lease._sync._started == started:
                time.sleep(0.01)

    async def test_other_event_loops(self) -> None:
        """Loops can share a client and its connections. The default loop of Windows cannot watch a socket."""
        await asyncio.to_thread(asyncio.run, self.rows.put(self.id(), 1))
        with patch.object(self.loop, "add_reader", side_effect=NotImplementedError):
            self.assertEqual(await self.rows.get(self.id()), 1)


unittest.main()
