"""Finds the primary of a Sentinel group, and decides whether a node may start.

The Sentinels compare the replicas (``replication/copies.py``), but take a primary that returns as
it is. So that node first compares its files with the replicas, within the same bounded wait.
"""

import contextlib
import time
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from pyredis.base.quorum import majority
from pyredis.persistence.aof.manifest import SUFFIX, decode
from pyredis.persistence.metadata import is_snapshot_name, position_of
from pyredis.persistence.position import UNWRITTEN, Position, parse
from pyredis.protocol.client.blocking import Client, ClientError, ResponseError
from pyredis.protocol.client.info import parse_pairs
from pyredis.replication.copies import wait_limit_ms
from pyredis.server.process.disk import Directory
from pyredis.tools.service.settings import (
    GROUP,
    NODE_PORT,
    POLL_S,
    SENTINEL_PORT,
    Settings,
    log_once,
    node_name,
)

# A primary ends its wait before the Sentinels end theirs, or they would replace it as it starts.
WAIT_SHARE: Final = 0.8


class Answer(NamedTuple):
    """What one Sentinel reports about the group. The answer with the highest epoch is current."""

    epoch: int
    primary: str
    replicas: Mapping[str, int | None] = {}  # the offset of each, by name; None if it is down
    down_ms: int = 0  # for how long the primary has been down
    limit_ms: int = 0  # the longest wait for a better copy (ha-data-wait)
    sentinel: str = ""


class Replica(NamedTuple):
    """What a replica that has loaded its data reports about itself."""

    position: Position | None
    uptime_ms: int
    has_restarted: bool  # and has had no primary since


class Wait(Exception):
    """The server must not start yet. The message gives the reason."""


class Replace(Wait):
    """The primary must not start, because a replica has more data."""


def ask_primary(sentinel: Client, group: str) -> tuple[int, tuple[str, int], dict[str, str]]:
    """Return a Sentinel's config epoch, the primary of that epoch, and all of SENTINEL MASTER."""
    state = parse_pairs(sentinel.call("SENTINEL", "MASTER", group))
    # Until its failover ends, a leader lists the old primary with the new epoch there.
    host, port = sentinel.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", group)
    return int(state["config-epoch"]), (host.decode(), int(port)), state


def ask_sentinels(settings: Settings) -> list[Answer]:
    """Return the answers of the Sentinels that can be reached."""
    answers = []
    for host in settings.sentinels:
        try:
            with settings.connect(host, SENTINEL_PORT) as client:
                epoch, address, state = ask_primary(client, GROUP)
                listed = map(parse_pairs, client.call("SENTINEL", "REPLICAS", GROUP))
                own = parse_pairs(client.call("SENTINEL", "CONFIG", "GET", "ha-data-wait"))
        except ClientError as error:
            log_once(str(error))
            continue
        replicas = {}
        for replica in listed:
            is_up = replica["flags"] == "slave"
            name = node_name(replica["ip"], replica["port"])
            replicas[name] = int(replica["slave-repl-offset"]) if is_up else None
        primary = node_name(*address)
        limit_ms = wait_limit_ms(int(own["ha-data-wait"]), int(state["down-after-milliseconds"]))
        down_ms = int(state.get("s-down-time", 0))
        answers.append(Answer(epoch, primary, replicas, down_ms, limit_ms, host))
    return answers


def ask_replicas(settings: Settings, answers: Sequence[Answer]) -> dict[str, Replica | None]:
    """Return the report of each replica that a Sentinel knows; None if it is away or loading."""
    names = {name for each in answers for name in each.replicas} - {settings.name}
    replicas: dict[str, Replica | None] = dict.fromkeys(sorted(names))
    for name in replicas:
        with contextlib.suppress(ClientError), settings.connect(name, NODE_PORT) as client:
            state = client.info()
            if state["loading"] == "0":
                replicas[name] = Replica(
                    position=parse(state.get("aof_position", "")),
                    uptime_ms=1000 * int(state["uptime_in_seconds"]),
                    has_restarted=state.get("master_link_down_since_seconds") == "-1",
                )
    return replicas


def ask_first_primary(settings: Settings) -> list[Answer]:
    """Return the primary that the first primary follows or is; nothing if it does not answer.

    If all Sentinels have lost their files, only the nodes still know of the last failover.
    """
    try:
        with settings.connect(settings.first_primary, NODE_PORT) as client:
            state = client.info("replication")
    except ClientError:
        return []  # in a new group, it waits for the Sentinels
    return [Answer(0, followed_primary(state) or settings.first_primary)]


def followed_primary(state: Mapping[str, str]) -> str:
    """Return the name of the primary in a replica's INFO; "" in that of a primary."""
    return node_name(state["master_host"], state["master_port"]) if "master_host" in state else ""


def choose_primary(settings: Settings, answers: Sequence[Answer]) -> str:
    """Return the name of the primary, which may be this node's own. Raises Wait."""
    if len(answers) < majority(len(settings.sentinels)):
        raise Wait(
            "Waiting for a majority of the Sentinels: a minority may have missed a failover."
        )
    return latest_answer(answers).primary


def latest_answer(answers: Sequence[Answer]) -> Answer:
    """Return the answer with the highest epoch. The name breaks a tie, so that all nodes agree."""
    return max(answers, key=lambda answer: (answer.epoch, answer.primary))


def compare(
    own: Position, replicas: Mapping[str, Replica | None], answers: Sequence[Answer], waited_ms: int
) -> None:
    """Raise Wait unless a primary whose files are at ``own`` may resume its role."""
    present = {name: each for name, each in replicas.items() if each is not None}
    for name, each in present.items():
        if each.position is not None and each.position.is_ahead_of(own):
            raise Replace(f"Waiting for a failover: {name} has writes that this node's files lack.")
    away = [name for name in replicas if name not in present]
    if not away or not all(each.has_restarted for each in present.values()):
        return  # with a replica that has kept running, this was no full stop
    # The Sentinels' wait began when this node was down and a replica was up.
    back_ms = max((each.uptime_ms for each in present.values()), default=0)
    passed_ms = max(waited_ms, min(back_ms, max(each.down_ms for each in answers)))
    limit_ms = WAIT_SHARE * min(each.limit_ms for each in answers)
    if passed_ms < limit_ms:
        raise Wait(
            f"Waiting at most {limit_ms / 1000:g} seconds for {' and '.join(away)}, which may have "
            f"newer data. To start now, send SENTINEL RESET {GROUP} to each Sentinel."
        )


def informed_sentinels(
    replicas: Mapping[str, Replica | None], answers: Sequence[Answer]
) -> list[str]:
    """Return the Sentinels that wait for the primary, although they have compared all replicas."""
    offsets = {
        name: each.position.offset if each.position else 0
        for name, each in replicas.items()
        if each is not None and each.has_restarted
    }
    if len(offsets) < len(replicas):
        return []  # one may still come, or has kept running and is promoted without a wait
    return [each.sentinel for each in answers if each.down_ms and each.replicas == offsets]


def own_position(manifest: Path) -> Position | None:
    """Return the position of an AOF's writes. A restored base has none, and so always wins."""
    names = [part.name for part in decode(manifest.read_bytes()).increments]
    position = position_of(Directory(str(manifest.parent)), names)
    return None if position == UNWRITTEN else position


def wait_for_primary(settings: Settings) -> str:
    """Return the name of the primary, once this node may start. Raises OSError or ManifestError."""
    manifest = next(Path().glob(f"appendonlydir/[!.]*{SUFFIX}"), None)
    has_snapshot = any(is_snapshot_name(path.name) for path in Path().iterdir())
    has_data = has_snapshot or any(Path().glob(f"*/*{SUFFIX}"))
    own = own_position(manifest) if manifest else None
    since_s = None
    while True:
        answers = ask_sentinels(settings)
        try:
            primary = choose_primary(settings, answers)
            if primary != settings.name:
                return primary
            if since_s is None:
                since_s = time.monotonic()
            replicas = ask_replicas(settings, answers)
            if replicas and not has_data:
                raise Replace(
                    "Waiting for a failover: as an empty primary this node would erase its "
                    f"replicas. If none has data, send SENTINEL RESET {GROUP} to each Sentinel."
                )
            if own is not None:
                compare(own, replicas, answers, int(1000 * (time.monotonic() - since_s)))
            return primary
        except Wait as reason:
            log_once(str(reason))
            if isinstance(reason, Replace):
                # Only one is asked, since this failover has no election.
                request_failover(settings, informed_sentinels(replicas, answers)[:1])
        time.sleep(POLL_S)


def request_failover(settings: Settings, sentinels: Iterable[str], *options: str) -> None:
    """Ask these Sentinels in turn, until one begins a failover or has one in progress."""
    for host in sentinels:
        try:
            with settings.connect(host, SENTINEL_PORT) as client:
                client.call("SENTINEL", "FAILOVER", GROUP, *options)
        except ClientError as error:
            log_once(str(error))
            if not (isinstance(error, ResponseError) and error.reply.startswith("INPROG")):
                continue
        return
