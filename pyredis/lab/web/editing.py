"""The scenario texts that the sandbox writes: new groups, and the changes that clicks make.

A change adds, replaces or removes whole lines, so the user's comments and layout are kept. The
functions raise ScenarioError if the given text is invalid.
"""

import math
import re
from collections.abc import Collection, Iterable, Mapping
from itertools import count
from typing import Final, NamedTuple

from pyredis.base.quorum import majority
from pyredis.config.redis_values import REDIS_VALUES
from pyredis.lab.scenario.model import Scenario
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.scenario.scope import monitored
from pyredis.lab.scenario.tokenizer import show_time
from pyredis.lab.wording import counted
from pyredis.lab.world.world import US_PER_MS, US_PER_S


class Size(NamedTuple):
    """The values that the page offers for one size of a group."""

    least: int
    default: int
    most: int


SIZES: Final = {
    "sentinels": {"replicas": Size(1, 2, 4), "sentinels": Size(1, 3, 5)},
    "cluster": {"shards": Size(3, 3, 6), "replicas": Size(0, 1, 2)},
    "raft": {"tolerated failures": Size(1, 1, 3)},
    "replication": {"replicas": Size(0, 2, 4)},
}
"""The sizes of each kind of group."""


class Switch(NamedTuple):
    """A choice that the page offers for all servers."""

    directives: Mapping[str, str]  # those that it decides, each with its value if no line sets it
    positions: Mapping[str, tuple[str, ...]]  # the lines of each


SWITCHES: Final = {
    "defaults": Switch(REDIS_VALUES, {"redis": (), "pyredis": ("set defaults pyredis",)}),
    "persistence": Switch(
        {"save": "usual", "appendonly": "no"},
        {"none": ('set save ""',), "snapshots": (), "aof": ("set appendonly yes",)},
    ),
}

_EXTENSION_US: Final = 10 * US_PER_S
_PAUSE_US: Final = 500 * US_PER_MS  # A crashed server is back before a failover can begin.
_TAIL_US: Final = 3 * US_PER_S  # a run is extended if less than this follows a new step
_RETURNS: Final = ("heal", "resume", "start")
DEMOTION_US: Final = 21 * US_PER_S
"""By then, Sentinels have demoted an old primary that has come back, and it has synchronized."""


def new_group(kind: str, sizes: dict[str, int]) -> str:
    """Return a scenario with a healthy group and no client. ``sizes`` has the keys of ``SIZES``."""
    replicas = sizes.get("replicas", 0)
    if kind == "raft":
        members = 2 * sizes["tolerated failures"] + 1
        lines = [f"title A Raft group of {members} members", f"raft {members}"]
    elif kind == "cluster":
        lines = [
            f"title A cluster of {sizes['shards']} shards with {counted(replicas, 'replica')} each",
            f"cluster {sizes['shards']} x {replicas + 1}",
            "set node-timeout 2s",
        ]
    else:
        names = _numbered("n", replicas + 1)
        lines = [f"title A primary with {counted(replicas, 'replica')}", f"nodes {' '.join(names)}"]
        if replicas:
            lines.append(f"config {{{','.join(names[1:])}}}: replicaof {{n1}}")
            lines.append("set repl-diskless-sync-delay 0")
        if sentinels := sizes.get("sentinels"):
            lines[0] += f" and {counted(sentinels, 'Sentinel')}"
            lines.append(f"sentinels {' '.join(_numbered('s', sentinels))}")
            options = f"quorum {majority(sentinels)} down-after 1s failover-timeout 5s"
            lines.append(f"monitor mymaster n1 {options}")
    return "\n".join([*lines, "end 20s", ""])


def add_steps(text: str, time_us: int, actions: Iterable[str]) -> str:
    """Append ``at TIME ACTION`` for each action. Each comes a moment after the one before."""
    for at, action in enumerate(actions):
        text = _add_step(text, time_us + at * _PAUSE_US, action)
    return text


def _add_step(text: str, time_us: int, action: str) -> str:
    text = f"{text.rstrip()}\nat {_time(time_us)} {action}\n"
    is_return = action.startswith(_RETURNS) and parse_scenario(text).sentinels
    return _last_until(text, time_us + (DEMOTION_US if is_return else _TAIL_US))


def add_client(text: str, time_us: int) -> str:
    """Add a client that writes to the primary, or to each shard, from this time on."""
    scenario = parse_scenario(text)
    taken = re.findall(r"\w+", text)
    names = (f"w{number}" for number in count(1))
    name = next(each for each in names if each not in taken)
    groups = monitored(each.text for each in scenario.config)
    target = "cluster" if scenario.is_cluster else next(iter(groups), "primary")
    lines = text.rstrip().split("\n")
    # It precedes the steps, because "partition n1" applies only to the hosts declared so far.
    at = min((step.line - 1 for step in scenario.steps), default=len(lines))
    rate = " rate 2" if scenario.is_raft else ""  # The log has a cell for each write.
    lines.insert(at, f"load {name} to {target}{rate} from {_time(time_us)}")
    return _last_until("\n".join([*lines, ""]), time_us + _TAIL_US)


def extend(text: str, times: int = 1) -> str:
    """Make the run ten seconds longer, or several times that."""
    end = f"end {_time(parse_scenario(text).end_us + times * _EXTENSION_US)}"
    text, found = re.subn(r"(?mi)^[ \t]*end[ \t][^#\n]*[^#\s]", end, text)
    return text if found else f"{text.rstrip()}\n{end}\n"


def remove_expectations(text: str) -> str:
    """Remove the lines ``expect``, ``eventually`` and ``always``, which stop a run if they fail."""
    return _remove_lines(text, {each.line for each in parse_scenario(text).expectations})


def accept_damaged_aof(text: str) -> str:
    """Let the servers drop the end of an AOF that a power cut has damaged, and start."""
    return f"{text.rstrip()}\nset aof-load-corrupt-tail-max-size 65536\n"


def choices(scenario: Scenario) -> dict[str, str]:
    """Return the position of each switch that a scenario has; "" if its lines fit none of them."""
    if scenario.is_raft:  # Its log is its persistence, and Redis has no such group.
        return {}
    found = {}
    for name, switch in SWITCHES.items():
        own = _values(scenario, switch.directives)
        fitting = (
            position
            for position, lines in switch.positions.items()
            if own == _values(parse_scenario("\n".join(["nodes n", *lines])), switch.directives)
        )
        found[name] = next(fitting, "")
    return found


def _values(scenario: Scenario, directives: Mapping[str, str]) -> set[tuple[str, str]]:
    """Return each value that one of the directives has on some data node, with its name."""
    found = set()
    for node in scenario.nodes:
        given = dict(each.lower().partition(" ")[::2] for each in scenario.directives(node))
        found |= {(name, given.get(name, usual)) for name, usual in directives.items()}
    return found


def choose(text: str, name: str, position: str) -> str:
    """Set one of ``SWITCHES``, in place of all lines that would contradict it.

    The expectations go too, since they describe the old setting.
    """
    scenario = parse_scenario(text)
    switch = SWITCHES[name]
    replaced = {
        each.line for each in scenario.config if each.text.split()[0].lower() in switch.directives
    }
    outdated = {each.line for each in scenario.expectations if not each.is_exemption}
    kept = _remove_lines(text, replaced | outdated).rstrip()
    return "\n".join([kept, *switch.positions[position], ""])


def _remove_lines(text: str, numbers: Collection[int]) -> str:
    return "\n".join(line for at, line in enumerate(text.split("\n"), 1) if at not in numbers)


def remove_seed_and_without(text: str) -> str:
    """Remove the lines ``seed`` and ``without``, for which the page has controls."""
    return re.sub(r"(?mi)^[ \t]*(seed|without)[ \t].*\n?", "", text)


def line_of_without(text: str) -> int:
    """Return the number of the line ``without``, which the text must have."""
    keywords = [line.lower().split()[:1] for line in text.split("\n")]
    return keywords.index(["without"]) + 1


def _numbered(prefix: str, total: int) -> list[str]:
    return [f"{prefix}{number}" for number in range(1, total + 1)]


def _last_until(text: str, time_us: int) -> str:
    missing_us = time_us - parse_scenario(text).end_us
    return extend(text, math.ceil(missing_us / _EXTENSION_US)) if missing_us > 0 else text


def _time(time_us: int) -> str:
    """Format a time in seconds, as the viewer does, unless it is below a second."""
    if time_us < US_PER_S and not time_us % US_PER_MS:
        return show_time(time_us)
    return f"{time_us // US_PER_S}.{time_us % US_PER_S:06}".rstrip("0").rstrip(".") + "s"
