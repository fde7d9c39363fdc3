"""The Python client's HTTP/1.1 parser, with responses that arrive whole and byte by byte."""

import gzip
import io
import unittest
from typing import Any

from henge._drivers import run
from henge._http import MAX_HEADER_BYTES, ProtocolError, Response, encode_request

OK = b"HTTP/1.1 200 OK\r\n"
CHUNKED = OK + b"Transfer-Encoding: chunked\r\n\r\n"
ZEROS = bytes(200_000)


class ScriptedConnection:
    def __init__(self, data: bytes, step: int) -> None:
        self._data = io.BytesIO(data)
        self._step = step

    async def receive(self, _: object) -> bytes:
        return self._data.read(self._step)


def parse(data: bytes, step: int = 1 << 20) -> tuple[bytes, bool]:
    """Return the body of a response, and whether its connection can be reused."""
    arguments: Any = (ScriptedConnection(data, step), None)
    response = Response(*arguments)
    run(response.read_header())
    return b"".join(iter(lambda: run(response.read()), b"")), response.leaves_connection_idle


def gzip_response(body: bytes) -> bytes:
    return OK + b"Content-Encoding: gzip\r\nContent-Length: %d\r\n\r\n" % len(body) + body


class HTTPTest(unittest.TestCase):
    def test_framing(self) -> None:
        for data, body, is_reusable in [
            (OK + b"content-length:  2 \r\n\r\nab", b"ab", True),
            (OK + b"Content-Length: 2\r\nConnection: Close\r\n\r\nab", b"ab", False),
            (b"HTTP/1.0 200\nContent-Length: 2\n\nab", b"ab", False),
            (OK + b"\r\nab", b"ab", False),
            (b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 204 No Content\r\n\r\n", b"", True),
            (CHUNKED + b"1;x=y\r\na\r\nA\r\n\r\n34567890\r\n0\r\nTrailer: x\r\n\r\n", b"a\r\n34567890", True),
            (OK + b"Content-Encoding: gzip\r\n\r\n" + gzip.compress(ZEROS), ZEROS, False),
        ]:
            for step in (1, len(data)):
                self.assertEqual(parse(data, step), (body, is_reusable), data)

    def test_surplus_bytes_prevent_reuse(self) -> None:
        self.assertEqual(parse(OK + b"Content-Length: 1\r\n\r\nab"), (b"a", False))

    def test_every_truncation_is_an_error(self) -> None:
        for data in (OK + b"Content-Length: 2\r\n\r\nab", CHUNKED + b"2\r\nab\r\n0\r\n\r\n"):
            for size in range(len(data)):
                self.assertRaises(ProtocolError, parse, data[:size])

    def test_gzip_members(self) -> None:
        for members in ([], [b"a", b"b"], [ZEROS, b"", ZEROS, b"c"]):
            data = gzip_response(b"".join(map(gzip.compress, members)))
            for step in (1, len(data)):
                self.assertEqual(parse(data, step), (b"".join(members), True))

    def test_truncated_gzip_in_intact_framing(self) -> None:
        member = gzip.compress(bytes(range(200)) * 30)
        for size in range(1, len(member)):
            for body in (member[:size], member + member[:size]):
                self.assertRaisesRegex(ProtocolError, "truncated", parse, gzip_response(body))

    def test_malformed_responses(self) -> None:
        for data, message in [
            (b"-ERR unknown command\r\n", "not HTTP"),
            (OK + b"Content-Length: -1\r\n\r\n", "Content-Length"),
            (OK + b"Content-Length: 1\r\nContent-Length: 2\r\n\r\nab", "Content-Length"),
            (OK + b"Content-Encoding: br\r\n\r\n", "content encoding"),
            (OK + b"Content-Encoding: gzip\r\n\r\nplain", "decompress"),
            (OK + b"A: " + b"x" * MAX_HEADER_BYTES, "exceeds"),
            (b"HTTP/1.1 100 Continue\r\n\r\n" * (MAX_HEADER_BYTES // 20), "exceeds"),
            (CHUNKED + b"-1\r\n", "invalid size"),
            (CHUNKED + b"1\r\nab\r\n0\r\n\r\n", "exceeds its size"),
        ]:
            self.assertRaisesRegex(ProtocolError, message, parse, data)

    def test_header_value_cannot_add_a_line(self) -> None:
        self.assertRaises(ValueError, encode_request, "PUT", "/", {"Content-Type": "a\r\nIf-Match: *"}, b"")


unittest.main()
