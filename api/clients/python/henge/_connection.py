"""HTTP connections whose waits can be interrupted or extended, which the fixed timeouts of urllib3 do not allow."""

import io
import math
import socket
import ssl
import weakref
from collections import deque
from collections.abc import Callable, Mapping
from contextlib import suppress
from time import monotonic
from typing import Any

from urllib3 import BaseHTTPResponse, exceptions
from urllib3.connection import HTTPConnection, HTTPSConnection
from urllib3.util import parse_url

# How often a blocked thread checks whether to keep waiting, in seconds.
POLL_INTERVAL = 0.05
# Further concurrent requests to a node open connections that are not reused.
MAX_IDLE_CONNECTIONS = 256
# An upload shows progress in steps of at most this size.
SEND_BYTES = 64 << 10

WaitLimit = Callable[[float], float]
"""Returns when to give up a read or write that began to wait at the given time."""


class PolledSocket(io.RawIOBase):
    """The part of a socket that http.client uses. It does not own the socket."""

    def __init__(self, sock: socket.socket, wait_limit: WaitLimit) -> None:
        self._sock = sock
        self._wait_limit: WaitLimit = wait_limit
        self.may_have_sent = True  # false if the end of the data has certainly not left

    def settimeout(self, _: float | None) -> None:
        self._sock.settimeout(POLL_INTERVAL)

    def makefile(self, _: str) -> io.BufferedReader:
        return io.BufferedReader(PolledSocket(self._sock, self._wait_limit))

    def close(self) -> None:
        self._wait_limit = lambda _: 0  # an idle connection must not keep its last call and client alive
        super().close()

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        return self._transfer(self._sock.recv_into, buffer)

    def sendall(self, data: bytes) -> None:
        # A TLS write that fails may have sent any part of its buffer, so the last byte of a large one goes alone.
        view = memoryview(data)
        split = len(view) - 1 if len(view) > SEND_BYTES else 0
        self.may_have_sent = False
        self._send(view[:split])
        self.may_have_sent = True
        self._send(view[split:])

    def _send(self, rest: memoryview) -> None:
        while rest:
            rest = rest[self._transfer(self._sock.send, rest[:SEND_BYTES]) :]

    def _transfer(self, operation: Callable[[memoryview], int], buffer: memoryview) -> int:
        waiting_since = monotonic()
        while monotonic() < self._wait_limit(waiting_since):
            with suppress(TimeoutError):
                return operation(buffer)
        raise TimeoutError


class Connection:
    """An open connection, which one thread uses at a time."""

    def __init__(self, http: HTTPConnection, address: str) -> None:
        self.address = address
        self.may_have_sent = False  # the whole of the latest request
        self.idle_since = math.inf  # when it last entered the pool
        self._http = http
        self._sock: socket.socket = http.sock
        self.close = weakref.finalize(self, self._sock.close)  # a Client need not be closed

    def request(
        self, method: str, path: str, headers: Mapping[str, str], body: bytes, wait_limit: WaitLimit
    ) -> BaseHTTPResponse:
        """Send a request, and return the response as soon as its header has arrived."""
        sock = PolledSocket(self._sock, wait_limit)
        self._http.sock = sock
        try:
            # A node that rejects a request may close the connection before it has read the body.
            with suppress(BrokenPipeError, ConnectionResetError, ssl.SSLEOFError):
                self._http.request(method, path, body or None, headers, preload_content=False)
            return self._http.getresponse()
        finally:
            self.may_have_sent = sock.may_have_sent
            if self._http.sock:  # unless the node has announced that it closes the connection
                self._http.sock = self._sock

    @property
    def is_reused(self) -> bool:
        return self.idle_since < math.inf

    def is_reusable(self) -> bool:
        return self._http.is_connected


class ConnectionPool:
    """The idle connections to one URL. It is thread-safe, because the operations of a deque are atomic."""

    def __init__(self, url: str, tls: ssl.SSLContext | None) -> None:
        self.url = parse_url(url)
        self._tls = tls
        self._idle: deque[Connection] = deque(maxlen=MAX_IDLE_CONNECTIONS)
        self._failed_at: dict[str, float] = {}  # by IP address
        self._stale_before = -math.inf

    def get(self, timeout: float) -> Connection:
        """Return an idle connection, or else a new one."""
        with suppress(IndexError):
            while (connection := self._idle.pop()).idle_since <= self._stale_before or not connection.is_reusable():
                connection.close()
            return connection

        # A host name can stand for several nodes, and a frozen one still accepts connections.
        host = (self.url.host or "").strip("[]")
        addresses = [str(info[4][0]) for info in socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)]
        self._failed_at = {address: self._failed_at.get(address, 0) for address in addresses}
        *others, last = sorted(addresses, key=lambda address: self._failed_at.get(address, 0))
        for address in others:
            with suppress(exceptions.NewConnectionError):
                return self._connect(host, address, timeout)
        return self._connect(host, last, timeout)

    def put(self, connection: Connection) -> None:
        connection.idle_since = monotonic()
        self._idle.append(connection)

    def discard_idle(self, since: float) -> None:
        """Stop using the connections that have been idle since the given time."""
        self._stale_before = max(self._stale_before, since)

    def avoid(self, address: str) -> None:
        """Prefer the host's other addresses, if it has any."""
        self._failed_at[address] = monotonic()
        if len(self._failed_at) > 1:
            self.clear()

    def clear(self) -> None:
        with suppress(IndexError):
            while True:
                self._idle.pop().close()

    def _connect(self, host: str, address: str, timeout: float) -> Connection:
        http: HTTPConnection
        if self.url.scheme == "https":
            port = self.url.port or 443
            http = HTTPSConnection(address, port, timeout=timeout, ssl_context=self._tls, server_hostname=host)
        else:
            http = HTTPConnection(address, self.url.port or 80, timeout=timeout)

        try:
            http.connect()
        except (OSError, exceptions.HTTPError):
            self._failed_at[address] = monotonic()
            http.close()
            raise
        return Connection(http, address)
