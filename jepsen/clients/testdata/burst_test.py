"""Tests of bursts from threads and tasks, in simulated time."""

import asyncio
import json
import threading
import time
import unittest
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from unittest.mock import patch

from henge import Bucket, Client, HengeError, aio

CALLS = 10
STEP = 2
STORED = {"n": 0, "status": 204}
UNAVAILABLE = {"n": 0, "status": 503, "problem": {"code": "no_replica", "retryable": True, "outcome": "none"}}
ACKNOWLEDGED = b"HTTP/1.1 204 No Content\r\nHenge-Acks: 1\r\nConnection: close\r\n\r\n"
EXPIRED = (  # the response to a new client, which does not know the cluster time
    b"HTTP/1.1 408 Request Timeout\r\nHenge-Time: 1000\r\nHenge-Problem: attempt_expired\r\n"
    b"Content-Type: application/problem+json\r\nConnection: close\r\n\r\n"
    b'{"code": "attempt_expired", "retryable": true, "outcome": "none"}'
)


def put(bucket: Bucket, key: str) -> None:
    bucket.put(key, 1)


def batch(bucket: Bucket, key: str) -> None:
    [result] = bucket.batch([{"put": key, "value": 1}])
    if isinstance(result, HengeError):
        raise result


class BurstTest(unittest.TestCase):
    def run_burst(
        self, call: Callable[[Bucket, str], None], record: dict[str, Any], **options: Any
    ) -> tuple[int, float]:
        """Start all calls at once, against a node that completes one per step. Return the failures and the duration."""
        now = 0.0
        all_queued = threading.Event()
        for module in ("_call", "_send_queue", "_connection", "_steps"):
            self.enterContext(patch(f"henge.{module}.monotonic", lambda: now))
        self.enterContext(patch.multiple("henge._call", LIMITS=(1, 1), UPLOAD_LIMITS=(1, 1), RESPONSE_TIMEOUT=3600))

        class Node(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                nonlocal now
                self.rfile.read(int(self.headers["Content-Length"]))
                all_queued.wait()
                now += STEP
                body = json.dumps(record) + "\n"
                header = f"HTTP/1.1 200 OK\r\nHenge-Acks: 1\r\nConnection: close\r\nContent-Length: {len(body)}"
                self.wfile.write(f"{header}\r\n\r\n{body}".encode())

        server = self.enterContext(ThreadingHTTPServer(("127.0.0.1", 0), Node))
        threading.Thread(target=server.serve_forever).start()
        self.addCleanup(server.shutdown)

        with Client(f"http://127.0.0.1:{server.server_port}", **options) as client, ThreadPoolExecutor(CALLS) as pool:
            calls = [pool.submit(call, Bucket(client, "b"), str(i)) for i in range(CALLS)]
            while not any(len(queue._waiters["first"]) == CALLS - 1 for queue in list(client._queues.values())):
                self.assertFalse(any(future.done() for future in calls))
                time.sleep(0.01)
            all_queued.set()
        return sum(future.exception() is not None for future in calls), now

    def test_puts_outlast_default_timeout(self) -> None:
        self.assertEqual(self.run_burst(put, STORED), (0, CALLS * STEP))

    def test_batches_outlast_default_timeout(self) -> None:
        self.assertEqual(self.run_burst(batch, STORED), (0, CALLS * STEP))

    def test_explicit_timeout_includes_wait(self) -> None:
        self.assertEqual(self.run_burst(put, STORED, timeout=10.5), (5, 10))

    def test_failed_items_are_no_progress(self) -> None:
        self.assertEqual(self.run_burst(batch, UNAVAILABLE), (CALLS, 10))


class AsyncBurstTest(unittest.IsolatedAsyncioTestCase):
    async def test_start_outlasts_default_timeout(self) -> None:
        """Starting each task takes a step, and no response can be read until all have started."""
        now = 0.0
        for module in ("_call", "_send_queue", "_connection", "_steps"):
            self.enterContext(patch(f"henge.{module}.monotonic", lambda: now))
        self.enterContext(patch("henge._call.LIMITS", (1, 1)))

        async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            with closing(writer), suppress(asyncio.IncompleteReadError):  # the client may give up an attempt
                request = await reader.readuntil(b"\r\n\r\n1")
                writer.write(EXPIRED if b"Attempt-Deadline: 0\r\n" in request else ACKNOWLEDGED)

        server = await self.enterAsyncContext(await asyncio.start_server(respond, "127.0.0.1"))
        client = await self.enterAsyncContext(aio.Client(f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"))

        async def start_put(key: str) -> None:
            nonlocal now
            now += STEP
            await aio.Bucket(client, "b").put(key, 1)

        results = await asyncio.gather(*(start_put(str(i)) for i in range(CALLS)), return_exceptions=True)
        self.assertEqual(results, [None] * CALLS)


unittest.main()
