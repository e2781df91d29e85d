"""The checks of the Kubernetes manifests, under the kubelet of a cluster that the caller names.

Each deployment suffers the same disruptions twice: before its first write, and during writes. One
host is enough. ``control_plane.py`` checks what needs several.
"""

import contextlib
import itertools
import re
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Event
from typing import Final

from compat.deploy import scenarios
from compat.deploy.checks import passed, require
from compat.deploy.deployment import Deployment, Inspection, eventually
from compat.deploy.kubectl import SERVERS, TIMEOUT, WAIT_S, Namespace, Pod
from pyredis.cluster.model.slots import tag_of
from pyredis.local.cluster import is_converged
from pyredis.protocol.client.blocking import ClientError

_PODS: Final = 6
_POLL_S: Final = 2
_WRITE_INTERVAL_S: Final = 0.05
_KEYS: Final = (tag_of(0), tag_of(8000))  # The third shard of a cluster stays empty.
_ROLE_LETTER: Final = re.compile(r"(?m)^\d+:([MS]) ")  # at the start of each line of a node's log

Writes = dict[bytes, list[int]]
"""The numbers whose addition to each set has been acknowledged."""


def check_group(context: str, inspect: Inspection) -> None:
    """Run ``kubernetes/sentinel``."""
    _check(Namespace(context), "one host, group", inspect)


def check_cluster(context: str, inspect: Inspection) -> None:
    """Run ``kubernetes/cluster``."""
    _check(Namespace(context), "one host, cluster", inspect)


def _check(namespace: Namespace, title: str, inspect: Inspection) -> None:
    with namespace.created():
        namespace.follow_manual(title)
        _wait_until_ready(namespace)
        namespace.add_client_pod()
        with namespace.connected() as pods:
            trial = _Trial(namespace, Deployment.of(pods))
            trial.wait_until_stable()
            inspect(trial.deployment)
            trial.disrupt(writes={})
            with _writing(namespace) as writes:
                trial.disrupt(writes)
            trial.lose_volume(writes)


def _wait_until_ready(namespace: Namespace) -> None:
    def are_ready() -> bool:
        pods = namespace.items("pods", SERVERS)
        staying = [each for each in pods if "deletionTimestamp" not in each["metadata"]]
        states = [state for pod in staying for state in pod["status"].get("containerStatuses", ())]
        return sum(state["ready"] for state in states) == _PODS

    eventually(are_ready, "all pods are ready", WAIT_S, _POLL_S)


@contextlib.contextmanager
def _writing(namespace: Namespace) -> Iterator[Writes]:
    """Add numbers to each key during a ``with`` block, on whichever node accepts them."""
    writes: Writes = {key: [] for key in _KEYS}
    done = Event()

    def write(key: bytes) -> None:
        numbers = itertools.count()
        with namespace.connected() as pods:
            for node in itertools.cycle(Deployment.of(pods).nodes):
                with contextlib.suppress(ClientError):
                    while not done.wait(_WRITE_INTERVAL_S):
                        number = next(numbers)
                        node.call("SADD", key, number)
                        writes[key].append(number)
                    return

    with ThreadPoolExecutor() as pool:
        writers = [pool.submit(write, key) for key in _KEYS]
        try:
            yield writes
        finally:
            done.set()
            for writer in writers:
                writer.result()


def _wait_for_more(writes: Writes) -> None:
    counts = {key: len(numbers) for key, numbers in writes.items()}
    eventually(lambda: all(len(writes[key]) > counts[key] for key in writes), "writes succeed")


class _Trial:
    """The disruptions of one deployment. Each method raises Failed."""

    def __init__(self, namespace: Namespace, deployment: Deployment[Pod]) -> None:
        self.deployment = deployment
        self._namespace = namespace
        self._maxmemory_mb = 300

    def wait_until_stable(self) -> None:
        """Wait until Kubernetes and the servers themselves see nothing amiss."""
        _wait_until_ready(self._namespace)
        if self.deployment.sentinels:
            scenarios.stable_primary(self.deployment, WAIT_S)
        else:
            nodes = self.deployment.nodes
            eventually(lambda: is_converged(nodes), "the cluster is stable", WAIT_S, _POLL_S)

    def disrupt(self, writes: Writes) -> None:
        """Cause each disruption in turn. ``writes`` must go on growing, and none may be lost."""
        disruptions = {
            "a primary's pod is deleted": self._delete_primary,
            "a rolling update": self._update,
            "all pods are deleted": self._delete_all,
        }
        _wait_for_more(writes)
        for title, cause in disruptions.items():
            started_s = time.monotonic()
            cause()
            self.wait_until_stable()
            _wait_for_more(writes)
            took_s = time.monotonic() - started_s
            passed(f"{title}: stable after {took_s:.0f} s, with all {self._verify(writes)} writes")

    def lose_volume(self, writes: Writes) -> None:
        """Erase the files of a primary and end it, so that the kubelet restarts it at once."""
        old = self._primary_of(_KEYS[0])
        old.run("sh", "-c", "rm -r /data/appendonlydir && find /data -maxdepth 1 -type f -delete")
        with contextlib.suppress(ClientError):  # The server exits without a reply.
            old.call("SHUTDOWN", "NOSAVE", "NOW")
        eventually(lambda: not scenarios.is_primary(old), "it returns as a replica", WAIT_S)
        self.wait_until_stable()
        passed(f"a primary loses its files: stable, with all {self._verify(writes)} writes")

    def _delete_primary(self) -> None:
        namespace, old = self._namespace, self._primary_of(_KEYS[0])
        with namespace.spawn("logs", "--follow", "--tail=1", old.name) as follower:
            first_line = follower.stdout.readline()
            namespace.kubectl("delete", "pod", old.name, "--wait=false")
            last_lines, _ = follower.communicate(timeout=WAIT_S)
        last_role = _ROLE_LETTER.findall(first_line + last_lines)[-1]
        require(last_role == "S", f"{old.name} hands over before it exits")
        if self.deployment.sentinels:
            _wait_until_ready(namespace)
            roles = _ROLE_LETTER.findall(namespace.kubectl("logs", old.name))
            require("M" not in roles, f"{old.name} starts as a replica")

    def _update(self) -> None:
        """Change the ConfigMaps, which replaces every pod."""
        namespace, deployment = self._namespace, self.deployment
        self._maxmemory_mb += 1
        changes = {"node.conf": f"maxmemory {self._maxmemory_mb}mb", "sentinel.conf": "# changed"}
        for name, line in changes.items():
            with Path("deploy/conf", name).open("a") as file:
                print(line, file=file)
        namespace.follow_manual("one host, group" if deployment.sentinels else "one host, cluster")
        for name in namespace.kubectl("get", "statefulsets", "--output=name").split():
            namespace.kubectl("rollout", "status", name, TIMEOUT)
        wanted = [b"maxmemory", b"%d" % (self._maxmemory_mb << 20)]
        eventually(
            lambda: all(n.call("CONFIG", "GET", "maxmemory") == wanted for n in deployment.nodes),
            "the nodes have read the new ConfigMap",
        )

    def _delete_all(self) -> None:
        # kubectl can miss the end of a pod whose name is in use again, and would then wait forever.
        self._namespace.kubectl("delete", "pods", SERVERS, "--wait=false")

    def _primary_of(self, key: bytes) -> Pod:
        def serves(node: Pod) -> bool:
            with contextlib.suppress(ClientError):  # MOVED
                node.call("EXISTS", key)
                return scenarios.is_primary(node)
            return False

        primaries = list(filter(serves, self.deployment.nodes))
        require(len(primaries) == 1, f"one primary serves {key}")
        return primaries[0]

    def _verify(self, writes: Writes) -> int:
        """Require that the primaries have every write so far, and return their number."""
        count = 0
        for key, numbers in writes.items():
            acknowledged = set(numbers)
            lost = acknowledged - set(map(int, self._primary_of(key).call("SMEMBERS", key)))
            require(not lost, f"no acknowledged write is lost, but {len(lost)} are")
            count += len(acknowledged)
        return count
