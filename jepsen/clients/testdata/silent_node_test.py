"""One node is silent while the others restart, in simulated time. Times are in seconds."""

import asyncio
import json
import random
import sys
import unittest
from collections.abc import Callable, Coroutine
from itertools import product
from types import SimpleNamespace
from typing import Any
from unittest import mock

import henge.aio
from henge import Bucket
from henge._connection import Connection, WaitLimit
from henge._steps import Wait

SILENT_PORT = 1
URLS = [f"http://127.0.0.1:{port}" for port in (SILENT_PORT, 2, 3)]  # which are never contacted
TICK = 0.01
MAX_LATENESS = 4
NOT_READY = json.dumps({"retryable": True, "outcome": "none"})


class Simulation:
    """The clock, the threads of the health checks, and the nodes."""

    def __init__(self, failure: str, min_outage: float) -> None:
        self.failure = failure
        self.min_outage = min_outage
        self.has_begun = False
        self.restart_at = 2 * min_outage  # for a client that has stopped sending attempts to the silent node
        self.now = 0.0
        self.checks: list[Coroutine[Any, Any, None]] = []

    def tick(self) -> None:
        """Replace a Wait, which may return early."""
        self.now += TICK
        for check in list(self.checks):
            try:
                check.send(None)
            except StopIteration:
                self.checks.remove(check)

    async def tick_async(self) -> None:
        self.tick()

    def respond(self, port: int, request: bytes) -> bytes | None:
        """Return None if the node is silent, and no bytes if it closes the connection."""
        if self.has_begun and port == SILENT_PORT:
            if b"/keys/" in request and self.now > self.min_outage:
                self.restart_at = min(self.restart_at, self.now)
            return None

        if not self.has_begun or self.now >= self.restart_at:
            return encode_response(f"200 OK\r\nHenge-Acks: 1\r\nHenge-Time: {10**12 + round(1000 * self.now)}", "{}")
        if self.failure == "starting":
            return encode_response("503 Unavailable\r\nHenge-Problem: not_ready\r\nRetry-After: 1", NOT_READY)
        return b""


def encode_response(header: str, body: str) -> bytes:
    return f"HTTP/1.1 {header}\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()


class FakeSocket:
    def __init__(self, simulation: Simulation, port: int) -> None:
        self.simulation = simulation
        self.port = port
        self.response: bytes | None = None

    def send(self, request: memoryview) -> int:
        self.response = self.simulation.respond(self.port, bytes(request))
        return len(request)

    def recv(self, _: int) -> bytes:
        if self.response is None:
            raise BlockingIOError
        return self.response


def put_blocking(timeout: float) -> Callable[[], object]:
    bucket = Bucket(henge.Client(URLS, timeout=timeout), "b")
    return lambda: bucket.put("k", 1)


def put_async(timeout: float) -> Callable[[], object]:
    bucket = henge.aio.Bucket(henge.aio.Client(URLS, timeout=timeout), "b")
    return lambda: asyncio.run(bucket.put("k", 1))


class SilentNodeTest(unittest.TestCase):
    def simulate(self, simulation: Simulation) -> None:
        async def connect(connection: Any, port: int, _: WaitLimit) -> None:
            connection._sock = FakeSocket(simulation, port)

        random.seed(0)
        for name, module in list(sys.modules.items()):
            if name.startswith("henge.") and hasattr(module, "monotonic"):
                self.enterContext(mock.patch.object(module, "monotonic", lambda: simulation.now))
        self.enterContext(mock.patch("henge._client.time", lambda: simulation.now))
        self.enterContext(mock.patch.multiple(Wait, perform=simulation.tick, perform_async=simulation.tick_async))
        self.enterContext(mock.patch.multiple(Connection, connect=connect, is_reusable=lambda _: True))

        threads = SimpleNamespace(Thread=lambda target, **_: SimpleNamespace(start=target))
        self.enterContext(mock.patch.multiple("henge._health", threading=threads, run=simulation.checks.append))

    def test_others_restart(self) -> None:
        # A timeout that doubles at each attempt would grow beyond MAX_LATENESS in either outage.
        for new_put, failure, min_outage in product([put_blocking, put_async], ["starting", "dead"], [12, 60]):
            with self.subTest(client=new_put.__name__, failure=failure, min_outage=min_outage):
                simulation = Simulation(failure, min_outage)
                self.simulate(simulation)
                put = new_put(5 * min_outage)
                put()
                simulation.has_begun = True
                put()

                lateness = simulation.now - simulation.restart_at
                while simulation.checks:
                    simulation.tick()
                self.assertTrue(0 <= lateness <= MAX_LATENESS, f"the put succeeded {lateness} s after the restart")


if __name__ == "__main__":
    unittest.main()
