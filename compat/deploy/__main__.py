"""``python -m compat.deploy``: run and validate the files in deploy/. It needs root on Linux.

    python -m compat.deploy                     all parts
    python -m compat.deploy compose-host        one part, or several
    python -m compat.deploy --full-stops 20     stop and start a whole group 20 times
    python -m compat.deploy --defects           plant defects; each must make its part fail
    python -m compat.deploy --inspect 'pyredis cli -h $NODE_HOST $CLIENT_OPTIONS ROLE' compose-tls

The command of --inspect runs in each deployment once it is stable, and must succeed. By default
it is `pyredis doctor`, which must have no findings. It gets NODE_HOST, NODE (host:port), SENTINEL
(empty in a cluster), CLIENT_OPTIONS and REDISCLI_AUTH.

The parts compose-* need a Docker engine on this host, Compose 2.30 or newer, and the ports that the
files publish. They build the image pyredis, and remove their containers and volumes. On a host
without a running engine, set PYREDIS_DOCKER_WRAPPER to a command that provides one while it runs
its arguments.

Debian packages: dnsmasq-base haproxy iproute2 nutcracker openssl. The other programs are installed
into the cache folder, with micromamba and pip.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Final

from compat.deploy import compose, control_plane, docker, image, kubernetes, sandbox
from compat.deploy.checks import LOG_LINES, Failed, passed, program
from compat.deploy.defects import DEFECTS
from compat.deploy.deployment import Deployment
from compat.environments import ROOT
from pyredis.tools.console import exit_on_signals

PART_S: Final = 900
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
}
KUBERNETES_PARTS: Final = {
    "kubernetes-group": kubernetes.check_group,
    "kubernetes-cluster": kubernetes.check_cluster,
    "control-plane": lambda image, inspect: control_plane.check(),
}
PARTS: Final = (*COMPOSE_PARTS, *KUBERNETES_PARTS)
_SYSTEM_PROGRAMS: Final = "dnsmasq haproxy ip nutcracker openssl micromamba".split()


def _inspect(command: str, deployment: Deployment) -> None:
    """Run a shell command against a deployment, from inside its first node. Raises Failed."""
    if not command:
        return
    node = deployment.nodes[0]
    tls = node.env.get("PYREDIS_TLS_DIR")
    variables = {
        "NODE_HOST": node.host,
        "NODE": node.target.name,
        "SENTINEL": deployment.sentinels[0].target.name if deployment.sentinels else "",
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


def _check_under_docker(name: str, options: argparse.Namespace) -> None:
    with tempfile.TemporaryDirectory(prefix="pyredis-compose-") as folder, contextlib.chdir(folder):
        docker.prepare()
        _plant_defect(name)
        COMPOSE_PARTS[_part_of(name)](partial(_inspect, options.inspect))


def _check_in_sandbox(name: str, options: argparse.Namespace) -> None:
    sandbox.prepare()
    _plant_defect(name)
    try:
        if name == "image":
            image.build(options.image)
        elif name.startswith(_FULL_STOPS):
            first = int(name.removeprefix(_FULL_STOPS))
            seeds = range(first, min(first + _ROUNDS, options.full_stops))
            kubernetes.check_full_stops(image.load(options.image), seeds)
        else:
            check = KUBERNETES_PARTS[_part_of(name)]
            check(image.load(options.image), partial(_inspect, options.inspect))
    except Exception:
        for log in sorted(sandbox.LOGS.iterdir()):
            lines = log.read_text(errors="replace").splitlines()[-LOG_LINES:]
            print(f"--- {log.name}", *(line[:240] for line in lines), sep="\n")
        raise


def _inside(name: str, options: argparse.Namespace) -> int:
    """Build the image, or run a part or a defect. This process has its own namespaces."""
    check = _check_under_docker if _part_of(name) in COMPOSE_PARTS else _check_in_sandbox
    try:
        check(name, options)
    except Failed as error:
        print(f"  FAILED  {error}")
        return 1
    return 0


def _isolated(name: str, options: argparse.Namespace) -> bool:
    """Run ``_inside`` in new namespaces, print its output, and return whether it is as expected."""
    started_s = time.monotonic()
    if _part_of(name) in COMPOSE_PARTS:
        # Not SIGKILL: containers outlive the check unless it removes them.
        prefix = f"{_DOCKER_WRAPPER} timeout --foreground {PART_S} unshare --mount"
    else:
        namespaces = "--mount --net --pid --kill-child --mount-proc"
        prefix = f"timeout --signal=KILL {PART_S} unshare {namespaces}"
    command = [
        *shlex.split(prefix),
        sys.executable, "-m", "compat.deploy", "--inside", "--image", str(options.image),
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


def _run_kubernetes_parts(names: list[str], options: argparse.Namespace) -> bool:
    """Build the pods' image, and run parts side by side. Return whether all pass."""
    if not names:
        return True
    image.download_wheels()
    program("kubectl")
    with tempfile.TemporaryDirectory(prefix="pyredis-image-") as folder:
        options.image = (options.image or Path(folder)).absolute()
        if not (options.image / "image.json").exists() and not _isolated("image", options):
            return False
        with ThreadPoolExecutor(options.jobs) as pool:
            results = list(pool.map(partial(_isolated, options=options), names))
    return all(results)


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
    parser.add_argument("--jobs", type=int, default=3, help="Kubernetes parts at a time")
    parser.add_argument("--image", type=Path, help="keep and reuse the pods' image here")
    parser.add_argument("--inside", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.inside:
        return _inside(options.names[0], options)

    known = DEFECTS if options.defects else PARTS
    names = options.names or list(known)
    if unknown := set(names) - set(known):
        parser.error(f"unknown: {', '.join(sorted(unknown))}")
    if sys.platform != "linux" or os.geteuid():
        parser.error("this needs root on Linux, to create namespaces")
    if missing := [name for name in _SYSTEM_PROGRAMS if not shutil.which(name)]:
        parser.error(f"not installed: {', '.join(missing)}")
    if options.full_stops:
        names = [f"{_FULL_STOPS}{first}" for first in range(0, options.full_stops, _ROUNDS)]
    under_docker = [name for name in names if _part_of(name) in COMPOSE_PARTS]
    in_sandbox = [name for name in names if name not in under_docker]
    compose_passed = _run_compose_parts(under_docker, options)
    kubernetes_passed = _run_kubernetes_parts(in_sandbox, options)
    return 0 if compose_passed and kubernetes_passed else 1


if __name__ == "__main__":
    exit_on_signals()
    sys.exit(main())
