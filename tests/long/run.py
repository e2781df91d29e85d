"""The test that runs one job. No tier collects this file, since its name lacks ``test_``."""

import hashlib
import re
import subprocess
import time
from pathlib import Path

import pytest

from tests.long.jobs import Job
from tests.long.supervisor import Supervisor

OUTPUT = Path("build", "long")
_DESCRIBE_TREE = """
git rev-parse HEAD && git diff --binary --no-ext-diff HEAD &&
git ls-files -z --others --exclude-standard | xargs -0 -r cksum 2>&1 | cat"""


def tree_digest() -> str:
    """Return a digest of the commit and the uncommitted changes."""
    # In its own session, git does not receive the terminal's Ctrl-C.
    state = subprocess.check_output(["sh", "-c", _DESCRIBE_TREE], start_new_session=True)
    return hashlib.sha256(state).hexdigest()


@pytest.fixture(scope="session")
def supervisor() -> Supervisor:
    return Supervisor()


def test_job(job: Job, seed: int, resume: bool, supervisor: Supervisor) -> None:
    log_path, passed_path = OUTPUT / f"{job.name}.log", OUTPUT / f"{job.name}.passed"
    command, tree = job.command_with(seed), tree_digest()
    if resume and passed_path.exists() and passed_path.read_text() == f"{tree} {command}":
        pytest.skip("has passed with these seeds on this working tree")
    OUTPUT.mkdir(parents=True, exist_ok=True)
    passed_path.unlink(missing_ok=True)
    if missing := job.missing_variables():
        pytest.fail(f"not run: set {', '.join(missing)}", pytrace=False)

    print(f"\n{command} > {log_path}", flush=True)
    started_s = time.monotonic()
    with log_path.open("wb") as file:
        failure = supervisor.run(job.words(seed), file, job.minutes * 60)
    if supervisor.stop_signal:
        pytest.exit(f"{job.name} was interrupted", returncode=128 + supervisor.stop_signal)

    log = log_path.read_text("utf-8", errors="replace")
    for pattern in (*job.summary, *job.details):
        for match in re.finditer(pattern, log, re.MULTILINE):
            print(match[0].strip())
    print(f"After {time.monotonic() - started_s:.0f} s:", end=" ")
    if failure:
        pytest.fail(f"{failure}; see {log_path}", pytrace=False)
    if absent := [each for each in job.summary if not re.search(each, log, re.MULTILINE)]:
        pytest.fail(f"no summary: {log_path} has no match for {absent[0]}", pytrace=False)
    if tree_digest() == tree:
        passed_path.write_text(f"{tree} {command}")
