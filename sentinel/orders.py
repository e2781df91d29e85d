"""The orders that Sentinel sends to servers. Each is one transaction.

The new role is also written to the server's configuration file, and its clients are disconnected:
they have to ask Sentinel again where the primary is. Answers are not looked at, since a lost answer
says nothing; what became of an order shows in INFO, which is asked right behind it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from sentinel.instances import Node
    from sentinel.links import Link, OnReply


def follow(now_ms: int, node: Node, host: str, port: int) -> None:
    """Be a replica of that server."""
    _transaction(node.link, ("SLAVEOF", host, str(port)), *_TAIL)
    if node.holds_writes:
        resume_writes(node)
    node.expect_change(now_ms)


def promote(now_ms: int, node: Node) -> None:
    """Be a primary."""
    _transaction(node.link, ("SLAVEOF", "NO", "ONE"), *_TAIL)
    node.expect_change(now_ms)


def hold_writes(primary: Node, limit_ms: int, on_info: OnReply) -> None:
    """Let writes wait, so that replicas can catch up, until ``resume_writes`` or the limit.

    ``on_info`` gets the INFO replication of that moment.
    """
    primary.link.request("CLIENT", "PAUSE", str(limit_ms), "WRITE")
    primary.link.request("INFO", "replication", on_reply=on_info)
    primary.holds_writes = True


def resume_writes(node: Node) -> None:
    """Let writes wait no more."""
    node.link.request("CLIENT", "UNPAUSE")
    node.holds_writes = False


def hand_over(primary: Node, target: Node, timeout_ms: int, on_reply: OnReply) -> None:
    """Have a primary hand over to a replica; ``on_reply`` gets whether it has begun.

    Writes wait from now on, and go on waiting when it is done, until ``send_clients_away``:
    otherwise they would be refused by a server that is a replica by then.
    """
    host, port = primary.address_of(target)
    _transaction(
        primary.link,
        ("CLIENT", "PAUSE", str(timeout_ms + _MARGIN_MS), "WRITE"),
        ("FAILOVER", "TO", host, str(port), "TIMEOUT", str(timeout_ms)),
        on_reply=on_reply,
    )
    primary.holds_writes = True


def send_clients_away(node: Node) -> None:
    """End what ``hand_over`` has begun: the clients go, and ask where the primary is.

    They do not wait for the disk: the server writes its role to its file when they are gone.
    """
    _transaction(node.link, *_DISCONNECT, on_reply=lambda now_ms, reply: rewrite_config(node))
    resume_writes(node)


def rewrite_config(node: Node) -> None:
    """Have a server write its role to its file."""
    node.link.request("CONFIG", "REWRITE")


def abort_hand_over(primary: Node) -> None:
    """Stay the primary: give up a hand-over that has not come to its end, and take writes."""
    primary.link.request("FAILOVER", "ABORT")
    resume_writes(primary)


_MARGIN_MS: Final = 1000
_DISCONNECT: Final = (
    ("CLIENT", "KILL", "TYPE", "normal"),
    ("CLIENT", "KILL", "TYPE", "pubsub"),
)
_TAIL: Final = (("CONFIG", "REWRITE"), *_DISCONNECT)


def _transaction(link: Link, *commands: tuple[str, ...], on_reply: OnReply | None = None) -> None:
    link.request("MULTI")
    for command in commands:
        link.request(*command)
    link.request("EXEC", on_reply=on_reply)
