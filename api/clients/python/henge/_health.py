"""Health checks, which run in the background so that no call pays for finding out that a fault persists.

Times are in seconds.
"""

import threading
from contextlib import suppress
from time import monotonic

from ._client import Client, Node
from ._connection import WaitLimit
from ._drivers import run
from ._errors import HengeError
from ._exchange import Exchange, parse_record
from ._signals import Signal

CHECK_TIMEOUT = 0.7
# The least time between two checks of a node, and the silence after which a listing starts one.
CHECK_INTERVAL = 0.5


def check_unhealthy_nodes(client: Client) -> None:
    for node in client._nodes:
        if not node.is_healthy:
            start_check(client, node)


def start_check(client: Client, node: Node) -> None:
    """Check a node, unless it has just been checked or there is no other to choose."""
    with client._lock:
        if len(client._nodes) == 1 or monotonic() < node.check_due:
            return
        node.check_due = monotonic() + 2 * CHECK_TIMEOUT + CHECK_INTERVAL
        closed = client._closed

    # The blocking client must start no event loop. Under gevent all greenlets would see it, and Django then rejects
    # every SQL query.
    with suppress(RuntimeError):  # the process cannot have another thread, so its calls probe the node
        threading.Thread(target=lambda: run(check(client, node, closed)), name="henge", daemon=True).start()


async def check(client: Client, node: Node, closed: Signal) -> None:
    """Record whether a node responds, and reaches at least half of the members."""
    exchange = Exchange(client, node, closed)
    limit = WaitLimit(lambda since: 0 if closed.is_set() else since + CHECK_TIMEOUT, closed)
    try:
        await exchange.connect(limit, monotonic() + CHECK_TIMEOUT)
        await exchange.send("GET", "/v1/cluster/layout", {}, b"", limit)
        members = parse_record(node, await exchange.read_body()).get("nodes", [])
        node.is_healthy = 2 * sum(member["up"] for member in members) >= len(members)
        if node.is_healthy:
            node.passed_at = monotonic()
    except HengeError:
        if closed.is_set():
            return

        # Only a timeout fails, because a proxy may not expose the layout, and other faults cost a call no time.
        node.is_healthy = not exchange.has_timed_out
        if exchange.has_timed_out:
            node.silent_at = monotonic()
    finally:
        exchange.close()
        node.check_due = monotonic() + CHECK_INTERVAL
