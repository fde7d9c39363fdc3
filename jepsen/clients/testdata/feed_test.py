"""Cursors and expiry events in the feeds of the Python client. The argument is the URL of a node."""

import sys
import threading
import unittest
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlsplit

from henge import Bucket, Client

URL = sys.argv.pop()


class QuietNode(BaseHTTPRequestHandler):
    """Serves a feed that breaks after a heartbeat. Its change is named after the cursor of the request."""

    def do_GET(self) -> None:
        since = parse_qs(urlsplit(self.path).query)["since"][0]
        self.send_response_only(200)
        self.send_header("Henge-Cluster", "fake")
        self.end_headers()
        self.wfile.write(f'{{"event":"change","key":"{since}","deleted":true,"cursor":"old"}}\n'.encode())
        self.wfile.write(b'{"event":"cursor","cursor":"recent"}\n' if self.headers["Feed-Progress"] else b"\n")


class FeedTest(unittest.TestCase):
    def open_quiet_bucket(self) -> Bucket:
        node = self.enterContext(ThreadingHTTPServer(("127.0.0.1", 0), QuietNode))
        threading.Thread(target=node.serve_forever, args=[0.01]).start()
        self.addCleanup(node.shutdown)
        return Bucket(self.enterContext(Client(f"http://127.0.0.1:{node.server_port}")), "flags")

    def test_quiet_feed_resumes_from_heartbeat(self) -> None:
        feed = self.open_quiet_bucket().changes("start")
        entries = [next(feed).entry for _ in range(2)]
        self.assertEqual([entry and entry.key for entry in entries], ["start", "recent"])

    def test_progress_yields_cursor(self) -> None:
        feed = self.open_quiet_bucket().changes("start", progress=True)
        changes = [next(feed) for _ in range(2)]
        self.assertEqual([(c.event, c.cursor) for c in changes], [("change", "old"), ("cursor", "recent")])

    def test_expiries(self) -> None:
        carts = Bucket(self.enterContext(Client(URL)), "expiring").create(changes=True, expiries=True)
        carts.put("kept", 1)
        carts.put("abandoned", 1, ttl="1s")

        change = next(carts.changes(expiries=True))
        self.assertEqual((change.entry and change.entry.key, change.expired), ("abandoned", True))


unittest.main()
