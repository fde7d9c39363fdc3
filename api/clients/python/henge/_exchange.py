"""One HTTP request and its response. Times are in seconds."""

import json
import ssl
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from http.client import HTTPException
from time import monotonic

from urllib3 import BaseHTTPResponse, exceptions

from ._client import Client, Node
from ._connection import POLL_INTERVAL, Connection
from ._errors import HengeError
from ._wire import Record

# Allows for 64 MiB of siblings in base64, plus their metadata.
MAX_RECORD_BYTES = 96 << 20
CHUNK_BYTES = 64 << 10
NETWORK_ERRORS = (OSError, HTTPException, exceptions.HTTPError)


def parse_record(node: Node, text: bytes) -> Record:
    """Parse a JSON object from a node's response."""
    try:
        return {**json.loads(text)}
    except (ValueError, TypeError) as error:
        raise node.error("bad_response", "the response is not a JSON object") from error


def read_records(node: Node, response: BaseHTTPResponse) -> Iterator[Record]:
    """Yield the complete lines of an NDJSON response. A heartbeat is an empty record."""
    line = bytearray()
    while chunk := response.read1(CHUNK_BYTES):
        *endings, rest = chunk.split(b"\n")
        for ending in endings:
            yield parse_record(node, bytes(line) + ending or b"{}")
            line.clear()
        line += rest
        check_size(node, line)


def read_body(node: Node, response: BaseHTTPResponse) -> bytes:
    body = bytearray()
    while chunk := response.read1(CHUNK_BYTES):
        body += chunk
        check_size(node, body)
    return bytes(body)


def check_size(node: Node, data: bytearray) -> None:
    if len(data) > MAX_RECORD_BYTES:
        raise node.error("bad_response", f"the response exceeds {MAX_RECORD_BYTES} bytes", retryable=False)


class Exchange:
    """A request to one node. All its failures are HengeErrors."""

    def __init__(self, client: Client, node: Node, closed: threading.Event) -> None:
        self.headers: Mapping[str, str] = {}  # those of the response, once they have arrived
        self.has_timed_out = False
        self._client = client
        self._node = node
        self._closed = closed

    def connect(self, timeout: float) -> None:
        """Obtain the connection for `send`. This is a separate step, so that a deadline need not cover handshakes."""
        try:
            self._connection = self._node.pool.get(max(timeout, POLL_INTERVAL))
        except NETWORK_ERRORS as error:
            raise self._translate(error, "none") from error

    @contextmanager
    def send(
        self, method: str, path: str, headers: Mapping[str, str], body: bytes, wait_limit: Callable[[float], float]
    ) -> Iterator[BaseHTTPResponse]:
        """Send the request, and provide its response if it is successful."""
        pool = self._node.pool
        connection = self._connection
        headers = {"Host": pool.url.netloc or "", **self._client._headers, **headers}
        sent_at = monotonic()

        response = None
        try:
            response = connection.request(method, (pool.url.path or "") + path, headers, body, wait_limit)
            self._record_response(response, sent_at)
            self._check_status(response)
            yield response
        except HengeError:  # which is an OSError too
            raise
        except NETWORK_ERRORS as error:
            response = None
            if not self._closed.is_set():
                self._record_broken(connection, sent_at)

            # A node does not apply a request whose last byte is missing.
            raise self._translate(error, "unknown" if connection.may_have_sent else "none") from error
        finally:
            is_complete = response is not None and response.closed and connection.may_have_sent
            if is_complete and not self._closed.is_set():
                pool.put(connection)
            else:
                connection.close()

    def _record_broken(self, connection: Connection, sent_at: float) -> None:
        self._node.pool.avoid(connection.address)
        if not connection.is_reused:
            return

        # When the client's address changes, all its connections die, and each retry would take the next of them.
        self._node.pool.clear()
        for node in self._client._nodes:
            node.pool.discard_idle(sent_at)

    def _record_response(self, response: BaseHTTPResponse, sent_at: float) -> None:
        self.headers = response.headers
        millis = response.headers.get("Henge-Time", "")
        self._node.record_response(sent_at, int(millis) / 1000 if millis.isdecimal() else None)

        # From now on, the nodes of other clusters reject this client's requests.
        if cluster := response.headers.get("Henge-Cluster"):
            self._client._headers.setdefault("Henge-Cluster", cluster)

    def _check_status(self, response: BaseHTTPResponse) -> None:
        headers = response.headers
        if code := headers.get("Henge-Problem"):
            problem = parse_record(self._node, read_body(self._node, response))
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

        is_refused = isinstance(error, exceptions.NewConnectionError)  # which urllib3 derives from its TimeoutError
        self.has_timed_out = isinstance(error, TimeoutError | exceptions.TimeoutError) and not is_refused
        if self.has_timed_out:
            return self._node.error("timeout", "no response in time", outcome=outcome)
        return self._node.error("unreachable", str(error), outcome=outcome)
