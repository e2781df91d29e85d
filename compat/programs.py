"""``python -m compat.programs``: run small jobs with real third-party programs on pyredis.

    python -m compat.programs                 all programs
    python -m compat.programs --only rq       selected programs
    python -m compat.programs --reference     against redis-server, to test the jobs themselves

The programs are job queues, Django's cache and two Node.js clients. Each has a script in ``jobs/``
that does some work and checks the result. Pinned versions are installed into the cache folder (see
``environments.py``). Each job gets a fresh server, a one-minute timeout, and its own process group,
which is killed afterwards together with any workers.
"""

from __future__ import annotations

import argparse
import os
import signal
import subprocess
import sys
import time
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
PYTHON: Final = ("rq==3.0.0", "celery[redis]==5.7.0", "huey==3.5.4", "django==5.2.19")
NODE: Final = ("ioredis@6.0.0", "redis@6.3.1")


@dataclass(frozen=True)
class Program:
    """A third-party program and its job script, a Python or Node.js file."""

    name: str
    script: str


PROGRAMS: Final = (
    Program("rq", "rq_job.py"),
    Program("celery", "celery_job.py"),
    Program("huey", "huey_job.py"),
    Program("django", "django_job.py"),
    Program("ioredis", "ioredis_job.js"),
    Program("node-redis", "node_redis_job.js"),
)


def command_of(program: Program) -> tuple[list[str], dict[str, str]]:
    """Return a job's command line and extra environment, installing its packages if needed."""
    script = JOBS / program.script
    if script.suffix == ".py":
        return [str(python_environment("programs-python", PYTHON)), str(script)], {}
    modules = node_environment("programs-node", NODE) / "node_modules"
    return ["node", str(script)], {"NODE_PATH": str(modules)}


def job(program: Program, port: int) -> tuple[bool, str]:
    """Run a job and return (whether it succeeded, its output)."""
    command, extra = command_of(program)
    process = subprocess.Popen(
        command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
        start_new_session=True,
        env={**os.environ, **extra, "REDIS_PORT": str(port), "PYTHONDONTWRITEBYTECODE": "1"},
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
    names = [program.name for program in PROGRAMS]
    parser = argparse.ArgumentParser("python -m compat.programs", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("--only", choices=names, action="append", help="may be repeated")
    parser.add_argument("--reference", action="store_true", help="run on redis-server instead")
    options = parser.parse_args(arguments)
    command = reference_command() if options.reference else local.PYREDIS
    failed = []
    for program in PROGRAMS:
        if options.only and program.name not in options.only:
            continue
        command_of(program)  # install first, so that it is not timed
        with new_server(command) as server:
            started = time.monotonic()
            succeeded, output = job(program, server.port)
            spent_s = time.monotonic() - started
        last = output.splitlines()[-1] if output else ""
        print(f"{program.name:<12}{'works' if succeeded else 'FAILS'} {spent_s:5.1f} s  {last}",
              flush=True)  # fmt: skip
        if not succeeded:
            failed.append(program.name)
            print("    " + "\n    ".join(output.splitlines()[-25:]), flush=True)
    return 1 if failed else 0


if __name__ == "__main__":
    exit_on_signals()
    sys.exit(main())
