"""A story says why a sync was full, and why a replica got none."""

import re

import pytest

from pyredis.lab.checks.outcome import Violation
from pyredis.lab.run.simulation import Simulation
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.story.explanation import explain
from pyredis.lab.story.format import Story
from pyredis.lab.story.recorder import record_run
from pyredis.lab.story.summary import summary_text
from pyredis.replication.history import Refusal, ReplicationHistory
from tests.lab.checks.stubs import S

PAIR = (
    'nodes n1 n2; config n2: replicaof {n1}; config *: save ""; set repl-diskless-sync-delay 0; '
    "at 500ms n1: SET k v; end 4s; "
)
CUT = "at 1s n1: CLIENT KILL TYPE replica"
RESTART = "at 1s kill n2; at 1s erase n2; at 1100ms start n2"
PASSWORD = f"at 1s n1: CONFIG SET requirepass secret; {RESTART}"
LARGE_WRITE = f"n1: SET k {'v' * 40_000}"

FULL_SYNCS = {
    "restart": (RESTART, r"full sync requested \(n2 has restarted without a saved replication ID"),
    "AOF": (
        "set appendonly yes; at 1s restart n2",
        r"full sync requested \(.* an AOF does not restore",
    ),
    "local writes": (
        "config n2: replica-read-only no; at 700ms n2: SET own 1; "
        f"at 800ms n2: CONFIG SET replica-read-only yes; {CUT}",
        r"full sync requested \(n2 has writes that are not from its primary\)",
    ),
    "failed command": (
        "config n2: databases 1; at 1s n1: COPY k k DB 1",
        r"not in backlog \(n2 asked for offset 0; .*a command of the primary has failed on n2\)",
    ),
    "new ID": (
        "at 1s restart n1",
        r"unknown replication ID \(n2 sent the ID (\w{8}); n1 knows (?!\1)\w{8}\)",
    ),
    "fork": (
        "at 1s n2: REPLICAOF NO ONE; at 1500ms n1: SET k w; at 2s n1: REPLICAOF n2",
        r"past the fork \(n1 asked for offset 78; the streams fork at 51\)",
    ),
    "backlog": (
        f"set repl-backlog-size 16384; at 900ms pause n2; {CUT}; at 1100ms {LARGE_WRITE}; "
        f"at 1200ms {LARGE_WRITE}; at 2s resume n2",
        r"not in backlog \(n2 asked for offset 51; the backlog has \d+ to 80110\)",
    ),
}
FAILURES = {
    "no password": (PASSWORD, "NOAUTH"),
    "wrong password": (f"config n2: masterauth wrong; {PASSWORD}", "WRONGPASS"),
    "needless password": ("config n2: masterauth secret", "ERR AUTH"),
    "ACL": (f"at 1s n1: ACL SETUSER default -psync -sync; {RESTART}", "NOPERM"),
    "protected mode": ("config n1: protected-mode yes", r"DENIED .* \.\.\."),
    "maxclients": (
        "config n1: maxclients 1; at 1s kill n2; load w to n1 rate 5 from 1100ms; at 2s start n2",
        "max number of clients",
    ),
    "no link": (f"at 1s n1: REPLICAOF 10.9.9.9 6379; {RESTART}", "not connected with my master"),
    "full disk": ("at 700ms fill-disk n2; at 1s restart n1", "could not be used .*No space left"),
}
OTHERS = {
    "SYNC": (
        f"at 1s n1: ACL SETUSER default -psync; {RESTART}",
        "n2 got a full sync from n1 with SYNC, since PSYNC was refused: NOPERM",
    ),
    "timeout": (
        "config n1: repl-timeout 1; at 600ms pause n2",
        "n1 disconnected its replica n2: it was silent for longer than repl-timeout",
    ),
    "output": (
        "set repl-backlog-size 16384; config n1: client-output-buffer-limit replica 1 0 0; "
        f"config n1: rdb-key-save-delay 2000000; {RESTART}; at 2500ms {LARGE_WRITE}",
        "n1 disconnected its replica n2: its output exceeded client-output-buffer-limit",
    ),
    "file": (
        f"set repl-diskless-sync no; at 700ms fill-disk n1; {RESTART}",
        "n1 disconnected its replica n2: the snapshot failed",
    ),
    "child": (
        f"config n1: rdb-key-save-delay 2000000; {RESTART}; at 2500ms kill-child n1",
        "n1 disconnected its replica n2: the snapshot failed",
    ),
}


class UncheckedRun(Simulation):
    def report(self, violation: Violation) -> None:
        """Go on, since some of these full syncs repair what the checks object to."""


def story_of(lines: str) -> Story:
    scenario = parse_scenario((PAIR + lines).replace("; ", "\n"))
    return record_run(UncheckedRun(scenario, 1)).story


def summary(story: Story) -> str:
    return "\n".join(summary_text(story))


def view(story: Story, time_us: int) -> str:
    return next(line for line in explain(story, time_us) if line.startswith("  n2: "))


@pytest.mark.parametrize("name", FULL_SYNCS)
def test_a_full_sync_has_its_reason(name: str) -> None:
    lines, reason = FULL_SYNCS[name]
    assert re.search(rf"began a full sync of n\d: {reason}", summary(story_of(lines)))


@pytest.mark.parametrize("name", FAILURES)
def test_a_replica_without_a_sync_has_its_reason(name: str) -> None:
    lines, reason = FAILURES[name]
    story = story_of(lines)
    assert re.search(f"n2 could not sync with n1: .*{reason}", summary(story))
    assert re.search(rf"link down \(last error: .*{reason}", view(story, 4 * S))


@pytest.mark.parametrize("name", OTHERS)
def test_a_dropped_replica_and_a_legacy_sync_have_their_reasons(name: str) -> None:
    lines, sentence = OTHERS[name]
    assert sentence in summary(story_of(lines))


def test_repeated_refusals_are_counted_and_a_sync_clears_the_error() -> None:
    story = story_of(f"{PASSWORD}; at 2500ms n2: CONFIG SET masterauth secret")
    assert [each["major"] for each in story["events"] if each["type"] == "link"] == [True, False]
    assert "required. (2 similar events" in summary(story)
    assert "link up;" in view(story, 4 * S)


def test_a_primary_that_is_down_refuses_nobody() -> None:
    story = story_of("at 1s stop n1; at 3s n2: REPLICAOF 10.9.9.9 6379")
    assert "could not sync" not in summary(story)
    assert "last error: Connection refused" in view(story, 3 * S - 1)
    assert "Connection refused" not in view(story, 3 * S)


def test_the_reason_is_that_of_a_changed_rule(monkeypatch: pytest.MonkeyPatch) -> None:
    assert "began a partial resync of n2\n" in summary(story_of(CUT))
    calls = []

    def refuse(*arguments: object) -> Refusal:
        calls.append(arguments)
        return Refusal.NOT_IN_BACKLOG

    monkeypatch.setattr(ReplicationHistory, "why_no_partial_resync", refuse)
    reason = "not in backlog (n2 asked for offset 51; the backlog has 1 to 50)"
    assert reason in summary(story_of(CUT))
    assert len(calls) == 2  # The lab has made no call of its own.
