"""Defects that are planted in a copy of ``deploy/``, to show that the checks can fail."""

from typing import Final, NamedTuple


class Defect(NamedTuple):
    """A replacement in a file, and the part that must then fail with ``symptom`` in its message."""

    part: str
    file: str
    old: str
    new: str
    symptom: str


_NODES: Final = "kubernetes/sentinel/nodes.yaml"
# The common mistake: the role follows from the pod's number.
_STATIC_ROLE: Final = (
    "command: [sh, -c, 'test $POD = redis-0 && export PYREDIS_SENTINELS=; "
    "exec pyredis service start --replica-announce-ip $PYREDIS_NAME --min-replicas-to-write 1']"
)
# Without capabilities, even root could not write to the volume.
_AS_ROOT: Final = 'user: "0:0"\n    cap_add: [DAC_OVERRIDE]'

DEFECTS: Final = {
    "compose-key": Defect(
        "compose-group", "compose/sentinel.yaml", "pre_stop:", "prestop:", "prestop"
    ),
    "no-health-check": Defect(
        "compose-host",
        "compose/common.yaml",
        '{test: [CMD, "true"], interval: 2s}',
        "{disable: true}",
        "no healthcheck",
    ),
    "root": Defect(
        "compose-group", "compose/common.yaml", "read_only: true", _AS_ROOT, "not run by root"
    ),
    "reads-on-primary": Defect(
        "compose-group",
        "proxies/haproxy.cfg",
        "default_backend replicas",
        "default_backend primary",
        "reads to replicas",
    ),
    "split-brain": Defect(
        "compose-group", "conf/node.conf", "max-lag 5", "max-lag 500", "refuses writes"
    ),
    "envoy-reads-on-primary": Defect(
        "compose-cluster", "proxies/envoy.yaml", "PREFER_REPLICA", "MASTER", "reads to replicas"
    ),
    "no-cluster-handover": Defect(
        "compose-cluster",
        "conf/cluster.conf",
        "on-shutdown yes",
        "on-shutdown no",
        "has taken over",
    ),
    "pod-0-is-primary": Defect(
        "kubernetes-group",
        _NODES,
        "command: [pyredis, service, start]",
        _STATIC_ROLE,
        "starts as a replica",
    ),
    "no-pre-stop": Defect("kubernetes-group", _NODES, "preStop:", "postStart:", "hands over"),
    "manifest-key": Defect("control-plane", _NODES, "minReadySeconds", "minReady", "unknown field"),
    "privileged": Defect(
        "control-plane", _NODES, "Escalation: false", "Escalation: true", "admitted"
    ),
    "no-anti-affinity": Defect(
        "control-plane", _NODES, "podAntiAffinity", "podAffinity", "only two pods"
    ),
    "no-peers": Defect(
        "kubernetes-cluster",
        "kubernetes/cluster/nodes.yaml",
        "PYREDIS_PEERS",
        "PEERS",
        "returns as a replica",
    ),
    "loose-budget": Defect(
        "control-plane", _NODES, "maxUnavailable: 1", "maxUnavailable: 2", "a second pod"
    ),
    "no-maxmemory": Defect("compose-group", "conf/node.conf", "maxmemory 256mb", "", "maxmemory"),
}
