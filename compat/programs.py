"""``python -m compat.programs``: run small jobs with real third-party programs on pyredis.

    python -m compat.programs                 all programs
    python -m compat.programs --only rq       selected programs
    python -m compat.programs --reference     against redis-server, to test the jobs themselves

The programs are job queues, Django's cache, a rate limiter and two Node.js clients. A script in
``jobs/`` does some work and checks the result. Those named ``*_job`` use many features once. Those
named ``*_traffic`` repeat a program's everyday work, and ``bench/cpu/recording.py`` records them.
A script finds the server's port in ``REDIS_PORT``, and a prefix for its keys in ``KEY_PREFIX``.

Pinned versions are installed into the cache folder (see ``environments.py``). Each job gets a fresh
server, a one-minute timeout, and its own process group, which is killed afterwards together with
any workers.
"""

import argparse
import os
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from compat.environments import (
    new_server,
    node_environment,
    python_environment,
    reference_command,
)
from pyredis import local
from pyredis.tools.console import exit_on_signals

JOBS: Final = Path(__file__).parent / "jobs"
JOB_S: Final = 60
PYTHON: Final = (
    *("rq==3.1.0", "celery[redis]==5.7.0", "huey==3.6.3", "django==6.1.4"),
    "redis==8.1.0",  # with 8.2, an rq worker that quits can wait a minute for its Pub/Sub thread
)
NODE: Final = ("ioredis@6.2.0", "redis@6.4.0")


@dataclass(frozen=True)
class Program:
    """A job script, in Python or Node.js, and the name and packages of its environment."""

    script: str
    environment: str = "programs-python"
    packages: Sequence[str] = PYTHON


PROGRAMS: Final = {
    "rq": Program("rq_job.py"),
    "celery": Program("celery_job.py"),
    "huey": Program("huey_job.py"),
    "django": Program("django_job.py"),
    "ioredis": Program("ioredis_job.js", "programs-node", NODE),
    "node-redis": Program("node_redis_job.js", "programs-node", NODE),
    "rq-traffic": Program("rq_traffic.py"),
    "celery-traffic": Program("celery_traffic.py"),
    "django-traffic": Program("django_traffic.py"),
    "limits-traffic": Program("limits_traffic.py", "limits", ("limits[redis]==5.8.0",)),
    "bullmq-traffic": Program("bullmq_traffic.js", "bullmq", ("bullmq@6.9.14", "ioredis@6.2.0")),
}


def command_of(program: Program) -> tuple[list[str], dict[str, str]]:
    """Return a job's command line and extra environment, installing its packages if needed."""
    script = JOBS / program.script
    if script.suffix == ".py":
        return [str(python_environment(program.environment, program.packages)), str(script)], {}
    modules = node_environment(program.environment, program.packages) / "node_modules"
    return ["node", str(script)], {"NODE_PATH": str(modules)}


def job(program: Program, port: int, key_prefix: str = "app:") -> tuple[bool, str]:
    """Run a job and return (whether it succeeded, its output)."""
    command, extra = command_of(program)
    extra |= {"REDIS_PORT": str(port), "KEY_PREFIX": key_prefix, "PYTHONDONTWRITEBYTECODE": "1"}
    process = subprocess.Popen(
        command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
        start_new_session=True, env=os.environ | extra,
    )  # fmt: skip
    try:
        output, _ = process.communicate(timeout=JOB_S)
        succeeded = process.returncode == 0
    except subprocess.TimeoutExpired:
        os.killpg(process.pid, signal.SIGKILL)
        output, _ = process.communicate()
        output += b"\ncut off after %d s" % JOB_S
        succeeded = False
    with suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    return succeeded, output.decode("utf-8", "replace").strip()


def main(arguments: list[str] | None = None) -> int:
    """Run the command-line interface. Return 1 if a program failed, otherwise 0."""
    parser = argparse.ArgumentParser("python -m compat.programs", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("--only", choices=PROGRAMS, action="append", help="may be repeated")
    parser.add_argument("--reference", action="store_true", help="run on redis-server instead")
    options = parser.parse_args(arguments)
    command = reference_command() if options.reference else local.STAND_IN
    failed = []
    for name in options.only or PROGRAMS:
        program = PROGRAMS[name]
        command_of(program)  # install first, so that it is not timed
        with new_server(command) as server:
            started = time.monotonic()
            succeeded, output = job(program, server.port)
            spent_s = time.monotonic() - started
        last = output.splitlines()[-1] if output else ""
        print(f"{name:<16}{'works' if succeeded else 'FAILS'} {spent_s:5.1f} s  {last}", flush=True)
        if not succeeded:
            failed.append(name)
            print("    " + "\n    ".join(output.splitlines()[-25:]), flush=True)
    return 1 if failed else 0


if __name__ == "__main__":
    exit_on_signals()
    sys.exit(main())
