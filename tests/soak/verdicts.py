"""The verdicts of ``pyredis doctor`` and ``pyredis why``, compared with what a crash then does.

    python -m tests.soak verdicts --seeds 1..80 --jobs 4
    python -m tests.soak verdicts --seeds 1..80 --jobs 4 --redis    every process is Redis'

Each seed starts a Sentinel group or a cluster of real processes, with up to two ordinary mistakes.
Both tools are asked, and the primary is killed. The group *survives* if another node then has the
last write and accepts a new one, and if the old primary, once it is back, and the replicas that
were connected to it all follow that node.

The doctor is wrong if it says yes and the group does not survive, if it says no and the group does,
or if it does not say yes to a group without a mistake. ``why`` is wrong if all Sentinels say that
no failover is possible and one follows, or if it still sees no problem when none has followed.
"""

import argparse
import contextlib
import io
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from pathlib import Path
from random import Random
from typing import Final, NamedTuple

import trustme

from compat import environments
from pyredis import local
from pyredis.local import GROUP_NAME, Member, NodeSpec, Program, layout
from pyredis.local.groups import follows
from pyredis.protocol.client.blocking import ClientError, Target
from pyredis.tools import why
from pyredis.tools.doctor.command import Report, diagnose
from pyredis.tools.doctor.facts import Level

TIMEOUT_MS: Final = 1500  # down-after-milliseconds, or cluster-node-timeout
SETTLE_S: Final = 6  # Sentinels find each other, and see who does not answer
FAILOVER_S: Final = 25  # enough for two split votes
REJOIN_S: Final = 35  # Redis' Sentinels demote a former primary within 20 s
KEY: Final = "{3560}key"  # in the slot 0
PASSWORD: Final = "secret"
_SENTINEL_RIGHTS: Final = (
    "allchannels +multi +exec +ping +info +role +subscribe +publish +slaveof +config|rewrite "
    "+client +script|kill"
)


class Mistake(NamedTuple):
    """Lines that are added to the files of some members, or an action on these while they run."""

    name: str
    who: str  # primary, replica (the first), replicas, nodes, sentinel, two sentinels or sentinels
    what: str  # a directive; "kill"; or, after "> ", a command that is sent just before the crash
    needs: str = ""  # what the group must use: password, acl or tls
    kinds: tuple[str, ...] = ("sentinel",)


_BOTH: Final = ("sentinel", "cluster")
_CLUSTER: Final = ("cluster",)
MISTAKES: Final = (
    Mistake("no masterauth", "primary", 'masterauth ""', "password", _BOTH),
    Mistake("an old masterauth", "primary", "masterauth old", "acl", _BOTH),
    Mistake("a wrong masterauth", "replica", "masterauth wrong", "password", _BOTH),
    Mistake("a wrong masterauth", "replicas", "masterauth wrong", "password", _BOTH),
    Mistake("a wrong auth-pass", "sentinel", "sentinel auth-pass mymaster wrong", "password"),
    Mistake("a wrong auth-pass", "sentinels", "sentinel auth-pass mymaster wrong", "password"),
    Mistake("a wrong sentinel-pass", "sentinel", "sentinel sentinel-pass wrong", "acl"),
    Mistake("a wrong sentinel-pass", "sentinels", "sentinel sentinel-pass wrong", "acl"),
    Mistake("no right to PSYNC", "replicas", "> ACL SETUSER replica -psync", "acl", _BOTH),
    Mistake("a disabled user", "replicas", "> ACL SETUSER replica off", "acl", _BOTH),
    Mistake("no right to SLAVEOF", "nodes", "> ACL SETUSER sentinel -slaveof", "acl"),
    Mistake("no right to rewrite", "replicas", "> ACL SETUSER sentinel -config", "acl"),
    Mistake("no right to kill", "replicas", "> ACL SETUSER sentinel -client|kill", "acl"),
    Mistake("no right to ask for votes", "sentinels", "> ACL SETUSER sentinel -sentinel", "acl"),
    Mistake("no right to ask for votes", "sentinel", "> ACL SETUSER sentinel -sentinel", "acl"),
    Mistake("no tls-replication", "primary", "tls-replication no", "tls", _BOTH),
    Mistake("no tls-replication", "replica", "tls-replication no", "tls", _BOTH),
    Mistake("no tls-replication", "sentinels", "tls-replication no", "tls"),
    Mistake("a quorum of 3", "sentinels", "> SENTINEL SET mymaster quorum 3"),
    Mistake("a quorum of 4", "sentinels", "> SENTINEL SET mymaster quorum 4"),
    Mistake("a quorum of 1", "sentinels", "> SENTINEL SET mymaster quorum 1"),
    Mistake("priority 0", "replica", "replica-priority 0"),
    Mistake("priority 0", "replicas", "replica-priority 0"),
    Mistake("no failover", "replica", "cluster-replica-no-failover yes", "", _CLUSTER),
    Mistake("no failover", "replicas", "cluster-replica-no-failover yes", "", _CLUSTER),
    Mistake("too many required replicas", "replicas", "min-replicas-to-write 2", "", _BOTH),
    Mistake("one required replica", "replicas", "min-replicas-to-write 1", "", _BOTH),
    Mistake("not running", "replica", "kill", "", _BOTH),
    Mistake("not running", "replicas", "kill", "", _BOTH),
    Mistake("not running", "sentinel", "kill"),
    Mistake("not running", "two sentinels", "kill"),
    Mistake("detached", "replica", "> REPLICAOF 127.0.0.1 1"),
    Mistake("detached", "replicas", "> REPLICAOF 127.0.0.1 1"),
    Mistake("a wrong announced port", "sentinel", "sentinel announce-port {unused}"),
    Mistake("a wrong announced port", "sentinels", "sentinel announce-port {unused}"),
    Mistake("a wrong announced port", "replicas", "replica-announce-port {unused}"),
    Mistake("a wrong bus port", "replica", "cluster-announce-bus-port {unused}", "", _CLUSTER),
    Mistake("a wrong bus port", "replicas", "cluster-announce-bus-port {unused}", "", _CLUSTER),
    Mistake("not monitoring", "sentinel", "> SENTINEL REMOVE mymaster"),
    Mistake("not monitoring", "two sentinels", "> SENTINEL REMOVE mymaster"),
)


class Case(NamedTuple):
    """A group and its mistakes."""

    seed: int
    kind: str
    replicas: int  # of the primary that is killed
    shards: int
    features: frozenset[str]  # of password, acl and tls
    mistakes: tuple[Mistake, ...]

    @property
    def is_sound(self) -> bool:
        return not self.mistakes and self.shards != 2

    def __str__(self) -> str:
        parts = [f"{self.shards} shards" if self.kind == "cluster" else "Sentinel"]
        parts += [f"{self.replicas} replicas", *sorted(self.features)]
        mistakes = "; ".join(f"{each.who}: {each.name}" for each in self.mistakes)
        return f"seed {self.seed} ({', '.join(parts)}) {mistakes or 'no mistake'}"


def draw(seed: int) -> Case:
    """Return the case of a seed. Any 64 seeds in a row have every mistake in each kind of group."""
    rng = Random(seed)
    firsts = [(kind, [each]) for each in MISTAKES for kind in each.kinds]
    firsts += [(_BOTH[at % 2], []) for at in range(64 - len(firsts))]
    kind, mistakes = firsts[seed * 27 % 64]
    if mistakes and rng.random() < 0.45:
        others = [each for each in MISTAKES if kind in each.kinds and each not in mistakes]
        mistakes = [*mistakes, rng.choice(others)]
    features = {each.needs for each in mistakes if each.needs}
    features |= {each for each in ("password", "acl", "tls") if rng.random() < 0.25}
    shards = 1 if kind == "sentinel" else 2 if rng.random() < 0.1 else 3
    return Case(seed, kind, rng.choice((1, 2, 2)), shards, frozenset(features), tuple(mistakes))


# Building the group


def _nodes(case: Case, server: Program, sentinel: Program, folder: Path) -> list[NodeSpec]:
    """Return the members of a case's group, with the mistakes in their files."""
    has_password = bool(case.features & {"password", "acl"})
    login = Target(password=PASSWORD * has_password)
    if "tls" in case.features:
        authority = trustme.CA()
        authority.cert_pem.write_to_path(folder / "ca.pem")
        authority.issue_cert(local.HOST).private_key_and_cert_chain_pem.write_to_path(
            folder / "server.pem"
        )
        login = login._replace(tls=True, ca_file=str(folder / "ca.pem"))

    def placed(program: Program, count: int) -> list[NodeSpec]:
        return [NodeSpec(program, local.free_cluster_port(), login=login) for _ in range(count)]

    first = placed(server, 1 + case.replicas)
    if case.kind == "cluster":
        others = [placed(server, 2) for _ in range(case.shards - 1)]
        nodes = layout.clustered([first, *others], TIMEOUT_MS)
    else:
        servers = layout.replicated(first)
        nodes = [*servers, *layout.monitoring(placed(sentinel, 3), servers, 2, TIMEOUT_MS, 3000)]
    ports = [each.port for each in first]
    nodes.sort(key=lambda node: ports.index(node.port) if node.port in ports else len(ports))
    configured = []
    for node in nodes:
        # Sentinels find the other members themselves, as those that an operator starts do.
        lines = [line for line in node.directives if not line.startswith("sentinel known-")]
        lines += _security(case, node, folder)
        if case.kind == "cluster" and "acl" in case.features and server == local.PYREDIS:
            lines.append("cluster-secret despite-a-wrong-masterauth")
        if node.port in ports[2:]:  # so that the replica that is promoted is not left to chance
            lines.append("replica-priority 200")
        for mistake in case.mistakes:
            is_directive = mistake.what != "kill" and not mistake.what.startswith("> ")
            if is_directive and node in _chosen(case, mistake, nodes):
                lines.append(mistake.what.format(unused=local.free_port()))
        configured.append(node._replace(directives=tuple(lines)))
    return configured


def _security(case: Case, node: NodeSpec, folder: Path) -> Iterator[str]:
    """Yield the lines with which a member correctly uses passwords, users and TLS."""
    if "tls" in case.features:
        yield from ("port 0", f"tls-port {node.port}", "tls-auth-clients no", "tls-replication yes")
        yield from (f"tls-{kind}-file {folder / 'server.pem'}" for kind in ("cert", "key"))
        yield f"tls-ca-cert-file {folder / 'ca.pem'}"
        yield from ["tls-cluster yes"] * (case.kind == "cluster")
    if "acl" in case.features:
        yield f"user default on >{PASSWORD} allkeys allchannels +@all"
        if node.is_sentinel:
            yield "user sentinel on >peer allchannels +@all"
            yield from ("sentinel sentinel-user sentinel", "sentinel sentinel-pass peer")
            yield f"sentinel auth-user {GROUP_NAME} sentinel"
            yield f"sentinel auth-pass {GROUP_NAME} monitor"
        else:
            yield f"user sentinel on >monitor {_SENTINEL_RIGHTS}"
            yield "user replica on >copy +psync +replconf +ping"
            yield from ("masteruser replica", "masterauth copy")
    elif "password" in case.features:
        yield f"requirepass {PASSWORD}"
        setting = f"sentinel auth-pass {GROUP_NAME}" if node.is_sentinel else "masterauth"
        yield f"{setting} {PASSWORD}"


def _chosen(case: Case, mistake: Mistake, nodes: list[NodeSpec]) -> list[NodeSpec]:
    """Return the members that have a mistake. ``nodes`` begins with the primary's shard."""
    shard, sentinels = nodes[: 1 + case.replicas], [node for node in nodes if node.is_sentinel]
    return {
        "primary": shard[:1],
        "replica": shard[1:2],
        "replicas": shard[1:],
        "nodes": shard,
        "sentinel": sentinels[-1:],
        "two sentinels": sentinels[-2:],
        "sentinels": sentinels,
    }[mistake.who]


def _victims(case: Case, group: local.LocalGroup, prefix: str) -> Iterator[tuple[Member, Mistake]]:
    """Yield each running member with each of its mistakes whose action has this prefix."""
    nodes = [each.node for each in group.members]
    for mistake in case.mistakes:
        for member in group.members if mistake.what.startswith(prefix) else ():
            if member.is_up and member.node in _chosen(case, mistake, nodes):
                yield member, mistake


# The experiment


class Result(NamedTuple):
    """What the tools have said, and what has happened."""

    case: Case
    report: Report
    failure: str  # how the group has failed; "" if it has survived
    why_is_wrong: bool
    logs: str  # No seed repeats the timing, so only these can explain a wrong verdict.

    @property
    def judgment(self) -> str:
        verdict = self.report.verdict
        if verdict == ("yes" if self.failure else "no") or (
            self.case.is_sound and verdict != "yes"
        ):
            return "WRONG: doctor"
        if self.why_is_wrong:
            return "WRONG: why"
        return f"the doctor says {verdict}, and the group {'fails' if self.failure else 'survives'}"


def run(case: Case, uses_redis: bool = False) -> Result:
    """Start a case's group, ask the tools, and kill its primary."""
    server, sentinel = local.PYREDIS, local.PYREDIS_SENTINEL
    if uses_redis:
        server = (environments.installed_reference() or sys.exit("Run compat.environments first"),)
        sentinel = ("sh", "-c", 'exec "$0" "$@" --sentinel', *server)
    with (
        tempfile.TemporaryDirectory() as folder,
        contextlib.closing(local.LocalGroup(_nodes(case, server, sentinel, Path(folder)))) as group,
    ):
        primary, *replicas = group.members[: 1 + case.replicas]
        _start(group, primary, replicas)
        time.sleep(SETTLE_S)
        if killed := [member for member, _ in _victims(case, group, "kill")]:
            for member in killed:
                member.kill()
            time.sleep(2 * TIMEOUT_MS / 1000)
        for member, mistake in _victims(case, group, "> "):
            with contextlib.suppress(ClientError):  # the other mistake may have removed the group
                member.call(*mistake.what.split()[1:])
        connected = [each for each in replicas if each.is_up and follows(each, primary)]
        primary.call("SET", KEY, "old")
        primary.call("WAIT", len(connected), 500)
        entry = (group.sentinels or [primary])[0]
        is_ruled_out = not uses_redis and _is_ruled_out(_why(entry))
        # A server leads to its Sentinels only by a wait, in which these may repair a mistake.
        is_late = any(each.what.startswith("> ") for each in case.mistakes)
        report = diagnose((primary if case.seed % 2 and not is_late else entry).target)
        primary.kill()
        successor = _wait(lambda: next(filter(_is_primary, replicas), None), FAILOVER_S)
        if successor is None:
            witness = next(each for each in (*group.sentinels, *group.servers) if each.is_up)
            is_blind = not uses_redis and _sees_no_problem(_why(witness))
            return Result(case, report, "no failover", is_blind, _logs(group))
        failure = _aftermath(primary, successor, connected)
        return Result(case, report, failure, is_ruled_out, _logs(group))


def _logs(group: local.LocalGroup) -> str:
    return "\n".join(
        f"    {member}: {line}"
        for member in group.members
        for line in member.read_log().splitlines()
    )


def _run_in_worker(case: Case, uses_redis: bool) -> Result:
    try:
        return run(case, uses_redis)
    except ClientError as error:
        # The parent cannot unpickle this exception, and would report only a broken pool.
        raise RuntimeError(f"{case}: {error}") from error


def _start(group: local.LocalGroup, primary: Member, replicas: list[Member]) -> None:
    for members in ([primary], group.servers[1:], group.sentinels):
        for each in members:
            each.launch()
        for each in members:
            each.wait_until_ready()
        if members and members[0] in replicas:  # or the Sentinels would find these 10 s later
            _wait(lambda: all(follows(each, primary) for each in replicas), 4)


def _aftermath(old: Member, new: Member, connected: list[Member]) -> str:
    """Return what goes wrong after a promotion, or ""."""
    if not _wait(lambda: new.call("SET", f"{KEY}2", "new"), 15):
        return "the new primary refuses writes"
    if new.call("GET", KEY) != b"old":
        return "a write is lost"
    old.start()
    for name, members in ("the old primary", [old]), ("a replica", connected):
        for each in members:
            if each is not new and not _wait(partial(follows, each, new), REJOIN_S):
                return f"{name} does not rejoin"
    return ""


def _is_primary(member: Member) -> bool:
    return member.is_up and member.call("ROLE")[0] == b"master"


def _wait(find: Callable[[], Member | object], limit_s: float) -> Member | None:
    """Return the first true result of ``find`` within a time; an error reply counts as false."""
    deadline_s = time.monotonic() + limit_s
    while time.monotonic() < deadline_s:
        with contextlib.suppress(ClientError):
            if found := find():
                return found  # type: ignore[return-value]
        time.sleep(0.2)
    return None


def _why(member: Member) -> dict[str, list[str]]:
    """Return the answers that ``pyredis why`` prints, by topic."""
    with contextlib.redirect_stdout(io.StringIO()) as output:
        for question in why.questions(member.target):
            why.show(question, is_complete=True)
    topics = (part.splitlines() for part in output.getvalue().split("\n\n")[1:])
    return {topic: [each for each in lines if each.startswith("    ")] for topic, *lines in topics}


def _is_ruled_out(answers: dict[str, list[str]]) -> bool:
    lines = answers.get("failover", [])
    return bool(lines) and all("if the primary failed now" in line for line in lines)


def _sees_no_problem(answers: dict[str, list[str]]) -> bool:
    if "state" in answers and not answers.get("suspects"):
        return all(line.strip().startswith("ok") for line in answers["state"])
    return all(line.strip().startswith("not needed") for line in answers.get("failover", []))


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--seeds", default="1..64", metavar="FIRST..LAST")
    parser.add_argument("--jobs", type=int, default=2, help="how many groups run at a time")
    parser.add_argument("--redis", action="store_true", help="run Redis' servers and Sentinels")
    options = parser.parse_args()
    first, last = map(int, options.seeds.split(".."))
    counts = Counter[str]()
    with ProcessPoolExecutor(options.jobs) as pool:
        cases = map(draw, range(first, last + 1))
        for result in pool.map(partial(_run_in_worker, uses_redis=options.redis), cases):
            counts[result.judgment] += 1
            print(f"{result.case}\n  {result.judgment}: {result.failure or 'all rejoin'}")
            for finding in result.report.findings:
                if finding.level is not Level.WARNING:
                    print(f"    {finding.level}: {finding.seen}")
            if result.judgment.startswith("WRONG"):
                print(result.logs)
            sys.stdout.flush()
    print(*(f"{count:4} {judgment}" for judgment, count in counts.most_common()), sep="\n")
    return int(any(judgment.startswith("WRONG") for judgment in counts))


if __name__ == "__main__":
    sys.exit(main())
