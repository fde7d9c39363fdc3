"""Tests of what is specific to the Python client. The argument is the URL of a node."""

import multiprocessing
import pickle
import socket
import sys
import unittest
from typing import Any

from henge import Bucket, Client, Conflict, HengeError

URL = sys.argv.pop()


class PackageTest(unittest.TestCase):
    def setUp(self) -> None:
        self.client = self.enterContext(Client(URL))
        self.sessions = Bucket(self.client, "sessions")

    def test_calls_of_the_single_file_client(self) -> None:
        carts = Bucket(URL, "carts", None, None, 10)
        self.assertIsNone(carts.get("a/b"))
        context = carts.read("a/b").context
        carts.put("a/b", 1, context)
        carts.put("a/b", 2, context=context)
        with self.assertRaises(Conflict) as caught:
            carts.get("a/b")
        self.assertCountEqual(caught.exception.args[1], [1, 2])

        Bucket(node=URL, name="carts", merge=sum).update("a/b", lambda total: total + 1)
        self.assertEqual(carts.get("a/b"), 4)
        carts.delete("a/b")
        self.assertIsNone(carts.get("a/b"))
        self.assertRaises(OSError, carts.put, "a/b", 1, "not a context")

    def test_raw_update_keeps_type_and_concurrent_renewal(self) -> None:
        raw = Bucket(self.client, "sessions", raw=True)
        raw.put("raw", b"\xff", content_type="image/png", ttl="1h")

        def renew_and_append(data: bytes) -> bytes:
            raw.renew("raw", "none")
            return data + b"\0"

        raw.update("raw", renew_and_append)
        [sibling] = raw.read("raw").siblings
        self.assertEqual((sibling.data, sibling.content_type, sibling.expires_at), (b"\xff\0", "image/png", None))

    def test_range(self) -> None:
        self.sessions.batch({"put": f"range/{i}", "value": i} for i in range(4))
        self.assertEqual(
            list(self.sessions.keys(start="range/1", before="range/3", reverse=True)), ["range/2", "range/1"]
        )

    def test_listing_resumes_after_key(self) -> None:
        pages = Bucket(self.client, "python-pages").create()
        keys = ["a", "a\0", "b" * 1024, "é"]
        pages.batch({"put": key, "value": 1} for key in ["0", *keys, "ü"])

        for reverse in (False, True):
            listed: list[Any] = [None]
            for _ in range(len(keys) + 1):
                listed += pages.keys(start="a", before="ü", after=listed[-1], limit=1, reverse=reverse)
            self.assertEqual(listed[1:], sorted(keys, reverse=reverse))

    def test_limit(self) -> None:
        """The last orders of a customer, behind more deleted keys than one page skips."""
        orders = Bucket(self.client, "orders~python").create(policy="lww")
        orders.batch({"put": f"alice/{i}", "value": i} for i in range(5))
        orders.batch({"put": f"alice/3-{i}", "value": i} for i in range(2100))
        orders.batch({"delete": f"alice/3-{i}"} for i in range(2100))

        self.assertEqual([entry.value for entry in orders.scan(prefix="alice/", reverse=True, limit=3)], [4, 3, 2])
        self.assertEqual(len(list(orders.keys(prefix="alice/", limit=10))), 5)
        self.assertRaises(TypeError, list, orders.keys(limit=0))

    def test_invalid_write_stores_nothing(self) -> None:
        cases: list[tuple[type[Exception], dict[str, Any]]] = [
            (TypeError, {"ifmatch": "x"}),
            (ValueError, {"if_match": None}),
            (HengeError, {"ttl": 0}),
        ]
        for exception, options in cases:
            self.assertRaises(exception, self.sessions.put, "invalid", 1, **options)
        self.assertRaises(TypeError, self.sessions.batch, [{"put": "invalid", "value": 1}, {}])
        self.assertRaisesRegex(HengeError, "too_large", self.sessions.put, "invalid", bytes(17 << 20))
        self.assertIsNone(self.sessions.get("invalid"))

    def test_invalid_configuration(self) -> None:
        self.assertRaises(ValueError, Bucket, URL, "..")
        self.assertRaises(ValueError, Client, [])
        self.assertRaises(ValueError, Client, f"{URL},{URL}")
        self.assertRaisesRegex(ValueError, "^(?!.*secret)", Client, URL, token="secret\nX: y")

    def test_outcome_without_a_response(self) -> None:
        server = self.enterContext(socket.socket())
        server.bind(("127.0.0.1", 0))
        bucket = Bucket(f"http://127.0.0.1:{server.getsockname()[1]}", "carts", timeout=0.2)
        self.assertRaisesRegex(HengeError, "code unreachable, outcome none", bucket.put, "key", 1)

        server.listen()
        self.assertRaisesRegex(HengeError, "code timeout, outcome none", bucket.get, "key")
        with self.assertRaises(HengeError) as caught:
            bucket.put("key", 1)
        self.assertEqual(pickle.loads(pickle.dumps(caught.exception)).outcome, "unknown")

    def test_404_ends_avoidance_of_node(self) -> None:
        self.client._nodes[0].avoid()
        self.sessions.get("absent")
        self.assertEqual(self.client._nodes[0].avoid_until, 0)

    def test_forked_workers_do_not_share_connections(self) -> None:
        def read_own_key(number: int) -> None:
            for _ in range(20):
                self.assertEqual(self.sessions.get(f"fork/{number}"), number)

        self.sessions.batch({"put": f"fork/{i}", "value": i} for i in range(3))
        workers = [multiprocessing.get_context("fork").Process(target=read_own_key, args=[i]) for i in range(3)]
        for worker in workers:
            worker.start()
        for worker in workers:
            worker.join()
            self.assertEqual(worker.exitcode, 0)


unittest.main()
