"""``python -m compat.deploy``: run and validate the files in deploy/.

    python -m compat.deploy                     the Compose files, and control-plane
    python -m compat.deploy --context NAME      the manifests, in that context of kubectl
    python -m compat.deploy compose-host        one part, or several
    python -m compat.deploy --full-stops 20     stop and start a whole group 20 times
    python -m compat.deploy --defects           plant defects; each must make its part fail
    python -m compat.deploy --inspect 'pyredis cli -h $NODE_HOST $CLIENT_OPTIONS ROLE' compose-tls

The command of --inspect runs in each deployment once it is stable, and must succeed. By default
it is `pyredis doctor`, which must have no findings. It gets NODE_HOST, NODE (host:port), SENTINEL
(empty in a cluster), CLIENT_OPTIONS and REDISCLI_AUTH.

The part compose-recipes runs docs/containers.md, with `pyredis up` on the host or in a container.
The parts compose-* need a Docker engine on this host, Compose 2.30 or newer, and the ports that the
files publish. They build the image pyredis, and remove their containers and volumes. On a host
without a running engine, set PYREDIS_DOCKER_WRAPPER to a command that provides one while it runs
its arguments.

These parts and control-plane need root on Linux, and the Debian packages haproxy, iproute2 and
nutcracker. Other programs are installed into the cache folder, with micromamba and pip.

The parts kubernetes-* need kubectl, openssl, and a cluster with the image of kustomization.yaml.
One host is enough. Each part uses six new volumes and a namespace of its own, which it deletes.
"""

import argparse
import contextlib
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
from functools import partial
from pathlib import Path
from typing import Final

from compat.deploy import compose, control_plane, docker, kubernetes, recipes
from compat.deploy.checks import LOG_LINES, Failed, passed, program
from compat.deploy.defects import DEFECTS
from compat.deploy.deployment import Deployment
from compat.environments import ROOT
from pyredis.tools.console import exit_on_signals

PART_S: Final = 900
KUBERNETES_PART_S: Final = 2400
_DOCKER_WRAPPER: Final = os.environ.get("PYREDIS_DOCKER_WRAPPER", "")
_DOCTOR: Final = (
    'report=$(pyredis doctor ${SENTINEL:-$NODE} $CLIENT_OPTIONS); echo "$report"; '
    'echo "$report" | grep -q ": no findings"'
)
_FULL_STOPS: Final = "full-stops-from-"
_ROUNDS: Final = 5  # of full stops in one group

COMPOSE_PARTS: Final = {
    "compose-group": compose.check_group,
    "compose-cluster": compose.check_cluster,
    "compose-host": compose.check_host,
    "compose-tls": compose.check_tls,
    "compose-recipes": recipes.check,
}
KUBERNETES_PARTS: Final = {
    "kubernetes-group": kubernetes.check_group,
    "kubernetes-cluster": kubernetes.check_cluster,
}
CONTROL_PLANE: Final = "control-plane"
PARTS: Final = (*COMPOSE_PARTS, CONTROL_PLANE, *KUBERNETES_PARTS)
_SYSTEM_PROGRAMS: Final = "haproxy ip nutcracker openssl micromamba".split()


def _inspect(command: str, deployment: Deployment) -> None:
    """Run a shell command against a deployment, from inside its first node. Raises Failed."""
    if not command:
        return
    node = deployment.nodes[0]
    tls = node.env.get("PYREDIS_TLS_DIR")
    sentinels = [f"{each.host}:{each.port}" for each in deployment.sentinels]
    variables = {
        "NODE_HOST": node.host,
        "NODE": f"{node.host}:{node.port}",
        "SENTINEL": sentinels[0] if sentinels else "",
        "CLIENT_OPTIONS": f"--tls --cacert {tls}/ca.crt" if tls else "",
    }
    assignments = [f"{name}={value}" for name, value in variables.items()]
    print(node.run("env", *assignments, "sh", "-c", command), end="")
    passed(command)


def _part_of(name: str) -> str:
    return DEFECTS[name].part if name in DEFECTS else name


def _plant_defect(name: str) -> None:
    """Change the copy of ``deploy/``, if ``name`` is that of a defect."""
    if defect := DEFECTS.get(name):
        path = Path("deploy", defect.file)
        path.write_text(path.read_text().replace(defect.old, defect.new))


def _uses_docker(name: str) -> bool:
    return _part_of(name) in COMPOSE_PARTS or name.startswith(_FULL_STOPS)


def _check(name: str, options: argparse.Namespace) -> None:
    """Run a part or a defect, in an empty working directory. Raises Failed."""
    part, inspect = _part_of(name), partial(_inspect, options.inspect)
    if _uses_docker(name):
        docker.prepare()
    else:
        shutil.copytree(ROOT / "deploy", "deploy")
    _plant_defect(name)
    if part in COMPOSE_PARTS:
        COMPOSE_PARTS[part](inspect)
    elif part in KUBERNETES_PARTS:
        KUBERNETES_PARTS[part](options.context, inspect)
    elif part == CONTROL_PLANE:
        control_plane.check()
    else:
        first = int(name.removeprefix(_FULL_STOPS))
        compose.check_full_stops(range(first, min(first + _ROUNDS, options.full_stops)))


def _inside(name: str, options: argparse.Namespace) -> int:
    """Run a part or a defect, in the process that ``_isolated`` has started."""
    # The programs of a control plane still write to the folder while it is removed.
    scratch = tempfile.TemporaryDirectory(prefix="pyredis-deploy-", ignore_cleanup_errors=True)
    with scratch as folder, contextlib.chdir(folder):
        try:
            _check(name, options)
        except Failed as error:
            for log in sorted(Path().glob("*.log")):
                print(f"--- {log}", *log.read_text().splitlines()[-LOG_LINES:], sep="\n")
            print(f"  FAILED  {error}")
            return 1
    return 0


def _isolated(name: str, options: argparse.Namespace) -> bool:
    """Run ``_inside`` in a new process, print its output, and return whether it is as expected."""
    started_s = time.monotonic()
    # SIGKILL is only for the control plane: containers outlive a check that cannot remove them.
    if _uses_docker(name):
        prefix = f"{_DOCKER_WRAPPER} timeout --foreground {PART_S} unshare --mount"
    elif _part_of(name) in KUBERNETES_PARTS:
        prefix = f"timeout --foreground {KUBERNETES_PART_S}"
    else:
        program("kubectl")  # It cannot be installed without a network.
        prefix = f"timeout --signal=KILL {PART_S} unshare --net --pid --kill-child --mount-proc"
    command = [
        *shlex.split(prefix),
        sys.executable, "-m", "compat.deploy", "--inside", "--context", options.context,
        "--inspect", options.inspect, "--full-stops", str(options.full_stops), name,
    ]  # fmt: skip
    done = subprocess.run(
        command, cwd=ROOT, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, umask=0o022
    )
    output, is_expected = done.stdout, done.returncode == 0
    verdict = "passed" if is_expected else "FAILED"
    if name in DEFECTS:
        failure = output.partition("  FAILED  ")[2]
        is_expected = DEFECTS[name].symptom in failure
        verdict = "detected" if is_expected else "NOT DETECTED"
        output = "" if is_expected else output
    print(f"{name}: {verdict}, {time.monotonic() - started_s:.0f} s\n{output}", end="", flush=True)
    return is_expected


def _run_compose_parts(names: list[str], options: argparse.Namespace) -> bool:
    """Run parts one at a time, since they publish the same ports. Return whether all pass."""
    if not names:
        return True
    probe = [*shlex.split(_DOCKER_WRAPPER), "sh", "-c", "docker info && docker compose version"]
    if subprocess.run(probe, cwd=ROOT, stdout=subprocess.DEVNULL).returncode:
        print(f"{', '.join(names)}: FAILED, since there is no Docker engine with Compose")
        return False
    program("envoy")
    results = [_isolated(name, options) for name in names]
    return all(results)


def _missing_requirement(name: str, context: str) -> str:
    """Return what a part or a defect needs and lacks, or ""."""
    if _part_of(name) in KUBERNETES_PARTS:
        if not context:
            return "--context"
        programs = ["kubectl", "openssl", "timeout"]
    elif sys.platform != "linux" or os.geteuid():
        return "root on Linux, to create namespaces"
    else:
        programs = _SYSTEM_PROGRAMS
    return ", ".join(each for each in programs if not shutil.which(each))


def main() -> int:
    """Run the command line. Return 1 if a check has failed."""
    parser = argparse.ArgumentParser("python -m compat.deploy", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("names", nargs="*", metavar="PART", help=", ".join(PARTS))
    parser.add_argument("--defects", action="store_true", help=", ".join(DEFECTS))
    parser.add_argument(
        "--full-stops",
        type=int,
        default=0,
        metavar="N",
        help="only stop and restart a whole group, this many times",
    )
    parser.add_argument("--inspect", default=_DOCTOR, metavar="COMMAND")
    parser.add_argument("--context", default="", help="the kubectl context for kubernetes-*")
    parser.add_argument("--inside", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.inside:
        return _inside(options.names[0], options)

    known = DEFECTS if options.defects else PARTS
    names = options.names or [
        name for name in known if (_part_of(name) in KUBERNETES_PARTS) == bool(options.context)
    ]
    if unknown := set(names) - set(known):
        parser.error(f"unknown: {', '.join(sorted(unknown))}")
    if options.full_stops:
        names = [f"{_FULL_STOPS}{first}" for first in range(0, options.full_stops, _ROUNDS)]
    for name in names:
        if missing := _missing_requirement(name, options.context):
            parser.error(f"{name} needs {missing}")
    results = [_run_compose_parts(list(filter(_uses_docker, names)), options)]
    results += [_isolated(name, options) for name in names if not _uses_docker(name)]
    return 0 if all(results) else 1


if __name__ == "__main__":
    exit_on_signals()
    sys.exit(main())
