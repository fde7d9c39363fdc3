"""Non-blocking TCP and TLS connections, whose waits can be interrupted or extended. Times are in seconds."""

import ipaddress
import math
import os
import socket
import ssl
import weakref
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from time import monotonic
from typing import Any, NamedTuple, TypeVar
from urllib.parse import quote, urlsplit

from ._signals import Signal
from ._steps import Offload, Wait, is_ready, wait_for

R = TypeVar("R")

# A limit can become earlier during a wait, so it is evaluated at least this often.
LIMIT_INTERVAL = 0.25
# Further concurrent requests to a node open connections that are not reused.
MAX_IDLE_CONNECTIONS = 256
# An upload shows progress in steps of at most this size.
CHUNK_BYTES = 64 << 10


class WaitLimit(NamedTuple):
    """When to give up waiting for a socket."""

    deadline: Callable[[float], float]  # of a wait that began at the given time
    closed: Signal  # can change the deadline


class Connection:
    """A socket, which one call uses at a time."""

    def __init__(self, address: str) -> None:
        self.address = address
        self.may_have_sent = False  # the whole of the latest request
        self.idle_since = math.inf  # when it last entered the pool
        self._sock = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET)
        self.close = weakref.finalize(self, self._sock.close)  # a Client need not be closed
        self._sock.setblocking(False)
        self._sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    async def connect(self, port: int, limit: WaitLimit) -> None:
        since = monotonic()
        with suppress(BlockingIOError):
            self._sock.connect(socket.getaddrinfo(self.address, port, flags=socket.AI_NUMERICHOST)[0][4])
        while not is_ready(self._sock, 0, is_write=True):
            await self._wait(limit, since, is_write=True)
        if code := self._sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            raise OSError(code, os.strerror(code))

    async def start_tls(self, context: ssl.SSLContext, host: str, limit: WaitLimit) -> None:
        sock = context.wrap_socket(self._sock, server_hostname=host.rstrip("."), do_handshake_on_connect=False)
        self._sock = sock
        self.close = weakref.finalize(self, sock.close)
        await self._transfer(limit, sock.do_handshake)

    async def send(self, data: bytes, limit: WaitLimit) -> None:
        """Send a request. It then waits for the socket, so that a loop of fast requests cannot starve other tasks."""
        # A TLS write that fails may have sent any part of its buffer, so the last byte of a large one goes alone.
        view = memoryview(data)
        split = len(view) - 1 if len(view) > CHUNK_BYTES else 0
        self.may_have_sent = False
        await self._send_all(view[:split], limit)
        self.may_have_sent = True
        await self._send_all(view[split:], limit)
        await self._wait(limit, monotonic(), is_write=False)

    async def receive(self, limit: WaitLimit) -> bytes:
        """Return the next bytes, or none if the peer has closed the connection."""
        return await self._transfer(limit, self._sock.recv, CHUNK_BYTES)

    @property
    def is_reused(self) -> bool:
        return self.idle_since < math.inf

    def is_reusable(self) -> bool:
        return self._sock.fileno() >= 0 and not is_ready(self._sock, 0, is_write=False)

    async def _send_all(self, rest: memoryview, limit: WaitLimit) -> None:
        while rest:
            sent = await self._transfer(limit, self._send_part, rest[:CHUNK_BYTES], is_write=True)
            rest = rest[sent:]

    def _send_part(self, data: memoryview) -> int:
        sent = self._sock.send(data)
        if not sent:  # gevent's TLS socket returns 0 instead of raising SSLWantWriteError
            raise BlockingIOError
        return sent

    async def _transfer(self, limit: WaitLimit, operation: Callable[..., R], *args: Any, is_write: bool = False) -> R:
        """Retry an operation. It precedes each check of the limit, so that a busy event loop causes no timeout."""
        since = monotonic()
        while True:
            try:
                return operation(*args)
            except BlockingIOError:
                wants_write = is_write
            except (ssl.SSLWantReadError, ssl.SSLWantWriteError) as error:
                wants_write = isinstance(error, ssl.SSLWantWriteError)
            await self._wait(limit, since, is_write=wants_write)

    async def _wait(self, limit: WaitLimit, since: float, *, is_write: bool) -> None:
        signals = () if limit.closed.is_set() else (limit.closed,)
        deadline = limit.deadline(since)
        now = monotonic()
        if now >= deadline:
            raise TimeoutError
        await Wait(min(deadline, now + LIMIT_INTERVAL), signals, self._sock, is_write)


class Lookup:
    """A DNS lookup, which concurrent calls share, because henge.aio needs a thread for it."""

    def __init__(self, host: str) -> None:
        self.host = host
        self.done = Signal()
        self.addresses: list[str] = []
        self.failure = "the lookup was interrupted"

    def run(self) -> None:
        try:
            self.addresses = [str(info[4][0]) for info in socket.getaddrinfo(self.host, None, type=socket.SOCK_STREAM)]
        except OSError as error:
            self.failure = str(error)
        finally:
            self.done.set()


class ConnectionPool:
    """The idle connections to one URL. It is thread-safe, because the operations of a deque are atomic."""

    def __init__(self, url: str, tls: ssl.SSLContext | None) -> None:
        parts = urlsplit(url)
        self._host = (parts.hostname or "").encode("idna").decode()
        self._port = parts.port or (443 if parts.scheme == "https" else 80)
        self._tls = tls if parts.scheme == "https" else None

        host = f"[{self._host}]" if ":" in self._host else self._host
        self.authority = f"{host}:{parts.port}" if parts.port else host
        self.path_prefix = quote(parts.path, safe="/%:!$&'()*+;=")

        self._idle: deque[Connection] = deque(maxlen=MAX_IDLE_CONNECTIONS)
        self._failed_at: dict[str, float] = {}  # by IP address
        self._stale_before = -math.inf
        self._lookup: Lookup | None = None

    async def get(self, limit: WaitLimit, lookup_deadline: float) -> Connection:
        """Return an idle connection, or else a new one."""
        with suppress(IndexError):
            while (connection := self._idle.pop()).idle_since <= self._stale_before or not connection.is_reusable():
                connection.close()
            return connection

        # A host name can stand for several nodes, and a frozen one still accepts connections.
        addresses = await self._resolve(limit.closed, lookup_deadline)
        self._failed_at = {address: self._failed_at.get(address, 0) for address in addresses}
        *others, last = sorted(addresses, key=lambda address: self._failed_at.get(address, 0))
        for address in others:
            try:
                return await self._connect(address, limit)
            except OSError as error:
                if isinstance(error, TimeoutError | ssl.SSLError):
                    raise
        return await self._connect(last, limit)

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

    def reset_after_fork(self) -> None:
        self._lookup = None  # the child does not have its thread
        self.clear()

    async def _resolve(self, closed: Signal, deadline: float) -> list[str]:
        with suppress(ValueError):
            return [str(ipaddress.ip_address(self._host))]

        lookup = self._lookup
        if not lookup or lookup.done.is_set():
            lookup = self._lookup = Lookup(self._host)
            await Offload(lookup.run)
        await wait_for(lookup.done, closed, until=deadline)

        if not lookup.addresses:
            cause = lookup.failure if lookup.done.is_set() else "no answer in time"
            raise OSError(f"cannot resolve {self._host}: {cause}")
        return lookup.addresses

    async def _connect(self, address: str, limit: WaitLimit) -> Connection:
        connection = Connection(address)
        try:
            await connection.connect(self._port, limit)
            if self._tls:
                await connection.start_tls(self._tls, self._host, limit)
        except BaseException:
            self._failed_at[address] = monotonic()
            connection.close()
            raise
        return connection
