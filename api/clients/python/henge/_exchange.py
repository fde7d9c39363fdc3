"""One HTTP request and its response. Times are in seconds."""

import errno
import json
import ssl
from collections import deque
from collections.abc import Mapping
from contextlib import suppress
from time import monotonic

from ._client import Client, Node
from ._connection import Connection, WaitLimit
from ._errors import HengeError
from ._http import Response, encode_request
from ._signals import Signal
from ._wire import Record

# Allows for 64 MiB of siblings in base64, plus their metadata.
MAX_RECORD_BYTES = 96 << 20
NO_FILES = (
    "the process has reached its limit of open files, and each open feed or listing needs one; raise it with ulimit -n"
)


def parse_record(node: Node, text: bytes) -> Record:
    """Parse a JSON object from a node's response."""
    try:
        return {**json.loads(text)}
    except (ValueError, TypeError) as error:
        raise node.error("bad_response", "the response is not a JSON object") from error


def check_size(node: Node, data: bytearray) -> None:
    if len(data) > MAX_RECORD_BYTES:
        raise node.error("bad_response", f"the response exceeds {MAX_RECORD_BYTES} bytes", retryable=False)


class Exchange:
    """A request to one node. All its failures are HengeErrors. Call `connect` and `send`, read, and call `close`."""

    def __init__(self, client: Client, node: Node, closed: Signal) -> None:
        self.status = 0
        self.headers: Mapping[str, str] = {}  # those of the response, once they have arrived
        self.has_timed_out = False
        self._client = client
        self._node = node
        self._closed = closed
        self._sent_at = 0.0
        self._connection: Connection | None = None
        self._response: Response | None = None
        self._lines: deque[bytes] = deque()
        self._partial_line = bytearray()

    async def connect(self, limit: WaitLimit, lookup_deadline: float) -> None:
        """Obtain the connection for `send`. This is a separate step, so that a deadline need not cover handshakes."""
        try:
            self._connection = await self._node.pool.get(limit, lookup_deadline)
        except OSError as error:
            raise self._translate(error, "none") from error

    async def send(self, method: str, path: str, headers: Mapping[str, str], body: bytes, limit: WaitLimit) -> None:
        """Send the request, and return when the header of a successful response has arrived."""
        assert self._connection
        pool = self._node.pool
        headers = {"Host": pool.authority, **self._client._headers, **headers}
        request = encode_request(method, pool.path_prefix + path, headers, body)

        self._sent_at = monotonic()
        self._response = Response(self._connection, limit)
        try:
            # A node that rejects a request may close the connection before it has read the body.
            with suppress(BrokenPipeError, ConnectionResetError, ssl.SSLEOFError):
                await self._connection.send(request, limit)
            await self._response.read_header()
        except OSError as error:
            raise self._fail(error) from error

        self._record_response(self._response)
        await self._check_status(self._response)

    async def read_body(self) -> bytes:
        body = bytearray()
        while part := await self._read():
            body += part
            check_size(self._node, body)
        return bytes(body)

    async def read_record(self) -> Record | None:
        """Return the next complete line of an NDJSON response, or None at its end. A heartbeat is an empty record."""
        while not self._lines:
            part = await self._read()
            if not part:
                return None

            *lines, rest = part.split(b"\n")
            if lines:
                lines[0] = bytes(self._partial_line) + lines[0]
                self._partial_line.clear()
            self._lines.extend(lines)
            self._partial_line += rest
            check_size(self._node, self._partial_line)
        return parse_record(self._node, self._lines.popleft() or b"{}")

    def close(self) -> None:
        """Release the connection, if there is one."""
        connection = self._connection
        is_idle = self._response is not None and self._response.leaves_connection_idle
        self._connection = None
        self._response = None  # its limit refers to the call, and a cycle would keep a discarded client connected
        if not connection:
            return

        if is_idle and connection.may_have_sent and not self._closed.is_set():
            self._node.pool.put(connection)
        else:
            connection.close()

    async def _read(self) -> bytes:
        assert self._response
        try:
            return await self._response.read()
        except OSError as error:
            raise self._fail(error) from error

    def _fail(self, error: OSError) -> HengeError:
        assert self._connection
        if not self._closed.is_set():
            self._record_broken(self._connection)

        # A node does not apply a request whose last byte is missing.
        return self._translate(error, "unknown" if self._connection.may_have_sent else "none")

    def _record_broken(self, connection: Connection) -> None:
        self._node.pool.avoid(connection.address)
        if not connection.is_reused:
            return

        # When the client's address changes, all its connections die, and each retry would take the next of them.
        self._node.pool.clear()
        for node in self._client._nodes:
            node.pool.discard_idle(self._sent_at)

    def _record_response(self, response: Response) -> None:
        self.status = response.status
        self.headers = response.headers
        millis = response.headers.get("Henge-Time", "")
        self._node.record_response(self._sent_at, int(millis) / 1000 if millis.isdecimal() else None)

        # From now on, the nodes of other clusters reject this client's requests.
        if cluster := response.headers.get("Henge-Cluster"):
            self._client._headers.setdefault("Henge-Cluster", cluster)

    async def _check_status(self, response: Response) -> None:
        headers = response.headers
        if code := headers.get("Henge-Problem"):
            problem = parse_record(self._node, await self.read_body())
            if code == "wrong_cluster":
                problem["detail"] = f"{problem.get('detail')}; if the cluster was rebuilt, create a new Client"
            raise HengeError({**problem, "code": code, "context": headers.get("Henge-Context")})

        is_from_node = "Henge-Cluster" in headers or "Henge-Acks" in headers
        if response.status <= 300 and is_from_node:
            return

        detail = f"status {response.status} from a proxy or a server other than Henge"
        if response.status == 400 and self._node.url.startswith("http:"):
            detail += "; if the node uses TLS, use https:// in its URL"
        is_rejection = response.status in (400, 401, 403, 413, 431)  # another attempt would fare no better
        outcome = "none" if is_rejection else "unknown"
        raise self._node.error("bad_response", detail, outcome=outcome, retryable=not is_rejection)

    def _translate(self, error: Exception, outcome: str) -> HengeError:
        if isinstance(error, ssl.SSLCertVerificationError):
            detail = f'{error}; check the host name, and that the ca file has the output of "henge ca"'
            return self._node.error("bad_certificate", detail, outcome=outcome)

        if isinstance(error, OSError) and error.errno == errno.EMFILE:
            return HengeError({"code": "unreachable", "detail": NO_FILES, "outcome": outcome, "retryable": True})

        self.has_timed_out = isinstance(error, TimeoutError)
        if self.has_timed_out:
            return self._node.error("timeout", "no response in time", outcome=outcome)
        return self._node.error("unreachable", str(error), outcome=outcome)
