"""The columns that ``python -m compat.nemesis`` compares differ only as their headings say."""

import contextlib
import itertools
import re
import sys
from collections.abc import Callable
from pathlib import Path
from random import Random
from unittest.mock import MagicMock

import pytest

from compat.nemesis import workload
from compat.nemesis.__main__ import make_plans, parse
from compat.nemesis.deployment import TAGS, Roles, Server
from compat.nemesis.faults import FAULTS, schedule
from compat.nemesis.run import Plan, prepare
from pyredis import local
from tests.long.jobs import load_jobs

Treatment = Callable[[Plan], list[str]]


def plans_of(options: str) -> dict[str, Plan]:
    """Return a run of each column of a command line, by its heading."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(sys, "argv", ["nemesis", *options.split()])
        return {plan.title: plan for plan in make_plans(parse())}


def plans_of_the_manual() -> dict[str, Plan]:
    (command,) = (job.command_with(seed=1) for job in load_jobs() if job.name == "lost-writes")
    return plans_of(command.removeprefix("python -m compat.nemesis "))


@pytest.fixture
def treatment(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Treatment:
    """Return a function that lists all that a run does to its servers, without starting any."""
    events: list[str] = []

    def recorder(action: str) -> Callable[..., object]:
        def record(server: Server, *words: object) -> object:
            events.append(" ".join(map(str, [server.name, action, *words])))
            if words[:2] == ("COMMAND", "INFO"):  # Only pyredis has the commands of modules.
                return [server.node.program == local.PYREDIS or "." not in str(words[2])]
            return b"" if action == "gets" else contextlib.nullcontext()

        return record

    def connect(server: Server, timeout_s: float) -> object:
        return contextlib.nullcontext(MagicMock(call=server.ask))

    for action in ("kill", "launch", "stop", "paused", "erase"):
        monkeypatch.setattr(Server, action, recorder(action))
    monkeypatch.setattr(Server, "ask", recorder("gets"))
    monkeypatch.setattr(Server, "connect", connect)
    monkeypatch.setattr("compat.nemesis.run.redis_server", lambda: "redis-server")
    monkeypatch.setattr("compat.nemesis.faults.time", MagicMock())

    def treat(plan: Plan) -> list[str]:
        network = MagicMock()
        network.add_host.side_effect = (f"10.0.0.{number}" for number in itertools.count(1))
        monkeypatch.setattr("compat.nemesis.deployment.Network", lambda: network)
        deployment = prepare(plan, tmp_path / plan.side)
        servers = deployment.servers
        monkeypatch.setattr(deployment, "primary", lambda tag: servers[TAGS.index(tag) % 3])

        events[:] = (
            f"{each.name} {line}" for each in deployment.members for line in each.node.directives
        )
        events.extend(map(str, schedule(plan.faults, plan.seed, plan.seconds, plan.timeout_ms)))
        events.extend(map(str, workload.fill(deployment, plan.uses_modules)))
        roles = Roles(servers[0], servers[-1], TAGS[0])
        for name in plan.faults:
            events.append(name)
            with FAULTS[plan.kind][name](deployment, roles, Random(1)) or contextlib.nullcontext():
                pass
        events.extend(map(str, network.method_calls))
        return [re.sub(r"\b[0-9a-f]{40}\b|<itertools.*?>", "*", each) for each in events]

    return treat


@pytest.mark.parametrize("kind", ["sentinel", "cluster"])
def test_both_programs_get_the_same_settings_faults_and_commands(
    treatment: Treatment, kind: str
) -> None:
    plans = plans_of_the_manual()
    ours, theirs = (treatment(plans[f"{kind}, {side}"]) for side in ("pyredis", "redis"))
    assert ours == theirs
    assert any(f"gets {kind.upper()} FAILOVER" in each for each in ours)


def test_the_coordinated_column_differs_in_one_command(treatment: Treatment) -> None:
    plans = plans_of_the_manual()
    plain = treatment(plans["sentinel, pyredis"])
    coordinated = treatment(plans["sentinel, pyredis with COORDINATED"])
    plain[plain.index("planned-switch") + 1] += " COORDINATED"
    assert coordinated == plain


@pytest.mark.parametrize(
    ("options", "titles"),
    [
        (
            "--kind cluster --extensions all",
            ["cluster, pyredis with ha-extensions all", "cluster, redis"],
        ),
        ("--side coordinated --modules", ["sentinel, pyredis with COORDINATED, modules"]),
    ],
)
def test_a_heading_names_what_redis_lacks(options: str, titles: list[str]) -> None:
    assert list(plans_of(options)) == titles


def test_the_types_of_modules_are_written_on_request(treatment: Treatment) -> None:
    (plan,) = plans_of("--kind cluster --side pyredis --modules").values()
    assert {"{a}json", "{a}series"} <= set(treatment(plan))


@pytest.mark.parametrize(
    "options", ["--modules", "--modules --side mixed", "--kind cluster --side coordinated"]
)
def test_a_side_is_not_given_what_it_lacks(options: str) -> None:
    with pytest.raises(SystemExit, match="2"):
        plans_of(options)
