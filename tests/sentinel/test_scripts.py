"""Notification scripts: order, retries, limits."""

from typing import Any

from pyredis.sentinel.model.actions import KillScript, Outbox, RunScript, ScriptEnded, ScriptStarted
from pyredis.sentinel.model.scripts import Scripts
from pyredis.sentinel.model.settings import Periods
from tests.sentinel.solo import Solo, as_dict

# The limits of Redis
QUEUE_MAX = 256
RUNNING_MAX = 16
ATTEMPTS_MAX = 10

NOTIFY = "sentinel notification-script m /bin/notify"  # It first runs for "+monitor", as job 1.
SIGKILL = 9


def new() -> tuple[Scripts, Outbox, list[tuple[str, ...]]]:
    outbox = Outbox()
    events: list[tuple[str, ...]] = []
    return Scripts(outbox, Periods(), lambda *event: events.append(event)), outbox, events


def test_the_limits_of_running_and_queued_scripts() -> None:
    scripts, outbox, _ = new()
    for number in range(QUEUE_MAX):
        scripts.schedule("/x", str(number))
    scripts.run_due(0)
    started = outbox.take()
    assert [action.argv[1] for action in started] == list(map(str, range(RUNNING_MAX)))
    scripts.schedule("/x", "new")
    assert len(scripts.jobs) == QUEUE_MAX
    assert scripts.jobs[RUNNING_MAX].argv[1] == str(RUNNING_MAX + 1), (
        "the oldest queued job is dropped"
    )
    scripts.ended(0, ScriptEnded(1, 0))
    scripts.run_due(0)
    assert len(outbox.take()) == 1


def test_a_failed_script_is_retried_with_exponential_backoff() -> None:
    scripts, outbox, events = new()
    scripts.schedule("/x")
    now_ms, delays = 0, []
    for _ in range(ATTEMPTS_MAX):
        scripts.run_due(now_ms)
        (action,) = outbox.take()
        assert isinstance(action, RunScript)
        scripts.started(ScriptStarted(1, 77))
        scripts.ended(now_ms, ScriptEnded(1, 1))
        scripts.run_due(now_ms)
        if scripts.deadline_ms is not None:
            delays.append((scripts.deadline_ms - now_ms) // 1000)
            now_ms = scripts.deadline_ms
    assert delays == [30 << number for number in range(ATTEMPTS_MAX - 1)]
    assert not scripts.jobs
    assert events[-1] == ("warning", "-script-error", "/x 0 1")


def test_other_exit_statuses_are_not_retried() -> None:
    scripts, _, events = new()
    for status, errors in ((0, 0), (2, 1)):
        scripts.schedule("/x")
        scripts.run_due(0)
        scripts.ended(5, ScriptEnded(scripts.jobs[0].number, status))
        assert not scripts.jobs
        assert sum(event[1] == "-script-error" for event in events) == errors


def test_a_script_is_killed_after_a_minute() -> None:
    scripts, outbox, events = new()
    scripts.schedule("/x")
    scripts.run_due(0)
    scripts.started(ScriptStarted(1, 77))
    outbox.take()
    assert scripts.deadline_ms == 60_000
    scripts.run_due(60_000)
    actions: list[Any] = outbox.take()
    assert actions == [KillScript(1)]
    assert events[-1] == ("warning", "-script-timeout", "/x 77")
    scripts.run_due(70_000)
    assert outbox.take() == []


def test_each_run_of_a_script_that_hangs_gets_the_whole_time() -> None:
    solo = Solo(NOTIFY, replicas=0)
    solo.do("DEBUG script-max-runtime 750 script-retry-delay 320")
    solo.wait_for("-script-timeout")
    solo.deliver(ScriptEnded(1, 0, SIGKILL))
    assert solo.time_until("-script-timeout") == 320 + 750
    assert solo.shell.killed_jobs == [1, 1]


def test_the_start_and_the_end_of_a_script_concern_only_its_own_job() -> None:
    solo = Solo(NOTIFY, replicas=0)
    solo.do("SET m quorum 2")
    solo.deliver(ScriptStarted(1, 71))
    solo.deliver(ScriptStarted(2, 72))
    solo.deliver(ScriptEnded(2, 1))
    solo.run(200)
    first, second = map(as_dict, solo("SENTINEL PENDING-SCRIPTS"))
    assert first.items() >= {"flags": "running", "pid": "71", "run-time": "300"}.items()
    assert second.items() >= {"flags": "scheduled", "pid": "0", "run-delay": "29800"}.items()
    assert solo.info("sentinel_running_scripts") == "1"
    assert solo.info("sentinel_scripts_queue_length") == "2"


def test_retry_num_counts_the_runs_that_have_begun() -> None:
    solo = Solo(NOTIFY, replicas=0)
    [running] = map(as_dict, solo("SENTINEL PENDING-SCRIPTS"))
    solo.deliver(ScriptEnded(1, 1))
    [scheduled] = map(as_dict, solo("SENTINEL PENDING-SCRIPTS"))
    assert running["retry-num"] == scheduled["retry-num"] == "1"
