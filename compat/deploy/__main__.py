"""``python -m compat.deploy``: run and validate the files in deploy/. It needs root on Linux.

    python -m compat.deploy                     all parts
    python -m compat.deploy compose-host        one part, or several
    python -m compat.deploy --full-stops 20     stop and start a whole group 20 times
    python -m compat.deploy --defects           plant defects; each must make its part fail
    python -m compat.deploy --inspect 'pyredis cli -h $NODE_HOST $CLIENT_OPTIONS ROLE' compose-tls

The command of --inspect runs in each deployment once it is stable, and must succeed. By default
it is `pyredis doctor`, which must have no findings. It gets NODE_HOST, NODE (host:port), SENTINEL
(empty in a cluster), CLIENT_OPTIONS and REDISCLI_AUTH.

Debian packages: dnsmasq-base haproxy iproute2 nutcracker openssl. The other programs are installed
into the cache folder, with micromamba and pip.
"""

from __future__ import annotations

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from compat.deploy import compose, control_plane, image, kubernetes, sandbox
from compat.deploy.defects import DEFECTS
from compat.deploy.deployment import Deployment, Inspection
from compat.environments import ROOT
from pyredis.tools.console import exit_on_signals

PART_S: Final = 400
_DOCTOR: Final = (
    'report=$(pyredis doctor ${SENTINEL:-$NODE} $CLIENT_OPTIONS); echo "$report"; '
    'echo "$report" | grep -q ": no findings"'
)
_LOG_LINES: Final = 12
_FULL_STOPS: Final = "full-stops-from-"
_ROUNDS: Final = 5  # of full stops in one group


class Part(NamedTuple):
    """A check that runs in namespaces of its own, and the programs to install for it."""

    check: Callable[[image.Image, Inspection], None]
    programs: tuple[str, ...]


PARTS: Final = {
    "compose-group": Part(compose.check_group, ("docker-compose",)),
    "kubernetes-group": Part(kubernetes.check_group, ("kubectl",)),
    "compose-cluster": Part(compose.check_cluster, ("docker-compose", "envoy")),
    "kubernetes-cluster": Part(kubernetes.check_cluster, ("kubectl",)),
    "control-plane": Part(lambda image, inspect: control_plane.check(), ("kubectl",)),
    "compose-host": Part(compose.check_host, ("docker-compose",)),
    "compose-tls": Part(compose.check_tls, ("docker-compose", "envoy")),
}
_SYSTEM_PROGRAMS: Final = "dnsmasq haproxy ip nutcracker openssl micromamba".split()


def _inspect(command: str, deployment: Deployment) -> None:
    """Run a shell command against a deployment, from inside its first node. Raises Failed."""
    if not command:
        return
    node, env = deployment.nodes[0], deployment.nodes[0].context.env
    tls = env.get("PYREDIS_TLS_DIR")
    variables = {
        "NODE_HOST": node.host,
        "NODE": node.target.name,
        "SENTINEL": deployment.sentinels[0].target.name if deployment.sentinels else "",
        "CLIENT_OPTIONS": f"--tls --cacert {tls}/ca.crt" if tls else "",
    }
    assignments = [f"{name}={value}" for name, value in variables.items()]
    print(node.context.run("env", *assignments, "sh", "-c", command), end="")
    sandbox.passed(command)


def _inside(name: str, options: argparse.Namespace) -> int:
    """Build the image, or run a part or a defect. This process has its own namespaces."""
    sandbox.prepare()
    if defect := DEFECTS.get(name):
        path = sandbox.FILES / defect.file
        path.write_text(path.read_text().replace(defect.old, defect.new))
        name = defect.part
    try:
        if name == "image":
            image.build(options.image)
        elif name.startswith(_FULL_STOPS):
            first = int(name.removeprefix(_FULL_STOPS))
            seeds = range(first, min(first + _ROUNDS, options.full_stops))
            kubernetes.check_full_stops(image.load(options.image), seeds)
        else:
            PARTS[name].check(image.load(options.image), partial(_inspect, options.inspect))
    except Exception as error:
        if not defect:
            for log in sorted(sandbox.LOGS.iterdir()):
                lines = log.read_text(errors="replace").splitlines()[-_LOG_LINES:]
                print(f"--- {log.name}", *(line[:240] for line in lines), sep="\n")
        if not isinstance(error, sandbox.Failed):
            raise
        print(f"  FAILED  {error}")
        return 1
    return 0


def _isolated(name: str, options: argparse.Namespace) -> bool:
    """Run ``_inside`` in new namespaces, print its output, and return whether it is as expected."""
    started_s = time.monotonic()
    command = [
        "timeout", "--signal=KILL", str(PART_S * (2 if options.full_stops else 1)),
        "unshare", "--mount", "--net", "--pid", "--kill-child", "--mount-proc",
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


def main() -> int:
    """Run the command line. Return 1 if a check has failed."""
    parser = argparse.ArgumentParser("python -m compat.deploy", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("names", nargs="*", metavar="PART", help=", ".join(PARTS))
    parser.add_argument("--defects", action="store_true", help=", ".join(DEFECTS))
    parser.add_argument("--full-stops", type=int, default=0, metavar="N", help="instead of parts")
    parser.add_argument("--inspect", default=_DOCTOR, metavar="COMMAND")
    parser.add_argument("--jobs", type=int, default=3, help="parts at a time (default: 3)")
    parser.add_argument("--image", type=Path, help="keep the image in this folder, and reuse it")
    parser.add_argument("--inside", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.inside:
        return _inside(options.names[0], options)

    known = DEFECTS if options.defects else PARTS
    names = ["kubernetes-group"] if options.full_stops else options.names or list(known)
    if unknown := set(names) - set(known):
        parser.error(f"unknown: {', '.join(sorted(unknown))}")
    if sys.platform != "linux" or os.geteuid():
        parser.error("this needs root on Linux, to create namespaces")
    if missing := [name for name in _SYSTEM_PROGRAMS if not shutil.which(name)]:
        parser.error(f"not installed: {', '.join(missing)}")
    image.download_wheels()
    for name in names:
        for each in PARTS[DEFECTS[name].part if options.defects else name].programs:
            sandbox.program(each)
    if options.full_stops:
        names = [f"{_FULL_STOPS}{first}" for first in range(0, options.full_stops, _ROUNDS)]
    with tempfile.TemporaryDirectory(prefix="pyredis-image-") as folder:
        options.image = (options.image or Path(folder)).absolute()
        if not (options.image / "image.json").exists() and not _isolated("image", options):
            return 1
        with ThreadPoolExecutor(options.jobs) as pool:
            return int(not all(list(pool.map(partial(_isolated, options=options), names))))


if __name__ == "__main__":
    exit_on_signals()
    sys.exit(main())
