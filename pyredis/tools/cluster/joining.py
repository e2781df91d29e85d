"""What the commands that change a cluster share: reaching a new node, and waiting."""

import socket
import time
from collections.abc import Callable, Sequence
from typing import Final

from pyredis.local.waiting import WaitTimeoutError, wait_until
from pyredis.protocol.client.blocking import Client, ResponseError, Target, TransportError
from pyredis.tools.console import ToolError

POLL_S: Final = 0.2
_REFUSED_S: Final = 3.0  # A refusal that has lasted so long is not that of a passing stranger.


def resolve(host: str) -> str:
    """Return an IP address of a host; IPv4 if it has both kinds."""
    try:
        found = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except OSError as error:
        raise ToolError(f"Cannot resolve {host}: {error.strerror}") from error
    ips = [str(address[0]) for *_, address in found]
    return next((ip for ip in ips if ":" not in ip), ips[0])


def connect(target: Target, timeout_s: float) -> Client:
    """Connect to a node that may still be starting, or loading its data. Raises ClientError."""
    deadline_s = time.monotonic() + timeout_s
    is_first = True
    while True:
        try:
            client = Client(target)
            break
        except TransportError as error:
            is_absent = isinstance(error.__cause__, (ConnectionRefusedError, socket.gaierror))
            if not is_absent or time.monotonic() > deadline_s:
                raise
            if is_first:
                print(f"{error}. Trying for up to {timeout_s:g} seconds.", flush=True)
        is_first = False
        time.sleep(POLL_S)
    while str(client.request("PING")).startswith("LOADING") and time.monotonic() < deadline_s:
        time.sleep(POLL_S)
    return client


def wait_for(condition: Callable[[], bool], timeout_s: float, what: str) -> None:
    """Poll until ``condition`` holds. Raises ToolError, with ``what`` as the condition."""

    def holds() -> bool:
        try:
            return condition()
        except ResponseError as error:
            if error.reply.startswith("LOADING"):  # a replica is loading a full sync
                return False
            raise

    try:
        wait_until(holds, timeout_s, what, POLL_S)
    except WaitTimeoutError as error:
        raise ToolError(str(error)) from error


def wait_until_met(have_met: Callable[[], bool], nodes: Sequence[Client], timeout_s: float) -> None:
    """Wait for the end of the handshakes. Raises ToolError, early if a bus refuses its peers."""
    unrefused_s = time.monotonic()

    def holds() -> bool:
        nonlocal unrefused_s
        if have_met():
            return True
        refusal = next(filter(None, map(_bus_refusal, nodes)), "")
        if not refusal:
            unrefused_s = time.monotonic()
        elif time.monotonic() - unrefused_s > _REFUSED_S:
            raise ToolError(refusal)
        return False

    wait_for(holds, timeout_s, "all nodes know each other. Are their bus ports open?")


def _bus_refusal(node: Client) -> str:
    """Return why a node's bus has just refused a peer, or "". Redis does not know the question."""
    reply = node.request("CLUSTER", "WHY")
    topics = dict(zip(reply[::2], reply[1::2], strict=False)) if isinstance(reply, list) else {}
    if not isinstance(refusal := topics.get(b"bus"), bytes):
        return ""
    reason = refusal.decode("utf-8", "replace")
    return f"{node.target.name} cannot use a link of the cluster bus: {reason}"
