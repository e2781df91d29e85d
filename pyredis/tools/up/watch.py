"""Polls the state of a group's nodes, with one thread per node.

An unresponsive node blocks only its own thread. The latest results are in ``Watch.seen``, which any
thread may read.

A replica's lag is computed from the offset that its primary had *before* the replica was polled. A
replica that keeps up therefore shows 0, and not the bytes written between two polls.
"""

import threading
import time
from collections.abc import Callable, Iterable
from typing import Final, NamedTuple

from pyredis.local import NodeSpec
from pyredis.protocol.client.blocking import Client, ClientError, ResponseError
from pyredis.protocol.client.info import parse_info, parse_pairs
from pyredis.protocol.nodes import read_line
from pyredis.tools.up.layout import Layout

PERIOD_S: Final = 0.5
START_PERIOD_S: Final = 0.1  # while there is no answer
TIMEOUT_S: Final = 1.0


class ClusterStatus(NamedTuple):
    """A cluster node's view of itself and of the cluster."""

    slots: tuple[str, ...]  # its own, as ranges
    epoch: int
    is_served: bool  # cluster_state is ok
    down: tuple[str, ...]  # addresses of the nodes that are flagged PFAIL or FAIL
    failed: tuple[str, ...] = ()  # those that are flagged FAIL


class RaftStatus(NamedTuple):
    """A member's view of its Raft group, from INFO raft."""

    role: str  # "leader", "follower" or "candidate"; "recovering" while it may not vote
    term: int
    leader: str  # an address, or ""
    last_index: int
    commit_index: int


class ServerStatus(NamedTuple):
    """The polled state of a data server."""

    primary: str  # the address that it follows; "" if it is a primary
    offset: int
    lag: int | None  # bytes behind the primary, as far as is known
    link: str  # to the primary: "up", "down", "sync"
    keys: int
    member: ClusterStatus | None = None
    raft: RaftStatus | None = None


class SentinelStatus(NamedTuple):
    """A Sentinel's view of the monitored primary, its replicas and the other Sentinels."""

    primary: str
    epoch: int
    down: tuple[str, ...]  # addresses
    is_odown: bool  # the primary is ODOWN


class ClientStatus(NamedTuple):
    """The results of a client of ``load.py`` so far."""

    rate: int = 0  # 0 while it is stopped
    acknowledged: int = 0
    lost: int = 0
    outages_us: tuple[int, ...] = ()  # the lengths of those that are over
    waiting_us: int = 0  # the length of the current outage
    error: str = ""  # of its last write


Observation = ServerStatus | SentinelStatus | str
"""The result of a poll. A str is an error reply, or "" for no answer."""


class Watch:
    """The threads that poll all nodes of a group and subscribe to its Sentinels' events."""

    def __init__(self, layout: Layout, on_message: Callable[[NodeSpec, str, str], None]) -> None:
        """``on_message`` is called with the Sentinel, the channel and the text of each event."""
        self.seen: dict[str, Observation] = {node.name: "" for node in layout.nodes}
        self._layout = layout
        self._on_message = on_message

    def start(self) -> None:
        """Start the threads, which run until the program exits."""
        for node in self._layout.nodes:
            threading.Thread(target=self._poll_forever, args=(node,), daemon=True).start()
            if node.is_sentinel:
                threading.Thread(target=self._subscribe_forever, args=(node,), daemon=True).start()

    def poll_once(self, node: NodeSpec) -> None:
        """Poll a node on the caller's thread, and leave no connection open."""
        try:
            with Client(node.target, TIMEOUT_S) as client:
                self.seen[node.name] = self._poll(node, client)
        except ResponseError as error:
            self.seen[node.name] = str(error.reply)
        except ClientError:
            self.seen[node.name] = ""

    def forget(self, node: NodeSpec) -> None:
        """Discard a node's last poll result, because the node is being restarted."""
        self.seen[node.name] = ""

    def _poll_forever(self, node: NodeSpec) -> None:
        client: Client | None = None
        while True:
            is_new = client is None
            try:
                if client is None:
                    client = Client(node.target, TIMEOUT_S)
                self.seen[node.name] = self._poll(node, client)
            except ResponseError as error:
                self.seen[node.name] = str(error.reply)
            except ClientError:
                if client is not None:
                    client.close()
                client = None
                if not is_new:
                    continue  # Sentinel ends all connections to a server whose role it changes
                self.seen[node.name] = ""
            time.sleep(PERIOD_S if self.seen[node.name] else START_PERIOD_S)

    def _poll(self, node: NodeSpec, client: Client) -> Observation:
        if node.is_sentinel:
            name = self._layout.group_name
            return parse_sentinel(
                client.call("SENTINEL", "MASTER", name),
                client.call("SENTINEL", "REPLICAS", name),
                client.call("SENTINEL", "SENTINELS", name),
            )
        offsets = {
            each.endpoint: seen.offset
            for each in self._layout.servers
            if isinstance(seen := self.seen[each.name], ServerStatus)
        }
        seen = parse_server(client.info("replication"), client.info("keyspace"), offsets)
        if self._layout.kind == "cluster":
            nodes = client.call("CLUSTER", "NODES")
            info = client.call("CLUSTER", "INFO")
            seen = seen._replace(member=parse_member(nodes.decode(), info.decode()))
        elif self._layout.kind == "raft":
            seen = seen._replace(raft=parse_raft(client.info("raft")))
        return seen

    def _subscribe_forever(self, node: NodeSpec) -> None:
        while True:
            try:
                client = Client(node.target, None)
                client.request("PSUBSCRIBE", "*")
                while True:
                    _, _, channel, message = client.read()
                    self._on_message(node, channel.decode(), message.decode())
            except ClientError:
                time.sleep(START_PERIOD_S)


def parse_server(
    replication: dict[str, str], keyspace: dict[str, str], offsets: dict[str, int]
) -> ServerStatus:
    """Build a server's state from its INFO sections.

    ``offsets`` holds the previously polled replication offset of each server, by address.
    """
    keys = sum(int(value.split(",")[0].removeprefix("keys=")) for value in keyspace.values())
    if replication["role"] == "master":
        offset = int(replication["master_repl_offset"])
        return ServerStatus(primary="", offset=offset, lag=None, link="", keys=keys)
    primary = f"{replication['master_host']}:{replication['master_port']}"
    offset = int(replication["slave_repl_offset"])
    lag = max(0, offsets[primary] - offset) if primary in offsets else None
    is_syncing = replication["master_sync_in_progress"] == "1"
    link = "sync" if is_syncing else replication["master_link_status"]
    return ServerStatus(primary, offset, lag, link, keys)


def parse_member(nodes: str, info: str) -> ClusterStatus:
    """Build a cluster node's view from its replies to CLUSTER NODES and CLUSTER INFO."""
    slots: tuple[str, ...] = ()
    epoch = 0
    down = []
    failed = []
    for line in map(read_line, nodes.splitlines()):
        if "myself" in line.flags:
            slots = line.ranges
            epoch = line.config_epoch
        elif line.flags & {"fail", "fail?"}:
            down.append(line.address)
            if "fail" in line.flags:
                failed.append(line.address)
    is_ok = parse_info(info).get("cluster_state") == "ok"
    return ClusterStatus(slots, epoch, is_ok, tuple(sorted(down)), tuple(sorted(failed)))


def parse_raft(info: dict[str, str]) -> RaftStatus:
    """Build a member's view from its reply to INFO raft."""
    role = info["raft_role"] if info["raft_may_vote"] == "1" else "recovering"
    return RaftStatus(
        role,
        term=int(info["raft_term"]),
        leader=info["raft_leader"],
        last_index=int(info["raft_last_index"]),
        commit_index=int(info["raft_commit_index"]),
    )


def parse_sentinel(
    primary: list[bytes], replicas: Iterable[list[bytes]], peers: Iterable[list[bytes]]
) -> SentinelStatus:
    """Build a Sentinel's view from its replies to SENTINEL MASTER, REPLICAS and SENTINELS."""
    first = parse_pairs(primary)
    members = [first, *map(parse_pairs, replicas), *map(parse_pairs, peers)]
    return SentinelStatus(
        _address(first),
        int(first["config-epoch"]),
        tuple(_address(each) for each in members if "s_down" in each["flags"].split(",")),
        "o_down" in first["flags"].split(","),
    )


def _address(fields: dict[str, str]) -> str:
    return f"{fields['ip']}:{fields['port']}"
