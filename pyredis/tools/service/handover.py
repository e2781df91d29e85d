"""Lets a node of a Sentinel group stop without losing a write."""

import contextlib
import re
import time
from typing import Final

from pyredis.protocol.client.blocking import ClientError
from pyredis.tools.console import exit_on_signals
from pyredis.tools.service.primary import ask_sentinels, followed_primary, request_failover
from pyredis.tools.service.settings import NODE_PORT, POLL_S, Settings, log_once, node_name

HANDOVER_S: Final = 25.0  # a Sentinel learns of a new replica within 10 s; a switch takes up to 5 s
NOTICE_S: Final = 1.5  # nodes that are stopped together learn of each other within this time


def handover(settings: Settings) -> None:
    """Return when this node can stop without losing a write.

    A failure is only logged, since the node stops anyway. Cluster nodes need no help: they have
    ``auto-failover-on-shutdown``.
    """
    if settings.role != "node" or not settings.sentinels:
        return
    exit_on_signals()  # so that the priority is put back
    try:
        with settings.connect("127.0.0.1", settings.port) as client:
            # No Sentinel promotes a node with priority 0, and the others see that it is stopping.
            priority = client.config("replica-priority")
            client.call("CONFIG", "SET", "replica-priority", 0)
    except ClientError as error:
        log_once(f"No handover: {error}")
        return
    try:
        log_once(_leave(settings))
    finally:
        with (
            contextlib.suppress(ClientError),
            settings.connect("127.0.0.1", settings.port) as client,
        ):
            client.call("CONFIG", "SET", "replica-priority", priority)


def _leave(settings: Settings) -> str:
    """Hand over as a primary, and outlast a stopping primary as a replica. Return the outcome."""
    started_s = time.monotonic()
    stopping: set[str] = set()  # a node has its usual priority again just before it exits
    while (passed_s := time.monotonic() - started_s) < HANDOVER_S:
        try:
            with settings.connect("127.0.0.1", settings.port) as client:
                state = client.info("replication")
        except ClientError as error:
            return f"No handover: {error}"
        listed = re.findall(r"\bip=([^,]+),port=(\d+)", " ".join(state.values()))
        primary = followed_primary(state)
        attached = [node_name(*each) for each in listed]
        partners = [primary] if primary else attached
        stopping |= {name for name in partners if _is_stopping(settings, name)}
        if passed_s >= NOTICE_S and state["master_failover_state"] == "no-failover":
            if primary in stopping and state["master_link_status"] == "up":
                log_once(f"Waiting for {primary}, the primary, to stop first.")
            elif not primary and stopping.issuperset(attached):
                return "No handover: no replica is connected that stays."
            elif outcome := _consult_sentinels(settings, is_primary=not primary):
                return outcome
        time.sleep(POLL_S)
    return f"No handover within {HANDOVER_S:g} seconds."


def _consult_sentinels(settings: Settings, *, is_primary: bool) -> str | None:
    """Request a switch if this node is the primary. Return the outcome once it may stop.

    If the Sentinels disagree with the node, it has just been promoted or replaced, and must wait.
    """
    primaries = {answer.primary for answer in ask_sentinels(settings)}
    if not primaries:
        return "No handover: no Sentinel answers."
    if not is_primary and settings.name not in primaries:
        return f"The primary is {' or '.join(sorted(primaries))}."
    if is_primary and primaries == {settings.name}:
        request_failover(settings, settings.sentinels, "COORDINATED")
    return None


def _is_stopping(settings: Settings, name: str) -> bool:
    with contextlib.suppress(ClientError), settings.connect(name, NODE_PORT) as client:
        return client.config("replica-priority") == "0"
    return False
