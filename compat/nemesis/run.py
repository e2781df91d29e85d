"""One run: ``python -m compat.nemesis.run FOLDER`` reads plan.json, and writes result.json.

``__main__.py`` starts it in new network, mount and PID namespaces. So no packet leaves the run, and
no process outlives it.
"""

import contextlib
import itertools
import json
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from pathlib import Path
from random import Random

from compat.environments import redis_server
from compat.nemesis import workload
from compat.nemesis.cluster import ClusterDeployment
from compat.nemesis.deployment import TAGS, Deployment, eventually
from compat.nemesis.faults import FAULTS, Episode, schedule
from compat.nemesis.history import RecordingClients
from compat.nemesis.raft import RaftDeployment
from compat.nemesis.result import OUTSIDE, Period, Result, judge, missing
from compat.nemesis.sentinel import CoordinatedDeployment, SentinelDeployment
from compat.nemesis.workload import Key, Writer
from pyredis import local
from pyredis.protocol.client.blocking import ClientError

KINDS = {"sentinel": SentinelDeployment, "cluster": ClusterDeployment, "raft": RaftDeployment}
SIDES = {
    "pyredis": ["pyredis"],
    "redis": ["redis"],
    "mixed": ["redis", "pyredis"],
    "coordinated": ["pyredis"],
}
"""The programs that the processes of a deployment run in turn."""
_CONVERGENCE_S = 60


@dataclass(frozen=True)
class Plan:
    """All that decides a run, apart from the timing of real processes."""

    kind: str
    side: str
    seed: int
    seconds: float
    faults: list[str]
    timeout_ms: int  # down-after-milliseconds, cluster-node-timeout or raft-election-timeout
    extensions: str
    checks_linearizability: bool = False  # even if the deployment does not promise to pass
    uses_modules: bool = False  # the clients also write JSON and time series

    @property
    def title(self) -> str:
        """The heading of its column, which names all that the run has and Redis lacks."""
        is_coordinated = self.side == "coordinated"
        extras = {
            "COORDINATED": is_coordinated,
            f"ha-extensions {self.extensions}": self.extensions != "none",
            "modules": self.uses_modules,
        }
        title = f"{self.kind}, {'pyredis' if is_coordinated else self.side}"
        used = ", ".join(name for name, is_used in extras.items() if is_used)
        return f"{title} with {used}" if used else title


def prepare(plan: Plan, folder: Path) -> Deployment:
    """Return the deployment of a plan, not started yet, with the servers' files in ``folder``."""
    ours = local.STAND_IN if plan.extensions == "none" else local.PYREDIS
    programs = [ours if e == "pyredis" else (redis_server(),) for e in SIDES[plan.side]]
    directives = [] if plan.extensions == "none" else [f"ha-extensions {plan.extensions}"]
    kind = CoordinatedDeployment if plan.side == "coordinated" else KINDS[plan.kind]
    deployment = kind(programs, directives)
    deployment.create(folder, plan.timeout_ms, plan.seed)
    return deployment


def run(plan: Plan, folder: Path) -> Result:
    """Carry out a plan, with the servers' files in ``folder``, and leave the logs beside that."""
    deployment = prepare(plan, folder)
    try:
        with deployment.group:
            result = _test(deployment, plan, folder.parent)
            result.defects += (crash for each in deployment.members for crash in each.crashes())
    finally:
        for member in deployment.members:
            (folder.parent / f"{member.name}.log").write_text(member.read_log(), "utf-8")
        for path in folder.glob("*.log"):
            shutil.copy(path, folder.parent)
    result.notes, result.load = deployment.notes, os.getloadavg()[0]
    return result


def _test(deployment: Deployment, plan: Plan, logs: Path) -> Result:
    keys = workload.fill(deployment, plan.uses_modules)
    if why := eventually(lambda: _difference(deployment, keys), _CONVERGENCE_S):
        raise local.StartError(f"Before the first fault: {why}")
    writers = list(_writers(deployment, keys, plan.seed))
    for writer in writers:
        writer.start()
    checks_linearizability = plan.checks_linearizability or deployment.is_linearizable
    recording_clients = RecordingClients(deployment, plan.seed) if checks_linearizability else None
    time.sleep(2)
    episodes = schedule(plan.faults, plan.seed, plan.seconds, plan.timeout_ms / 1000)
    periods = [_inflict(deployment, plan, episode) for episode in episodes]
    disorder = eventually(lambda: _settle(deployment), _CONVERGENCE_S)
    time.sleep(1.5)  # the clients find the last primary
    periods[-1] = periods[-1]._replace(end_s=time.monotonic())
    for writer in writers:
        writer.is_stopping = True
    for writer in writers:
        writer.join()
    defects = recording_clients.finish() if recording_clients else []
    disorder = disorder or eventually(deployment.disorder, 15)
    unrepaired = deployment.repair()
    disorder = disorder or unrepaired or eventually(lambda: _difference(deployment, keys), 15)

    final: dict[Key, list[int]] = {}
    lost_keys = {}
    for tag in TAGS:
        try:
            numbers, missing_ballast = workload.read(deployment.primary(tag), tag, keys)
        except ClientError as error:
            defects.append(
                f"the keys with the tag {tag} cannot be read, and are not judged: {error}"
            )
            continue
        final |= numbers
        if missing_ballast:
            lost_keys[tag] = missing_ballast
    writes = [write for writer in writers for write in writer.writes]
    # Whatever cannot be read counts as present, so that neither losses nor gaps are invented.
    for key in set(keys) - set(final):
        final[key] = [each.number for each in writes if each.key == key and each.is_acknowledged]
    result = judge(writes, final, periods, lost_keys, deployment.handoffs)
    result.disorder = result.disorder or disorder
    result.defects += defects
    result.half_moved = sorted(deployment.half_moved)
    if deployment.is_linearizable:
        digests = {each.ask("DEBUG", "DIGEST") for each in deployment.servers}
        result.defects += ["the digests differ"] if len(digests) > 1 else []
        result.defects += [f"{result.tally.lost} writes are lost"] if result.tally.lost else []
    _write_timeline(logs / "timeline.log", periods, missing(writes, final))
    return result


def _writers(deployment: Deployment, keys: list[Key], seed: int) -> Iterator[Writer]:
    """Yield two clients on the outside host, and one on each of three servers' hosts."""
    numbers = itertools.count(1)
    yield Writer(deployment, OUTSIDE, deployment.outside, keys, numbers, insists=True)
    yield Writer(deployment, f"{OUTSIDE}-wait", deployment.outside, keys, numbers, waits=True)
    for index, server in enumerate(deployment.servers[:3]):
        waits = index % 2 == seed % 2
        yield Writer(deployment, f"on-{server.name}", server.host, keys, numbers, waits=waits)


def _inflict(deployment: Deployment, plan: Plan, episode: Episode) -> Period:
    """Begin an episode's faults, end them, and rest."""
    deployment.begin_episode()
    start_s, targets, roles = time.monotonic(), [], None
    with contextlib.ExitStack() as ends:
        for index, name in enumerate(episode.faults):
            rng = Random(episode.seed + index)
            time.sleep(index * episode.offset_s)
            try:
                if roles is None or rng.random() < 0.5:  # or else both hit the same processes
                    roles = deployment.draw_roles(rng)
                targets.append(f"{roles.primary.name}/{roles.replica.name}")
                ends.enter_context(
                    FAULTS[plan.kind][name](deployment, roles, rng) or contextlib.nullcontext()
                )
            except ClientError as error:
                deployment.notes.append(f"{name}: {error}")
        time.sleep(episode.hold_s)
    # The rest begins when all processes answer, so that a slow start adds no overlap of its own.
    eventually(lambda: "" if all(each.ask("PING") for each in deployment.members) else "?", 30)
    disorder = ""
    is_plain_sentinel = plan.kind == "sentinel" and plan.extensions == "none"
    if is_plain_sentinel and any(name.startswith("erase-") for name in episode.faults):
        # Redis' Sentinel promotes an empty server if no other answers, and then all data is lost.
        disorder = eventually(deployment.disorder, _CONVERGENCE_S)
    time.sleep(episode.rest_s)
    return Period(episode.faults, " + ".join(targets), start_s, time.monotonic(), disorder)


def _settle(deployment: Deployment) -> str:
    """Return what is wrong with the roles and the links once an operator has done what is usual."""
    deployment.readmit()
    return deployment.disorder()


def _difference(deployment: Deployment, keys: list[Key]) -> str:
    """Return which replica differs from its primary, or ""."""
    for tag in TAGS:
        first, *others = deployment.copies(tag)
        contents = workload.read(first, tag, keys)
        for other in others:
            if workload.read(other, tag, keys) != contents:
                return f"{first.name} and {other.name} differ in the keys with the tag {tag}"
    return ""


def _write_timeline(path: Path, periods: list[Period], lost: set[workload.Write]) -> None:
    """List the episodes and the lost writes with the time of day, which the servers' logs have."""
    events = [(each.start_s, f"{' + '.join(each.faults)} on {each.targets}") for each in periods]
    events += (
        (w.time_s, f"  lost: {w.number} in {w.key}, {w.outcome} to {w.client}") for w in lost
    )
    origin_s = time.time() - time.monotonic()
    with path.open("w", encoding="utf-8") as file:
        for at_s, text in sorted(events):
            seconds, milliseconds = divmod(int((origin_s + at_s) * 1000), 1000)
            print(
                f"{time.strftime('%T', time.localtime(seconds))}.{milliseconds:03} {text}",
                file=file,
            )


def main(folder: Path) -> None:
    """Carry out the plan in a folder."""
    files = folder / "files"
    files.mkdir(exist_ok=True)
    # A busy disk would stall all processes at once, which is not a fault of the schedule.
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", files], check=True)
    result = run(Plan(**json.loads((folder / "plan.json").read_text())), files)
    (folder / "result.json").write_text(json.dumps(asdict(result)))


if __name__ == "__main__":
    main(Path(sys.argv[1]))
