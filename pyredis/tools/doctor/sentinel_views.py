"""Finds the nodes and Sentinels of a group from any one of them, and what each Sentinel knows.

A data node names its primary and its replicas in INFO. It does not know its Sentinels, but these
publish their addresses on it every two seconds, and each Sentinel lists the members that it knows.
"""

import time
from typing import Final, NamedTuple

from pyredis.base.quorum import majority
from pyredis.protocol.client.blocking import Client, ClientError
from pyredis.protocol.client.info import parse_pairs
from pyredis.protocol.client.replies import text
from pyredis.tools.doctor.facts import Finding, Server, unchecked
from pyredis.tools.doctor.survey import TIMEOUT_S, Address, Survey, neighbors

_HELLO_CHANNEL: Final = "__sentinel__:hello"
_PING_AGE_MAX_MS: Final = 5000  # as in ``sentinel/rules/selection.py``


class Member(dict[str, str]):
    """The fields that a Sentinel reports for a primary, a replica or another Sentinel."""

    @property
    def address(self) -> Address:
        """The host and port at which the Sentinel connects to it."""
        return self["ip"], int(self["port"])

    @property
    def is_up(self) -> bool:
        """Whether the Sentinel gets valid replies from it. SDOWN alone may come much later."""
        is_recent = int(self["last-ok-ping-reply"]) <= _PING_AGE_MAX_MS
        return is_recent and "s_down" not in self["flags"]

    @property
    def is_connected(self) -> bool:
        """Whether it is up, and has not just closed its connections."""
        return self.is_up and "disconnected" not in self["flags"]


class View(NamedTuple):
    """What one Sentinel knows about the group."""

    sentinel: Server
    primary: Member
    replicas: list[Member]
    peers: list[Member]

    @property
    def votes_needed(self) -> int:
        """The quorum, and at least a majority of the Sentinels that this one knows."""
        return max(int(self.primary["quorum"]), majority(1 + len(self.peers)))


class GroupMembers:
    """The members of one group."""

    def __init__(self, survey: Survey, entry: Server, name: str = "") -> None:
        """Find the group of a node, or a Sentinel's group of this name. Raises ClientError."""
        self.nodes: list[Server] = []
        self.views: list[View] = []
        self.indifferent: list[Server] = []  # known as Sentinels of the group, but they deny that
        self.gaps: list[Finding] = []  # what could not be asked
        self._survey = survey
        self._asked: set[Server] = set()
        if entry.mode == "sentinel":
            self._ask(entry, name)
        else:
            self._add_nodes([entry])
        if self.nodes:
            # Sentinels do not connect to the replicas of replicas, so the primary is asked.
            self._listen(next((node for node in self.nodes if node.is_primary), self.nodes[0]))

    def _add_nodes(self, nodes: list[Server]) -> None:
        """Add these nodes, their primaries and their replicas."""
        for node in nodes:
            if node not in self.nodes:
                self.nodes.append(node)
                self._add_nodes(self._survey.reach(neighbors(node)))

    def _ask(self, sentinel: Server, name: str) -> None:
        """Add the view of a Sentinel, and those of the Sentinels that it knows."""
        if sentinel in self._asked:
            return
        self._asked.add(sentinel)
        client = self._survey.clients[sentinel]
        try:
            primaries = listed(client, "MASTERS")
            primary = next((each for each in primaries if each["name"] == name), None)
            if primary is None:
                self.indifferent.append(sentinel)
                return
            replicas = listed(client, "REPLICAS", name)
            peers = listed(client, "SENTINELS", name)
        except ClientError as failure:
            self.gaps.append(unchecked(f"The view of the Sentinel {sentinel.name}", failure))
            return
        self.views.append(View(sentinel, primary, replicas, peers))
        self._add_nodes(self._survey.reach(each.address for each in (primary, *replicas)))
        for peer in self._survey.reach(each.address for each in peers):
            self._ask(peer, name)

    def _listen(self, node: Server) -> None:
        """Find the Sentinels that are connected to a node, but unknown to those found so far."""
        client = self._survey.clients[node]
        why: object = "They are connected to it, but none could be asked"
        try:
            _, count = client.call("PUBSUB", "NUMSUB", _HELLO_CHANNEL)
            if count <= len(self.views):
                return
            deadline_s = time.monotonic() + TIMEOUT_S
            with Client(client.target, TIMEOUT_S) as listener:
                listener.call("SUBSCRIBE", _HELLO_CHANNEL)
                while len(self.views) < count and time.monotonic() < deadline_s:
                    self._on_hello(text(listener.read()[2]))
        except ClientError as failure:
            why = failure
        if not self.views:
            cure = "Give the doctor the address of a Sentinel."
            self.gaps.append(unchecked(f"The Sentinels of {node.name}", why, cure))

    def _on_hello(self, message: str) -> None:
        match message.split(","):
            case [host, port, _run_id, _epoch, name, *_] if port.isdecimal():
                if sentinel := self._survey.find((host, int(port))):
                    self._ask(sentinel, name)


def listed(client: Client, *subcommand: str) -> list[Member]:
    """Return the members in a Sentinel's reply to a subcommand. Raises ClientError."""
    return [Member(parse_pairs(each)) for each in client.call("SENTINEL", *subcommand)]
