"""Scenarios for tests of the servers, which demand more of them than the lab does by default."""

import re
from dataclasses import replace

from pyredis.lab.scenario.model import NodeDirective, Scenario
from pyredis.lab.scenario.parser import parse_scenario

_LOAD = re.compile(r"(?m)^ *load [^#\n]*[^#\s]")


def parse_demanding(text: str, source: str = "scenario") -> Scenario:
    """Parse a scenario whose clients, by default, start at 1 s and also send the usual mix."""
    return parse_scenario(_LOAD.sub(_with_defaults, text), source)


def with_extensions(scenario: Scenario, extensions: str) -> Scenario:
    """Return the scenario with this value of ``ha-extensions`` on all servers."""
    lines = (NodeDirective(name, f"ha-extensions {extensions}") for name in scenario.servers)
    return replace(scenario, config=(*scenario.config, *lines))


def _with_defaults(load: re.Match[str]) -> str:
    words = load[0].split()
    start = [] if "from" in words else ["from 1s"]
    has_work = {"mix", "cache", "lock", "register", "counter"}.intersection(words)
    return " ".join([*words, *start, *([] if has_work else ["mix usual"])])
