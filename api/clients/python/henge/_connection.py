"""HTTP connections whose waits can be interrupted or extended, which the fixed timeouts of urllib3 do not allow."""

import io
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
MAX_IDLE_CONNECTIONS = 64

WaitCheck = Callable[[float], None]
"""Is called with the time at which a read or write began to wait, and raises an exception to end the wait."""


class PolledSocket(io.RawIOBase):
    """The part of a socket that http.client uses. It does not own the socket."""

    def __init__(self, sock: socket.socket, check: WaitCheck) -> None:
        self._sock = sock
        self._check = check

    def settimeout(self, _: float | None) -> None:
        self._sock.settimeout(POLL_INTERVAL)

    def fileno(self) -> int:
        return self._sock.fileno()

    def shutdown(self, how: int) -> None:
        self._sock.shutdown(how)

    def makefile(self, _: str) -> io.BufferedReader:
        return io.BufferedReader(PolledSocket(self._sock, self._check))

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        return self._transfer(self._sock.recv_into, buffer)

    def sendall(self, data: bytes) -> None:
        rest = memoryview(data)
        while rest:
            rest = rest[self._transfer(self._sock.send, rest) :]

    def _transfer(self, operation: Callable[[memoryview], int], buffer: memoryview) -> int:
        waiting_since = monotonic()
        while True:
            with suppress(TimeoutError):
                return operation(buffer)
            self._check(waiting_since)


class Connection:
    """An open connection, which one thread uses at a time."""

    def __init__(self, http: HTTPConnection, address: str) -> None:
        self.address = address
        self._http = http
        self._sock: socket.socket = http.sock
        self.close = weakref.finalize(self, self._sock.close)  # a Client need not be closed

    def request(
        self, method: str, path: str, headers: Mapping[str, str], body: bytes, check: WaitCheck
    ) -> BaseHTTPResponse:
        """Send a request, and return the response as soon as its header has arrived."""
        self._http.sock = PolledSocket(self._sock, check)

        # A node that rejects a request may close the connection before it has read the body.
        with suppress(BrokenPipeError, ConnectionResetError, ssl.SSLEOFError):
            self._http.request(method, path, body or None, headers, preload_content=False)
        return self._http.getresponse()

    def is_reusable(self) -> bool:
        return self._http.is_connected


class ConnectionPool:
    """The idle connections to one URL. It is thread-safe, because the operations of a deque are atomic."""

    def __init__(self, url: str, tls: ssl.SSLContext | None) -> None:
        self.url = parse_url(url)
        self._tls = tls
        self._idle: deque[Connection] = deque(maxlen=MAX_IDLE_CONNECTIONS)
        self._failed_at: dict[str, float] = {}  # by IP address

    def get(self, timeout: float) -> Connection:
        """Return an idle connection, or else a new one."""
        with suppress(IndexError):
            while not (connection := self._idle.pop()).is_reusable():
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
        self._idle.append(connection)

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
