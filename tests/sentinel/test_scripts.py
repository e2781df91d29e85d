"""Notification scripts: order, retries, limits."""

from __future__ import annotations

from typing import Any

from pyredis.sentinel.model.actions import KillScript, Outbox, RunScript, ScriptEnded, ScriptStarted
from pyredis.sentinel.model.scripts import ATTEMPTS_MAX, QUEUE_MAX, RUNNING_MAX, Scripts
from pyredis.sentinel.model.settings import Periods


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
