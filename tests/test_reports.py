"""Everything that servers report during fixed stories: replies, INFO, metrics and log lines.

Each file in ``tests/reports`` begins with the statements of a scenario, up to the first empty line.
It runs in the simulator, so times, sizes and offsets are the same on every machine. The steps are:

    a: GET k => v     a command and its reply in RESP3; ``a/x:`` is another connection, in RESP2
    metrics a         the Prometheus samples of a server
    wait 2s           time passes
    kill a            any other action of the scenario language

The indented lines are the rest of the output: long replies, late replies, and log lines with their
times. Of a reply that consists of fields, only the changes since the last such reply are shown, and
``-name`` is a field that has gone. IDs are numbered as they appear.

After an intended change, ``make rewrite`` rewrites the output in the files. Check
every line of the difference: it is what operators and their tools will see.
"""

import re
import textwrap
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from pyredis.base.sizes import portable_sizes
from pyredis.base.version import VERSION
from pyredis.cluster.server.metrics import ClusterMetrics
from pyredis.lab.run.addresses import expand_text
from pyredis.lab.run.simulation import Simulation
from pyredis.lab.simulator import Runner
from pyredis.protocol.client.info import parse_info
from pyredis.protocol.client.replies import Failure, Map
from pyredis.protocol.quoting import split_args
from pyredis.sentinel.server.metrics import SentinelMetrics
from pyredis.server.metrics.endpoint import exposition
from pyredis.server.metrics.info import node_samples
from tests.support.scenarios import parse_demanding
from tests.support.transcripts import compare

STORIES = sorted(Path(__file__).with_name("reports").glob("*.txt"))
COMMON = "network delay 1ms..1ms\nend 24h\n"
MARKS = {"debug": ".", "verbose": "-", "notice": "*", "warning": "#"}
INDENT = "    "
WIDTH = 120
WRAPPER = textwrap.TextWrapper(
    WIDTH, INDENT, INDENT, break_long_words=False, break_on_hyphens=False
)


def shown(reply: Any) -> str:
    if isinstance(reply, Map):
        return "{" + " ".join(f"{name}={shown(value)}" for name, value in reply.items()) + "}"
    if isinstance(reply, list):
        return "[" + " ".join(map(shown, reply)) + "]"
    if isinstance(reply, bytes):
        return reply.decode("ascii", "backslashreplace") or '""'
    return f"-{reply}" if isinstance(reply, Failure) else "nil" if reply is None else str(reply)


def records(command: str, reply: Any) -> dict[str, dict[str, str]]:
    """Return the fields of a map, a list of maps or each section of INFO, by a common title."""
    if isinstance(reply, Map):
        return {command: {name: shown(value) for name, value in reply.items()}}
    if reply and isinstance(reply, list) and all(isinstance(each, Map) for each in reply):
        numbered = enumerate(reply)
        return {command: {f"{n}.{k}": shown(v) for n, each in numbered for k, v in each.items()}}
    if isinstance(reply, bytes) and reply.endswith(b"\r\n"):
        sections = reply.split(b"\r\n\r\n")
        return {shown(each.split(b":")[0].split(b"\r")[0]): parse_info(each) for each in sections}
    return {}


def difference(before: dict[str, str] | None, now: dict[str, str]) -> list[str]:
    """Return the fields that have changed or gone. At first, these are the ones that are not 0."""
    if before is None:
        return [f"{name}={value}" for name, value in now.items() if value.strip("0.B%")]
    gone = dict.fromkeys(name.partition("{")[0] for name in before if name not in now)
    kept = {name.partition("{")[0] for name in now}  # a metric may only have changed its labels
    changed = [f"{name}={value}" for name, value in now.items() if before.get(name) != value]
    return changed + [f"-{name}" for name in gone if name not in kept]


class Story:
    """A simulation, and what has been shown of it so far."""

    def __init__(self, run: Simulation) -> None:
        self.run = run
        self.replies: list[tuple[str, str, Any]] = []  # connection, command, reply
        self.fields: dict[tuple[str, str], dict[str, str]] = {}  # by server and title
        self.greeted: set[tuple[str, int]] = set()  # the processes that were asked for RESP3
        self.logged = dict.fromkeys(run.servers, 0)
        self.ids = {"0" * 40: "0"}
        run.start()
        run.boot_sentinels()
        self.metrics = {
            name: (ClusterMetrics if run.scenario.is_cluster else SentinelMetrics)(service).samples
            for name, server in run.servers.items()
            if (service := getattr(server.program.parts, "service", None))
        }

    def step(self, line: str) -> Iterator[str]:
        """Perform a step, and yield it with its output."""
        run, (verb, _, rest) = self.run, line.partition(" ")
        place, duration_ms = verb.removesuffix(":"), 0
        if verb == "wait":
            duration_ms = round(float(rest.removesuffix("s")) * 1000)
        elif verb == "metrics":
            place = rest
            self.replies.append((place, verb, self.scrape(place)))
        elif verb.endswith(":"):
            server = run.servers[place.partition("/")[0]]
            server.last_command_us = run.world.now_us
            if "/" not in place and (place, server.incarnation) not in self.greeted:
                self.greeted.add((place, server.incarnation))
                server.ask([b"HELLO", b"3"], lambda reply: None, place)
            on_reply = partial(lambda *found: self.replies.append(found), place, rest)
            server.ask(split_args(expand_text(run, rest).encode()), on_reply, place)
        else:
            run.apply(line)
        run.advance(run.world.now_us + 1000 * (duration_ms or 1))
        assert not run.is_over, run.conclude().violations
        output = []
        while self.replies:
            origin, command, reply = self.replies.pop(0)
            text = self.masked(self.changes(origin.partition("/")[0], command, reply))
            if origin != place:
                output.append(f"{origin}: {command} => {text}")
            elif "\n" in text or len(line + text) > WIDTH:
                output += text.splitlines()
            else:
                line += f" => {text}"
        yield line
        for each in output + self.log():
            yield from WRAPPER.wrap(each)

    def scrape(self, name: str) -> Map:
        """Return the samples of a Sentinel or a cluster node itself, or those of a data node."""
        source = self.metrics.get(name, lambda: node_samples(self.run.servers[name].program.parts))
        lines = exposition(source()).decode().splitlines()
        pairs = [line.removesuffix(".0").rsplit(" ", 1) for line in lines if line[0] != "#"]
        return Map([each.removeprefix("redis_") for pair in pairs for each in pair])

    def changes(self, server: str, command: str, reply: Any) -> str:
        """Format a reply. A server's first fields are compared with those of any other server."""
        if not (found := records(command, reply)):
            return shown(reply).strip()
        words = []
        for title, now in found.items():
            words += difference(self.fields.get((server, title), self.fields.get(("", title))), now)
            self.fields[server, title] = self.fields["", title] = now
        return " ".join(words) or "no change"

    def log(self) -> list[str]:
        """Return the new log lines of all servers, in the order of their times."""
        found = []
        for name, server in self.run.servers.items():
            found += [(at_us, name, *more) for at_us, *more in server.lines[self.logged[name] :]]
            self.logged[name] = len(server.lines)
        return [
            self.masked(f"{at_us / 1e6:.3f} {name} {MARKS[level]} {text}")
            for at_us, name, level, text in sorted(found, key=lambda each: each[0])
        ]

    def masked(self, text: str) -> str:
        def number(found: re.Match[str]) -> str:
            return self.ids.setdefault(found[0], f"<id{len(self.ids)}>")

        text = re.sub(rf"(?<![\d.]){re.escape(VERSION)}(?![\d.])", "<version>", text)
        text = re.sub(r"(?<=from 'id=)(\d+) [^']*", r"\1 ...", text)  # as in CLIENT LIST
        return re.sub(r"\b[0-9a-f]{40}\b", number, text)


@portable_sizes()
def played(text: str) -> str:
    """Return a story with the output that its steps produce."""
    head, _, steps = text.partition("\n\n")
    lines = [head, ""]
    with Runner().simulation(parse_demanding(COMMON + head), 1) as run:
        story = Story(run)
        for line in steps.splitlines():
            if not line or line.startswith("#"):
                lines.append(line)
            elif not line.startswith(INDENT):
                lines += story.step(line.partition(" => ")[0])
    return "\n".join([*lines, ""])


@pytest.mark.parametrize("path", STORIES, ids=lambda path: path.stem)
def test_servers_report_what_the_story_shows(path: Path) -> None:
    compare(path, played(path.read_text("utf-8")))
