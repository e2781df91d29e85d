"""Applies the manifests to a real Kubernetes control plane, whose hosts exist only as objects.

etcd, the API server, the controllers and the scheduler run; no kubelet does. So this checks the
schema, the Pod Security level ``restricted``, the spread over hosts and zones, the disruption
budgets and the autoscaler's minimum. It cannot check scaling by memory, or the network policies.

This must run as root in new network and PID namespaces, with which the programs end.
"""

import json
import os
import subprocess
from pathlib import Path
from typing import Any, Final

from compat.deploy.checks import Failed, passed, program, require, run, run_documented
from compat.deploy.deployment import eventually
from compat.deploy.kubectl import MANUAL_NAMESPACE as NAMESPACE

_ADDRESS: Final = "10.77.0.1"  # The API server refuses to advertise a loopback address.
_CONFIG: Final = Path("kubeconfig")
_CONTROLLERS: Final = "statefulset,job,disruption,horizontalpodautoscaling,serviceaccount"
_ZONE: Final = "topology.kubernetes.io/zone"
_ZONES: Final = {f"host-{number}": zone for number, zone in enumerate("ababac")}
_SIZES: Final = {"redis": 3, "sentinel": 3, "cluster": 6}


def _kubectl(*words: str, body: object = None) -> str:
    options = "--kubeconfig", _CONFIG, "--cache-dir", "kube", "-n", NAMESPACE
    return run(program("kubectl"), *options, *words, text=json.dumps(body) if body else "")


def _items(kind: str, *options: str) -> list[dict[str, Any]]:
    return list(json.loads(_kubectl("get", kind, "-o", "json", *options))["items"])


def _spawn(name: str, *arguments: str) -> None:
    with Path(f"{name}.log").open("wb") as log:
        subprocess.Popen([program(name), *arguments], stdout=log, stderr=log)


def _start() -> None:
    run("ip", "link", "set", "lo", "up")
    run("ip", "address", "add", _ADDRESS, "dev", "lo")
    key, tokens = Path("accounts.key"), Path("tokens.csv")
    run("openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", key)
    tokens.write_text("token,admin,1,system:masters\n")
    cluster = {"server": "https://127.0.0.1:6443", "insecure-skip-tls-verify": True}
    config = {
        "clusters": [{"name": "it", "cluster": cluster}],
        "users": [{"name": "it", "user": {"token": "token"}}],
        "contexts": [{"name": "it", "context": {"cluster": "it", "user": "it"}}],
        "current-context": "it",
    }
    _CONFIG.write_text(json.dumps(config))
    _spawn("etcd", "--data-dir=etcd")
    _spawn(
        "kube-apiserver", "--etcd-servers=http://127.0.0.1:2379",
        "--cert-dir=certificates", f"--token-auth-file={tokens}",
        f"--service-account-key-file={key}", f"--service-account-signing-key-file={key}",
        "--service-account-issuer=https://localhost", f"--advertise-address={_ADDRESS}",
        "--service-cluster-ip-range=10.96.0.0/24",
        "--disable-admission-plugins=TaintNodesByCondition",  # no kubelet would lift the taint
    )  # fmt: skip
    eventually(lambda: _kubectl("get", "--raw", "/readyz"), "the API server is ready")
    common = f"--kubeconfig={_CONFIG}", "--leader-elect=false", "--secure-port=0"
    _spawn("kube-scheduler", *common)
    _spawn(
        "kube-controller-manager", *common,
        f"--controllers={_CONTROLLERS},persistentvolume-binder",
        "--horizontal-pod-autoscaler-sync-period=1s", "--pvclaimbinder-sync-period=1s",
    )  # fmt: skip


def _create(kind: str, bodies: dict[str, dict[str, Any]]) -> None:
    items = [
        {"apiVersion": "v1", "kind": kind, **body} | {"metadata": {"name": name, "labels": labels}}
        for name, body in bodies.items()
        for labels in [{"kubernetes.io/hostname": name, _ZONE: _ZONES.get(name, "")}]
    ]
    _kubectl("create", "-f", "-", body={"apiVersion": "v1", "kind": "List", "items": items})


def _add_hosts(numbers: range) -> None:
    status = {"allocatable": {"cpu": "64", "memory": "256Gi", "pods": "100"}}
    _create("Node", {f"host-{number}": {"status": status} for number in numbers})


def _are_placed(host_count: int) -> bool:
    """Return whether the scheduler has put one pod of each set on each host, and refused more."""
    pods = _items("pods")
    for app, size in _SIZES.items():
        own = [pod for pod in pods if pod["metadata"]["labels"]["app"] == app]
        hosts = [pod["spec"]["nodeName"] for pod in own if "nodeName" in pod["spec"]]
        if not len(hosts) == len(set(hosts)) == min(size, host_count) or len(own) != size:
            return False
        if sum("anti-affinity" in str(pod["status"]) for pod in own) != size - len(hosts):
            return False
    return True


def _can_evict(pod: str) -> bool:
    path = f"/api/v1/namespaces/{NAMESPACE}/pods/{pod}/eviction"
    body = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
    try:
        _kubectl("create", "--raw", path, "-f", "-", body=body)
    except Failed as error:
        if "disruption budget" not in str(error):
            raise
        return False
    return True


def check() -> None:
    """Run the documented kubectl commands, and check what the control plane makes of them."""
    _start()
    path = f"{program('kubectl').parent}:{os.environ['PATH']}"
    env = {"PATH": path, "KUBECONFIG": str(_CONFIG), "HOME": os.getcwd()}
    titles = "password", "kubernetes secrets", "kubernetes group", "kubernetes cluster"
    run_documented(*titles, env=env)
    passed("the API server accepts the manifests, with strict validation")

    total = sum(_SIZES.values())
    volume = {"capacity": {"storage": "4Gi"}, "accessModes": ["ReadWriteOnce"]}
    volume |= {"hostPath": {"path": "/unused"}}
    _create("PersistentVolume", {f"volume-{number}": {"spec": volume} for number in range(total)})
    _add_hosts(range(2))
    eventually(lambda: len(_items("pods")) == total + 1, "all pods and the job's pod are admitted")
    passed("the pods meet the level restricted; the autoscaler raises the group to three nodes")
    eventually(lambda: _are_placed(2), "two hosts get only two pods of each set")
    _add_hosts(range(2, 6))
    eventually(lambda: _are_placed(6), "six hosts get all pods")
    passed("the scheduler never puts two pods of a set on one host")
    # The third pods were placed as soon as a third host existed. Now they have a choice.
    pods = _items("pods", "-l", "app in (redis, sentinel)")
    third = [pod["metadata"]["name"] for pod in pods if pod["spec"]["nodeName"] > "host-1"]
    _kubectl("delete", "pod", *third, "--force", "--wait=false")
    eventually(lambda: _are_placed(6), "the deleted pods are placed again")
    for app in _SIZES:
        zones = {_ZONES[pod["spec"]["nodeName"]] for pod in _items("pods", "-l", f"app={app}")}
        require(len(zones) == 3, f"the pods of {app} are in all three zones")
    passed("the pods of each set are spread over the zones")

    status = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}
    names = [f"{app}-{index}" for app, size in _SIZES.items() for index in range(size)]
    _kubectl("patch", "pod", *names, "--subresource=status", "-p", json.dumps({"status": status}))
    eventually(
        lambda: all(each["status"]["disruptionsAllowed"] for each in _items("pdb")),
        "each budget allows a disruption",
    )
    for app in _SIZES:
        require(_can_evict(f"{app}-0"), f"one pod of {app} can be evicted")
        require(not _can_evict(f"{app}-1"), f"a second pod of {app} cannot be evicted")
    passed("each disruption budget allows one eviction and refuses a second")
