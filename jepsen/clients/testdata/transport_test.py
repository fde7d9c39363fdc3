"""Tests of the Python client's transport. HENGE_URL, HENGE_CA and HENGE_TOKEN give access to a node with TLS."""

import os
import socket
import ssl
import tempfile
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from unittest import mock

from henge import Bucket, Client, HengeError
from henge._call import WRITE_LIFETIME
from henge._connection import Connection

URL, CA, TOKEN = (os.environ[f"HENGE_{name}"] for name in ("URL", "CA", "TOKEN"))


class FakeNode(ThreadingHTTPServer):
    """Records the headers of puts, and acknowledges them or else rejects them with `problem`."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), FakeHandler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.requests: list[dict[str, str]] = []
        self.problem = b""


class FakeHandler(BaseHTTPRequestHandler):
    server: FakeNode

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.server.requests.append(dict(self.headers))
        self.send_response_only(409 if self.server.problem else 204)
        self.send_header("Henge-Problem" if self.server.problem else "Henge-Acks", "1")
        self.send_header("Henge-Time", str(time.time_ns() // 1_000_000))
        self.end_headers()
        self.wfile.write(self.server.problem)


class TransportTest(unittest.TestCase):
    def start_fake_node(self) -> FakeNode:
        node = self.enterContext(FakeNode())
        threading.Thread(target=node.serve_forever, args=[0.01]).start()
        self.addCleanup(node.shutdown)
        return node

    def listen(self) -> tuple[socket.socket, str]:
        server = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        return server, f"http://127.0.0.1:{server.getsockname()[1]}"

    def test_close_ends_request_in_flight(self) -> None:
        server, url = self.listen()
        client = Client(url, timeout=60)
        put = self.enterContext(ThreadPoolExecutor()).submit(Bucket(client, "carts").put, "key", 1)
        self.enterContext(server.accept()[0]).recv(1)
        client.close()
        self.assertRaisesRegex(HengeError, "code closed, outcome unknown", put.result)

    def test_connection_is_reused_until_close(self) -> None:
        client = Client(URL, ca=CA, token=TOKEN)
        carts = Bucket(client, "carts")
        with mock.patch("henge._connection.Connection", wraps=Connection) as connect:
            for _ in range(2):
                carts.get("absent")
                carts.put("reused", "x" * 200_000)
                carts.get("reused")
                carts.batch([{"get": "reused"}])
                carts.delete("reused")
                client.close()
        self.assertEqual(connect.call_count, 2)

    def test_repeated_idempotency_key_is_a_retry(self) -> None:
        node = self.start_fake_node()
        carts = Bucket(node.url, "carts")

        def put(node_outcome: str, **options: Any) -> tuple[str, int]:
            """Return the outcome of a rejected put, and its Retry-Age or -1."""
            node.problem = b'{"outcome":"%s"}' % node_outcome.encode()
            with self.assertRaises(HengeError) as caught:
                carts.put("key", 1, **options)
            return caught.exception.outcome, int(node.requests[-1].get("Retry-Age", -1))

        self.assertEqual(put("none", idempotency_key="a"), ("none", -1))
        self.assertEqual(put("unknown", idempotency_key="a"), ("unknown", -1))
        self.assertGreaterEqual(put("none", idempotency_key="a"), ("unknown", 1000 * WRITE_LIFETIME))
        self.assertEqual(put("none", idempotency_key="b"), ("none", -1))
        self.assertGreaterEqual(put("none", idempotency_key="c", retry_age=60), ("unknown", 60_000))

    def test_time_is_fetched_again_after_suspend(self) -> None:
        node = self.start_fake_node()
        carts = Bucket(node.url, "carts")
        carts.put("key", 1)
        carts.put("key", 2)
        with mock.patch("henge._client.time", return_value=time.time() + 60):
            carts.put("key", 3)
        self.assertEqual([request["Attempt-Deadline"] == "0" for request in node.requests], [True, False, True])

    def test_incomplete_upload_has_no_effect(self) -> None:
        client = Client(self.listen()[1], timeout=0.5)
        client._nodes[0].record_response(time.monotonic(), time.time())
        self.assertRaisesRegex(HengeError, "timeout, outcome none", Bucket(client, "carts").put, "key", bytes(16 << 20))

    def test_host_with_several_addresses(self) -> None:
        node = self.start_fake_node()
        self.enterContext(socket.create_server(("127.0.0.2", node.server_port)))  # a frozen node
        self.enterContext(socket.socket()).bind(("127.0.0.3", node.server_port))  # refuses connections
        resolve = socket.getaddrinfo

        def resolve_nodes(host: str, *args: Any, **options: Any) -> list[Any]:
            hosts = ["127.0.0.2", "127.0.0.3", "127.0.0.1"] if host == "nodes.test" else [host]
            return [info for host in hosts for info in resolve(host, *args, **options)]

        with mock.patch("socket.getaddrinfo", resolve_nodes):
            Bucket(f"http://nodes.test:{node.server_port}", "carts").put("key", 1)
        self.assertEqual([request["Host"] for request in node.requests], [f"nodes.test:{node.server_port}"])

    def test_certificate_must_match_host_name(self) -> None:
        resolve = socket.getaddrinfo
        carts = Bucket(Client(URL.replace("127.0.0.1", "other.test"), ca=CA, token=TOKEN), "carts")
        with mock.patch("socket.getaddrinfo", lambda _, *args, **options: resolve("127.0.0.1", *args, **options)):
            self.assertRaisesRegex(HengeError, "bad_certificate", carts.get, "absent")

    def test_rebuilt_cluster(self) -> None:
        client = Client(URL, ca=CA, token=TOKEN, timeout=2)
        client._headers["Henge-Cluster"] = "0123456789abcdef"
        self.assertRaisesRegex(HengeError, "create a new Client.*wrong_cluster", Bucket(client, "carts").get, "key")

    def test_address_needs_scheme(self) -> None:
        self.assertRaisesRegex(ValueError, "invalid node URLs", Client, URL.removeprefix("https://"), token=TOKEN)

    def test_http_to_tls_node(self) -> None:
        self.assertRaisesRegex(HengeError, "use https://", Bucket(URL.replace("https", "http"), "carts").get, "key")

    def test_encodings_of_ca_and_token(self) -> None:
        ca = Path(self.enterContext(tempfile.TemporaryDirectory()), "ca.pem")
        for encoding in ("utf-8", "utf-16-le", "utf-16-be"):
            ca.write_text("\ufeff" + Path(CA).read_text(), encoding, newline="\r\n")
            self.assertIsNone(Bucket(Client(URL, ca=ca, token=f"\ufeff{TOKEN}\r\n"), "carts").get("absent"))

            ca.write_text("\ufeff", encoding)
            self.assertRaises(ssl.SSLError, Client, URL, ca=ca)


unittest.main()
