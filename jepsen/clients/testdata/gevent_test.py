"""The blocking client under gevent. The environment has the URL, token and CA of a node that uses TLS."""

import asyncio
import faulthandler
import os
import socket
import unittest
from contextlib import suppress
from typing import Any
from unittest.mock import patch
from urllib.parse import urlsplit

import gevent  # type: ignore[import-untyped]
from gevent import monkey
from gevent.event import Event  # type: ignore[import-untyped]
from gevent.server import StreamServer  # type: ignore[import-untyped]

from henge import Bucket, Client, HengeError, _health
from henge._requests import Requests

monkey.patch_all()  # after the import of henge, as with "gunicorn --preload"
faulthandler.dump_traceback_later(120, exit=True)  # no timer of gevent fires while its thread is blocked

URL = os.environ["HENGE_URL"]


def open_bucket(url: str = URL, timeout: float = 25) -> Bucket:
    return Bucket(Client(url, token=os.environ["HENGE_TOKEN"], ca=os.environ["HENGE_CA"], timeout=timeout), "stock")


def increment(count: int) -> int:
    return count + 1


def forward(source: socket.socket, target: socket.socket) -> None:
    """Copy the first megabyte of a connection, and then stop reading."""
    remaining = 1 << 20
    with suppress(OSError):
        while remaining and (data := source.recv(remaining)):
            target.sendall(data)
            remaining -= len(data)


class GeventTest(unittest.TestCase):
    def setUp(self) -> None:
        self.stock = open_bucket()
        self.stock.put(self.id(), 0)

    def test_waiting_updates_let_others_run(self) -> None:
        callers = [gevent.spawn(self.stock.update, self.id(), increment) for _ in range(4)]
        self.assertEqual(sorted(caller.get() for caller in callers), [1, 2, 3, 4])

    def test_stalled_upload_times_out(self) -> None:
        node = urlsplit(URL)

        def relay(client: socket.socket, _: object) -> None:
            client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 64 << 10)
            with socket.create_connection((node.hostname, node.port or 443)) as server:
                gevent.joinall([gevent.spawn(forward, client, server), gevent.spawn(forward, server, client)])

        proxy = StreamServer((node.hostname, 0), relay)
        proxy.start()
        self.addCleanup(proxy.stop)
        with self.assertRaisesRegex(HengeError, "code timeout"):
            open_bucket(f"https://{node.hostname}:{proxy.server_port}", timeout=4).put(self.id(), bytes(8 << 20))

    def test_health_check_starts_no_event_loop(self) -> None:
        """Django rejects SQL queries while a loop is running, and all greenlets share one thread."""
        checked = Event()
        check = _health.check

        async def record_check(*args: Any) -> None:
            await check(*args)
            checked.set()

        self.enterContext(patch.object(_health, "check", record_check))
        host = urlsplit(URL).hostname
        stopped = self.enterContext(socket.socket())
        stopped.bind((host, 0))  # refuses connections, because it does not listen
        urls = [f"https://{host}:{stopped.getsockname()[1]}", URL]
        stock = Bucket(Client(urls, token=os.environ["HENGE_TOKEN"], ca=os.environ["HENGE_CA"]), "stock")

        while not checked.wait(0.01):
            self.assertEqual(stock.get(self.id()), 0)
        self.assertRaises(RuntimeError, asyncio.get_running_loop)

    def test_interrupted_leader_does_not_fail_its_group(self) -> None:
        # A pause of this process must not split the group.
        for limit in ("_update_queue.MAX_SHARE_TIME", "_update_group.MAX_SHARE_TIME", "_update_queue.MAX_HOLD_TIME"):
            self.enterContext(patch(f"henge.{limit}", 60))
        write = Requests.write

        async def interrupt_leader(*args: Any, **options: Any) -> Any:
            gevent.sleep(0.01)  # lets the other callers queue behind the first
            if args[-1] == b"4":
                leader.kill(block=False)
                gevent.sleep(0.01)
            return await write(*args, **options)

        self.enterContext(patch.object(Requests, "write", interrupt_leader))
        first, leader, *members = (gevent.spawn(self.stock.update, self.id(), increment) for _ in range(4))
        self.assertEqual([caller.get() for caller in (first, *members)], [1, 3, 4])
        self.assertIsInstance(leader.get(), gevent.GreenletExit)

    def test_greenlets_exclude_each_other_with_a_lock(self) -> None:
        def add_one() -> None:
            with self.stock.lock("lock"):
                self.stock.put(self.id(), self.stock.get(self.id()) + 1)

        gevent.joinall([gevent.spawn(add_one) for _ in range(3)], raise_error=True)
        self.assertEqual(self.stock.get(self.id()), 3)


unittest.main()
