"""HTTP/1.1 messages, as in RFC 9112. The parser of http.client cannot be used without blocking."""

import math
import re
import zlib
from collections.abc import Iterator, Mapping

from ._connection import CHUNK_BYTES, Connection, WaitLimit

# Limits the header of a response with its interim responses, a trailer, and the line that precedes a chunk.
MAX_HEADER_BYTES = 256 << 10
GZIP_OR_ZLIB = 32 + zlib.MAX_WBITS
STATUS_LINE = re.compile(r"HTTP/1\.([01]) ([1-9][0-9][0-9])(?: .*)?")
CONTENT_LENGTH = re.compile(r"[0-9]{1,18}")
CHUNK_LINE = re.compile(r"([0-9a-fA-F]{1,15})[ \t]*(?:;.*)?")
FORBIDDEN_IN_HEADER = re.compile(r"[\r\n]")


class ProtocolError(OSError):
    """A response is malformed or incomplete."""


class Headers(Mapping[str, str]):
    """Header fields, whose names are case-insensitive."""

    def __init__(self) -> None:
        self._values: dict[str, str] = {}

    def add(self, name: str, value: str) -> None:
        name = name.lower()
        self._values[name] = f"{self._values[name]}, {value}" if name in self._values else value

    def __getitem__(self, name: str) -> str:
        return self._values[name.lower()]

    def __iter__(self) -> Iterator[str]:
        return iter(self._values)

    def __len__(self) -> int:
        return len(self._values)


def encode_request(method: str, target: str, headers: Mapping[str, str], body: bytes) -> bytes:
    lines = [f"{method} {target} HTTP/1.1", "User-Agent: henge-python", "Accept-Encoding: identity"]
    for name, value in headers.items():
        if FORBIDDEN_IN_HEADER.search(value):
            raise ValueError(f"invalid value for the header {name}: it contains a line break")
        lines.append(f"{name}: {value}")
    if method not in ("GET", "DELETE"):
        lines.append(f"Content-Length: {len(body)}")
    return "\r\n".join([*lines, "", ""]).encode("latin-1") + body


class Response:
    """Reads one response from a connection."""

    def __init__(self, connection: Connection, limit: WaitLimit) -> None:
        self.status = 0
        self.headers = Headers()
        self._connection = connection
        self._limit = limit
        self._buffer = bytearray()
        self._line_budget = MAX_HEADER_BYTES
        self._keeps_alive = False

        self._is_compressed = False
        self._compressed = b""  # received, but not yet decompressed
        self._decompressor: zlib._Decompress | None = None  # unset between the members of a gzip body

        self._remaining: float = math.inf  # in the body or the current chunk; infinite if only a close ends the body
        self._has_more_chunks = False
        self._is_in_chunk = False

    @property
    def leaves_connection_idle(self) -> bool:
        is_complete = not self._remaining and not self._has_more_chunks
        return is_complete and self._keeps_alive and not self._buffer

    async def read_header(self) -> None:
        while self.status < 200:  # skip interim responses
            line = await self._read_line()
            match = STATUS_LINE.fullmatch(line)
            if not match:
                raise ProtocolError(f"the response is not HTTP/1.1: {line[:40]!r}")
            self.status = int(match[2])
            self.headers = await self._read_fields()
            self._keeps_alive = match[1] == "1" and "close" not in self.headers.get("Connection", "").lower()

        # Some proxies compress a response although the request forbids it.
        encoding = self.headers.get("Content-Encoding", "identity").lower()
        if encoding in ("gzip", "x-gzip", "deflate"):
            self._is_compressed = True
        elif encoding != "identity":
            raise ProtocolError(f"a proxy applied the content encoding {encoding[:40]!r}, which was not requested")

        if self.status in (204, 304):
            self._remaining = 0
        elif coding := self.headers.get("Transfer-Encoding"):
            if coding.lower() != "chunked":
                raise ProtocolError(f"the response has the unsupported transfer coding {coding[:40]!r}")
            self._remaining = 0
            self._has_more_chunks = True
        elif "Content-Length" in self.headers:
            if not CONTENT_LENGTH.fullmatch(self.headers["Content-Length"]):
                raise ProtocolError("the response has an invalid Content-Length")
            self._remaining = int(self.headers["Content-Length"])

    async def read(self) -> bytes:
        """Return the next part of the body, which is empty at its end."""
        if not self._is_compressed:
            return await self._read_encoded()

        while not (part := self._decompress()):
            self._compressed = self._compressed or await self._read_encoded()
            if not self._compressed:
                break
        if not part and self._decompressor:
            raise ProtocolError("cannot decompress the response: its body is truncated")
        return part

    def _decompress(self) -> bytes:
        """Return the next part of the current gzip member, if enough of it has arrived."""
        if not self._decompressor and not self._compressed:
            return b""

        decompressor = self._decompressor or zlib.decompressobj(GZIP_OR_ZLIB)
        try:
            part = decompressor.decompress(self._compressed, CHUNK_BYTES)
        except zlib.error as error:
            raise ProtocolError(f"cannot decompress the response: {error}") from error

        self._compressed = decompressor.unused_data if decompressor.eof else decompressor.unconsumed_tail
        self._decompressor = None if decompressor.eof else decompressor
        return part

    async def _read_encoded(self) -> bytes:
        if not self._remaining and self._has_more_chunks:
            await self._begin_chunk()
        if not self._remaining:
            return b""
        if not self._buffer and self._remaining == math.inf:
            return await self._connection.receive(self._limit)

        if not self._buffer:
            await self._fill()
        part = self._take(int(min(self._remaining, len(self._buffer))))
        self._remaining -= len(part)
        return part

    async def _begin_chunk(self) -> None:
        self._line_budget = MAX_HEADER_BYTES
        if self._is_in_chunk and await self._read_line():
            raise ProtocolError("a chunk of the response exceeds its size")
        match = CHUNK_LINE.fullmatch(await self._read_line())
        if not match:
            raise ProtocolError("a chunk of the response has an invalid size")

        self._remaining = int(match[1], 16)
        self._is_in_chunk = True
        if not self._remaining:
            await self._read_fields()  # the trailer
            self._has_more_chunks = False

    async def _read_fields(self) -> Headers:
        headers = Headers()
        while line := await self._read_line():
            name, _, value = line.partition(":")
            headers.add(name, value.strip(" \t"))
        return headers

    async def _read_line(self) -> str:
        while (end := self._buffer.find(b"\n", 0, self._line_budget)) < 0:
            if len(self._buffer) >= self._line_budget:
                raise ProtocolError(f"the header of the response exceeds {MAX_HEADER_BYTES} bytes")
            await self._fill()
        self._line_budget -= end + 1
        return self._take(end + 1).rstrip(b"\r\n").decode("latin-1")

    async def _fill(self) -> None:
        data = await self._connection.receive(self._limit)
        if not data:
            raise ProtocolError("the connection was closed before the response was complete")
        self._buffer += data

    def _take(self, size: int) -> bytes:
        part = bytes(self._buffer[:size])
        del self._buffer[:size]
        return part
