"""``python -m compat.nemesis.clients``: run other people's clients on a Raft group.

    suite     redis-py's tests of commands against the leader. A test that passes on Redis must
              pass, unless a Raft group differs there on purpose.
    celery    Celery with its settings for Sentinel, through a kill of the leader
    ioredis   ioredis with its settings for Sentinel, through a kill of the leader

A job finds the members in ``MEMBER_PORTS``, and kills the process ``LEADER_PID`` itself.
"""

import argparse
import os
import sys
from typing import Final

from compat import programs, suites
from compat.environments import redis_server
from pyredis import local
from pyredis.tools.console import exit_on_signals

JOBS: Final = {
    "celery": programs.Program("celery_failover.py"),
    "ioredis": programs.Program("ioredis_failover.js", "programs-node", programs.NODE),
}
DIFFERENCES: Final = {
    "test_replicaof": "REPLICAOF is refused",
    "test_readonly_invalid_cluster_state": "READONLY is accepted, for reads from a follower",
}


def run_suite() -> bool:
    """Run redis-py's tests of commands on Redis and on a leader, and print the differences."""
    suite, tests = suites.Suite.fetch(), ["-m", "not onlycluster", "tests/test_commands.py"]
    directives = "enable-debug-command yes", "enable-module-command yes", 'save ""'
    with local.Member(
        local.NodeSpec((redis_server(),), local.free_port(), directives=directives)
    ) as one:
        reference = suite.outcomes(f"redis://localhost:{one.port}/0", "2", tests)
    with local.LocalRaftGroup(election_timeout_ms=3000, directives=directives) as group:
        ours = suite.outcomes(f"redis://localhost:{group.primary().port}/0", "2", tests)
    wanted = [test for test, (outcome, _) in reference.items() if outcome == "passed"]
    results = {test: ours.get(test, ("failed", "did not run")) for test in wanted}
    failed = {test: text for test, (outcome, text) in results.items() if outcome != "passed"}
    reasons = {test: DIFFERENCES.get(test.rpartition("::")[2]) for test in failed}
    for test, text in failed.items():
        print(f"  {test}: {reasons[test] or 'FAILS: ' + text}")
    print(f"suite: {len(wanted) - len(failed)} of the {len(wanted)} that pass on Redis pass")
    return bool(wanted) and all(reasons.values())


def run_job(name: str) -> bool:
    """Run a job on a new group, and print its last line, or its output if it fails."""
    programs.command_of(JOBS[name])  # Installing may take longer than a job may.
    with local.LocalRaftGroup() as group:
        leader = group.primary()
        # The worst case: the first member that a client asks is the dead one.
        members = sorted(group.servers, key=lambda each: each is not leader)
        os.environ["MEMBER_PORTS"] = " ".join(str(each.port) for each in members)
        os.environ["LEADER_PID"] = leader.info("server")["process_id"]
        succeeded, output = programs.job(JOBS[name], leader.port)
    print(f"{name}: {output.splitlines()[-1] if succeeded else 'FAILS' + os.linesep + output}")
    return succeeded


def main() -> int:
    """Run the command, and return its exit status."""
    parser = argparse.ArgumentParser("python -m compat.nemesis.clients", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("--only", choices=("suite", *JOBS), action="append", help="default: all")
    names = parser.parse_args().only or ("suite", *JOBS)
    results = [run_suite() if name == "suite" else run_job(name) for name in names]
    return int(not all(results))


if __name__ == "__main__":
    exit_on_signals()
    sys.exit(main())
