"""The parser of scenario files.

The README of this package describes the language: statements, actions and conditions. Each
statement has a method here. ``_action`` and ``_condition`` return tuples of words, with names
resolved and times in microseconds (see ``Step``). ``render.py`` does the reverse conversion.

An error names the file, the line, what was expected, and what was found instead.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from typing import Final, NoReturn

from pyredis.lab.clients.client import NEVER_US, Load
from pyredis.lab.clients.workload import CLUSTER_MIX, DEFAULT_MIX, FAMILIES
from pyredis.lab.scenario.groups import GROUP_CONDITIONS, monitored
from pyredis.lab.scenario.model import (
    CHECKS,
    CLIENT_COUNTERS,
    CLUSTER_CHECKS,
    COUNTERS,
    FAULT_KINDS,
    GROUP_CHECKS,
    OPERATIONS,
    OPERATORS,
    ORDER,
    TEXT,
    Directive,
    Expectation,
    Faults,
    Scenario,
    ScenarioError,
    Step,
)
from pyredis.lab.scenario.tokenizer import Words, split_words
from pyredis.lab.world.world import US_PER_MS, US_PER_S
from pyredis.protocol.nodes import SLOTS
from pyredis.protocol.quoting import parse_memory, split_args

_NAME: Final = re.compile(r"[A-Za-z][A-Za-z0-9_]*")
_NUMBER: Final = re.compile(r"-?\d+(\.\d+)?")
_KEYWORDS: Final = (
    *("primary", "equal", "offsets", "reply", "log", "up", "down", "acked", "checks"),
    *("sentinels", "cluster", "agree", "events", "served", "owner", "slot", "settled"),
)
"""Words that cannot be names of nodes and clients."""
_LAB_DIRECTIVES: Final = frozenset(
    "port bind dir unixsocket tls-port tls-replication tls-cluster cluster-enabled include "
    "aclfile loadmodule logfile daemonize".split()
)
"""Directives that the lab sets itself, or does not simulate."""
_GROUP_OPTIONS: Final = {
    "quorum": "",
    "down-after": "down-after-milliseconds",
    "failover-timeout": "failover-timeout",
    "parallel-syncs": "parallel-syncs",
}
"""Options of ``monitor``, and the directives of Sentinel that they stand for."""
_NETWORK: Final = "delay, loss, rate, buffer or timeout"
_DEFAULT_TAIL_US: Final = 10 * US_PER_S  # without ``end``, the time after the last step
_STEPS_MAX: Final = 100_000
_SHARD_LETTERS: Final = "abcdefghijklmnopqrstuvwxyz"
_SHARD_MAX: Final = 50
_QUOTED_MAX: Final = 60  # the maximum length of the input quoted in an error
_RATE_MAX: Final = 10_000
_LOSS_MAX_PERCENT: Final = 90
_DRIFT_MAX_PPM: Final = 500_000
_ACTIONS_ON_NODE: Final = (
    *("kill", "power-off", "stop", "start", "restart", "pause", "resume", "kill-child"),
    *("fill-disk", "free-disk", "erase", "new-address", "break-resolver", "repair-resolver"),
)


def parse_scenario(text: str, source: str = "scenario") -> Scenario:
    """Parse the text of a scenario file; ``source`` names it in errors. Raises ScenarioError."""
    return _Parser(source).parse(text)


class _Parser:
    """A parser that builds a ``Scenario`` statement by statement."""

    def __init__(self, source: str) -> None:
        self.source = source
        self.line = 0
        self.title: str | None = None
        self.nodes: list[str] = []
        self.sentinels: list[str] = []
        self.is_cluster = False
        self.shards: list[tuple[str, ...]] = []
        self.config: list[Directive] = []
        self.network: list[tuple[str, ...]] = []
        self.loads: list[Load] = []
        self.steps: list[Step] = []
        self.faults: list[Faults] = []
        self.expectations: list[Expectation] = []
        self.end_us: int | None = None
        self.labels: set[str] = set()  # labels of replies
        self.counted: list[tuple[str, int]] = []  # clients named in conditions, with the line

    def parse(self, text: str) -> Scenario:
        statements: dict[str, Callable[[Words], None]] = {
            "title": self._title,
            "nodes": self._nodes,
            "cluster": self._cluster,
            "sentinels": self._sentinels,
            "monitor": self._monitor,
            "config": self._config,
            "network": lambda words: self.network.append(self._settings(words)),
            "load": self._load,
            "at": self._at,
            "every": self._every,
            "faults": self._faults,
            "expect": self._expect,
            "eventually": self._eventually,
            "always": self._always,
            "end": self._end,
        }
        for self.line, line in enumerate(text.split("\n"), 1):
            found = split_words(line)
            if found is None:
                self._fail("closed quotes, with spaces around each quoted string")
            if found:
                words = Words(found, self._fail)
                name = words.next("a statement")
                if name not in statements:
                    self._fail("one of " + ", ".join(statements), name)
                statements[name](words)
                words.end()
        self._check_names()
        if not self.nodes:
            self.line = 0
            self._fail("a 'nodes' statement")
        if self.is_cluster and self.sentinels:
            self._fail("a cluster or Sentinels, not both")
        return Scenario(
            self.source,
            self.title or "",
            tuple(self.nodes),
            tuple(self.sentinels),
            tuple(self.config),
            tuple(self.network),
            tuple(self.loads),
            tuple(sorted(self.steps, key=lambda step: step.time_us)),
            tuple(self.faults),
            tuple(self.expectations),
            self.end_us or self._last_us() + _DEFAULT_TAIL_US,
            self.is_cluster,
            tuple(self.shards),
        )

    def _last_us(self) -> int:
        """Return the time at which the last step, fault, load or expectation ends."""
        times = [step.time_us for step in self.steps]
        times += [block.end_us for block in self.faults]
        times += [load.end_us for load in self.loads if load.end_us < NEVER_US]
        for each in self.expectations:
            if each.until_us is not None:
                times.append(each.until_us)
            elif each.time_us is not None:
                times.append(each.time_us + (each.within_us or 0))
        return max(times, default=0)

    def _check_names(self) -> None:
        for each in self.expectations:
            if each.words[0] == "reply" and each.words[1] not in self.labels:
                self.line = each.line
                given = ", ".join(sorted(self.labels)) or "'-> LABEL' after a command"
                self._fail(f"the label of a reply ({given})", each.words[1])
        clients = [load.name for load in self.loads]
        for name, line in self.counted:
            if name not in clients:
                self.line = line
                self._fail("a client (" + (", ".join(clients) or "'load NAME ...'") + ")", name)

    def _fail(self, expected: str, found: str = "") -> NoReturn:
        place = f"{self.source}, line {self.line}" if self.line else self.source
        but = f", found {found[:_QUOTED_MAX]!r}" if found else ""
        raise ScenarioError(f"{place}: expected {expected}{but}")

    # Statements

    def _title(self, words: Words) -> None:
        if self.title is not None:
            self._fail("only one title")
        self.title = " ".join(words.rest())

    def _nodes(self, words: Words) -> None:
        while words.left:
            self.nodes.append(self._new_name(words.next("a name")))

    def _cluster(self, words: Words) -> None:
        """Parse a ``cluster`` statement: ``3 x 2``, shards such as ``{a1,a2} {b1}``, or nothing."""
        if self.is_cluster:
            self._fail("only one cluster")
        self.is_cluster = True
        if words.peek().startswith("{"):
            while words.left:
                self._add_shard(words.next("")[1:-1].replace(",", " ").split())
        elif words.left:
            count = self._count(words.next("a number of shards"), len(_SHARD_LETTERS))
            words.require("x")
            size = self._count(words.next("a number of nodes in each shard"), _SHARD_MAX)
            for letter in _SHARD_LETTERS[:count]:
                self._add_shard([f"{letter}{number}" for number in range(1, size + 1)])

    def _add_shard(self, names: list[str]) -> None:
        for name in names:
            self.nodes.append(self._new_name(name))
        self.shards.append(tuple(names))

    def _count(self, text: str, most: int) -> int:
        if not re.fullmatch(r"[1-9]\d{0,2}", text) or int(text) > most:
            self._fail(f"a number from 1 to {most}", text)
        return int(text)

    def _sentinels(self, words: Words) -> None:
        while words.left:
            self.sentinels.append(self._new_name(words.next("a name")))

    def _monitor(self, words: Words) -> None:
        """Parse a ``monitor`` statement into directives for all Sentinels declared so far."""
        group = self._new_name(words.next("a group name"))
        if group in self._groups():
            self._fail("an unused name", group)
        primary = self._node(words.next("the node that is the primary"))
        if not self.sentinels:
            self._fail("a 'sentinels' statement before this line")
        lines: list[str] = []
        while words.left:
            option = words.next("")
            if option not in _GROUP_OPTIONS:
                self._fail(" or ".join(_GROUP_OPTIONS), option)
            if option.startswith(("quorum", "parallel")):
                value = words.next("a number")
                if not re.fullmatch(r"[1-9]\d{0,8}", value):
                    self._fail("a positive integer", value)
            else:
                value = str(max(1, words.positive_time() // US_PER_MS))
            if option == "quorum":
                lines.insert(0, f"sentinel monitor {group} {{{primary}}} {value}")
            else:
                lines.append(f"sentinel {_GROUP_OPTIONS[option]} {group} {value}")
        if not monitored(lines[:1]):
            self._fail("a quorum")
        for each in self.sentinels:
            self.config += (Directive(each, line, self.line) for line in lines)

    def _new_name(self, name: str) -> str:
        if not _NAME.fullmatch(name):
            self._fail("a name made of letters and digits", name)
        if name in _KEYWORDS:
            self._fail("a name that is not a keyword", name)
        if name in self._hosts():
            self._fail("an unused name", name)
        return name

    def _config(self, words: Words) -> None:
        words.split_colon()
        name = words.next("a node, {nodes} or *")
        aliases = {"*": self._known_nodes(), "sentinels": self.sentinels}
        nodes = tuple(aliases.get(name) or self._group(name, self._server))
        words.require(":")
        text = " ".join(words.rest())
        if not text:
            self._fail("a directive and its value")
        if text.split()[0].lower() in _LAB_DIRECTIVES:
            self._fail("a directive that the lab does not set itself", text.split()[0])
        servers = self._servers()
        for inside in re.findall(r"\{([^{}]*)\}", text):
            if re.sub(r"\.(host|port|ip|ip6|ip6-long)$", "", inside) not in servers:
                self._fail("one of " + ", ".join(f"{{{each}}}" for each in servers), inside)
        self.config += (Directive(each, text, self.line) for each in nodes)

    def _settings(self, words: Words) -> tuple[str, ...]:
        what = words.next(_NETWORK)
        if what == "delay":
            low_us, high_us = words.range()
            return what, str(low_us), str(high_us)
        if what == "timeout":
            return what, str(words.positive_time())
        if what == "loss":
            value = words.next("a percentage such as 2% or 0.1%")
            percent = self._number(value.removesuffix("%"))
            if not value.endswith("%") or not 0 <= percent <= _LOSS_MAX_PERCENT:
                self._fail(f"a percentage up to {_LOSS_MAX_PERCENT}%, such as 2% or 0.1%", value)
            return what, str(round(percent * 10_000))
        if what not in ("rate", "buffer"):
            self._fail(_NETWORK, what)
        value = words.next("a size such as 64kb or 10mb")
        try:
            size = parse_memory(value)
        except ValueError:
            size = -1
        if size < (what == "buffer"):
            self._fail("a size such as 64kb or 10mb", value)
        return what, str(size)

    def _load(self, words: Words) -> None:
        name = self._new_name(words.next("a client name"))
        words.require("to")
        target = words.next("a node or 'primary'")
        if self.is_cluster:
            self._loads_of_cluster(name, target, words)
            return
        group = target if target in self._groups() else ""
        finds_primary = target == "primary" or bool(group)
        targets = tuple(self.sentinels if group else self._known_nodes())
        if not finds_primary:
            targets = self._group(target, self._node)
        elif not group and words.accept("of"):
            targets = self._group(words.next("{nodes}"), self._node)
        self._add_load(Load(name, targets, finds_primary, group, mix=DEFAULT_MIX), words)

    def _loads_of_cluster(self, name: str, target: str, words: Words) -> None:
        """Parse a load to ``slot N`` (one client) or to ``cluster`` (one client for each shard)."""
        load = Load(name, tuple(self._known_nodes()), finds_primary=True, mix=CLUSTER_MIX)
        if target == "slot":
            load = load._replace(slot=self._slot(words.next("a slot")))
            self._add_load(load, words)
            return
        if target != "cluster":
            self._fail("'cluster' or 'slot N'", target)
        options, count = words.rest(), max(1, len(self.shards))
        for number in range(count):
            each = self._new_name(f"{name}{_SHARD_LETTERS[number]}")
            slot = number * SLOTS // count
            self._add_load(load._replace(name=each, slot=slot), Words(options, self._fail))

    def _slot(self, text: str) -> int:
        if not re.fullmatch(r"\d{1,5}", text) or int(text) >= SLOTS:
            self._fail(f"a slot from 0 to {SLOTS - 1}", text)
        return int(text)

    def _add_load(self, load: Load, words: Words) -> None:
        given: list[str] = []
        while words.left:
            what = words.next("")
            if what in given:
                self._fail(f"'{what}' at most once", what)
            given.append(what)
            load = self._with_option(load, what, words)
        if load.end_us < load.start_us:
            self._fail("an end that is not before the start")
        self.loads.append(load)

    def _with_option(self, load: Load, what: str, words: Words) -> Load:
        if what == "rate":
            rate = words.next("operations per second, such as 20")
            if not 0 < self._number(rate) <= _RATE_MAX:
                self._fail(f"operations per second, up to {_RATE_MAX}", rate)
            return load._replace(interval_us=round(US_PER_S / float(rate)))
        if what == "from":
            return load._replace(start_us=words.time())
        if what == "until":
            return load._replace(end_us=words.time())
        if what == "mix":
            return load._replace(mix=self._mix(words.next("command families")))
        if what == "wait":
            count = words.next("a number of replicas")
            if not re.fullmatch(r"\d{1,9}", count):
                self._fail("a number of replicas", count)
            return load._replace(wait=(int(count), words.time() // US_PER_MS))
        if what == "by" and load.slot is not None:
            return load._replace(targets=self._group(words.next("{nodes}"), self._node))
        if what == "busy":
            busy_us = words.positive_time()
            words.require("of")
            period_us = words.time()
            if period_us < busy_us:
                self._fail("a period that is not shorter than its busy part")
            return load._replace(busy_us=(busy_us, period_us))
        self._fail("rate, from, until, mix, wait or busy", what)

    def _mix(self, text: str) -> tuple[str, ...]:
        names = () if text == "none" else tuple(text.split(","))
        if text == "all":
            names = CLUSTER_MIX if self.is_cluster else tuple(FAMILIES)
        for each in names:
            if each not in FAMILIES:
                self._fail("all, none, or some of " + ",".join(FAMILIES), each)
            if self.is_cluster and each not in (*CLUSTER_MIX, "scripts"):
                self._fail(
                    "command families that work in a cluster: " + ",".join(CLUSTER_MIX), each
                )
        return names

    def _at(self, words: Words) -> None:
        time_us = words.time()
        if words.peek() == "expect":
            self._fail("'expect at TIME CONDITION' for an expectation", "expect")
        self.steps.append(Step(time_us, self._action(words), self.line))

    def _every(self, words: Words) -> None:
        period_us = words.positive_time()
        start_us = words.time() if words.accept("from") else period_us
        end_us = words.until(start_us)
        times = range(start_us, end_us + 1, period_us)
        if len(times) > _STEPS_MAX:
            self._fail(f"at most {_STEPS_MAX} times", str(len(times)))
        action = self._action(words)
        self.steps += (Step(time_us, action, self.line) for time_us in times)

    def _faults(self, words: Words) -> None:
        words.split_colon()
        words.require("random")
        words.require("every")
        every_us = words.range()
        start_us = words.time() if words.accept("from") else every_us[0]
        end_us = words.until(start_us)
        if (end_us - start_us) * 2 >= _STEPS_MAX * sum(every_us):
            self._fail(f"fewer than {_STEPS_MAX} faults")
        last_us = (US_PER_S // 2, 3 * US_PER_S)
        nodes = tuple(self._servers())
        while not words.accept(":"):
            word = words.next("'for', 'on' or ':'")
            if word == "for":
                last_us = words.range()
            elif word == "on":
                nodes = self._group(words.next("{nodes}"), self._server)
            else:
                self._fail("'for', 'on' or ':'", word)
        kinds = tuple(" ".join(words.rest()).replace(",", " ").split())
        for each in kinds:
            if each not in FAULT_KINDS:
                self._fail("some of " + ", ".join(FAULT_KINDS), each)
        if not kinds:
            self._fail("some of " + ", ".join(FAULT_KINDS))
        if len(nodes) < 2 and {"partition", "one-way"}.intersection(kinds):
            self._fail("at least two nodes for a partition")
        if "promote" in kinds and not set(nodes) <= set(self.nodes):
            self._fail("only data nodes after 'on', because of 'promote'")
        self.faults.append(Faults(kinds, every_us, start_us, end_us, last_us, nodes))

    def _expect(self, words: Words) -> None:
        time_us = words.time() if words.accept("at") else None
        self.expectations.append(Expectation(self._condition(words), time_us, line=self.line))

    def _eventually(self, words: Words) -> None:
        time_us = words.time() if words.accept("from") else None
        words.require("within")
        within_us = words.time()
        condition = self._condition(words)
        self.expectations.append(Expectation(condition, time_us, within_us, line=self.line))

    def _always(self, words: Words) -> None:
        time_us = words.time() if words.accept("from") else 0
        until_us = words.until(time_us)
        condition = self._condition(words)
        self.expectations.append(Expectation(condition, time_us, None, until_us, self.line))

    def _end(self, words: Words) -> None:
        if self.end_us is not None:
            self._fail("only one 'end' statement")
        self.end_us = words.positive_time()

    # Actions

    def _action(self, words: Words) -> tuple[str, ...]:
        verb = words.next("an action")
        if verb.endswith(":"):
            return self._command(verb[:-1], words)
        if verb == "partition":
            return self._partition(words)
        if verb == "delay":
            ones = self._group(words.next("{nodes}"), self._host)
            words.require("->")
            others = self._group(words.next("{nodes}"), self._host)
            return verb, ",".join(ones), ",".join(others), str(words.positive_time())
        if verb == "heal":
            return ("heal",)
        if verb == "cut":
            one = self._host(words.next("a node"))
            other = (self._host(words.next("a node")),) if words.left else ()
            if other == (one,):
                self._fail("two different nodes", one)
            return ("cut", one, *other)
        if verb in _ACTIONS_ON_NODE and words.accept("primary"):
            words.require("of")
            return verb, "primary", "of", self._group_name(words.next("a group name"))
        if verb in _ACTIONS_ON_NODE:
            return verb, self._server(words.next("a node"))
        if verb == "clock":
            return verb, self._server(words.next("a node")), str(words.change())
        if verb == "cut-write":
            name = self._server(words.next("a node"))
            step = words.next("a step number")
            if not re.fullmatch(r"\d{1,2}", step):
                self._fail("a step number, or 0 for none", step)
            return verb, name, step
        if verb in ("slow-disk", "slow-resolver"):
            return verb, self._server(words.next("a node")), str(words.time())
        if verb == "drift":
            name, ppm = self._server(words.next("a node")), words.next("parts per million")
            if not re.fullmatch(r"[+-]?\d{1,6}", ppm) or abs(int(ppm)) > _DRIFT_MAX_PPM:
                self._fail(f"parts per million up to {_DRIFT_MAX_PPM}, such as 200 or -50", ppm)
            return verb, name, str(int(ppm))
        if verb == "network":
            return ("network", *self._settings(words))
        if verb in OPERATIONS and self.is_cluster:
            return self._operation(verb, words)
        known = ", ".join(("NODE: COMMAND", "partition", "delay", "heal", "cut", *_ACTIONS_ON_NODE))
        rest = "cut-write, clock, drift, slow-disk, slow-resolver, network"
        self._fail(f"an action ({known}, {rest})", verb)

    def _operation(self, verb: str, words: Words) -> tuple[str, ...]:
        """Parse a cluster operator's action according to its syntax in ``OPERATIONS``."""
        found = [verb]
        for part in OPERATIONS[verb]:
            if part == "SLOTS":
                first, _, last = words.next("a slot range such as 0-99").partition("-")
                if self._slot(first) > self._slot(last or first):
                    self._fail("the smaller slot first", last)
                found.append(f"{int(first)}-{int(last or first)}")
            elif part == "NODE":
                found.append(self._node(words.next("a node")))
            else:
                words.require(part)
                found.append(part)
        if words.accept("steps"):
            found += "steps", str(self._count(words.next("a number"), 999))
        return tuple(found)

    def _partition(self, words: Words) -> tuple[str, ...]:
        ones = self._group(words.next("{nodes}"), self._host)
        way = "partition"
        if words.accept("->"):
            way = "block"
            others = self._group(words.next("{nodes}"), self._host)
        elif words.accept("from"):
            others = self._group(words.next("{nodes}"), self._host)
        else:
            others = tuple(each for each in self._hosts() if each not in ones)
        if not others:
            self._fail("at least one host on the other side")
        for each in ones:
            if each in others:
                self._fail("different names on both sides", each)
        return way, ",".join(ones), ",".join(others)

    def _command(self, name: str, words: Words) -> tuple[str, ...]:
        argv = words.rest()
        label = ""
        if "->" in argv:
            if argv.index("->") != len(argv) - 2:
                self._fail("one label at the end, after '->'")
            label = argv[-1]
            self.labels.add(label)
            argv = argv[:-2]
        if not argv:
            self._fail("a command")
        node, slash, connection = name.partition("/")
        return ("command", self._server(node) + slash + connection, label, *self._arguments(argv))

    def _arguments(self, words: Iterable[str]) -> Iterator[str]:
        for word in words:
            if word.startswith('"'):
                wire = word.encode("utf-8", "surrogateescape")
                yield from (arg.decode("utf-8", "surrogateescape") for arg in split_args(wire))
            else:
                yield word

    # Conditions

    def _condition(self, words: Words) -> tuple[str, ...]:
        first = words.next("a condition")
        if first in ("equal", "offsets"):
            nodes = tuple(map(self._node, words.rest()))
            if len(set(nodes)) < 2:
                self._fail("at least two different nodes", " ".join(nodes))
            return (first, *nodes)
        if first in ("up", "down"):
            return first, self._server(words.next("a node"))
        if first == "settled" or (self.is_cluster and first in ("agree", "served")):
            return (first,)
        if self.is_cluster and first == "owner":
            slot = str(self._slot(words.next("a slot")))
            return first, slot, *self._comparison(words.rest())
        if first in GROUP_CONDITIONS:
            group = self._group_name(words.next("a group name"))
            return first, group, *(() if first == "agree" else self._comparison(words.rest()))
        if first == "events":
            (event,) = self._arguments([words.next("an event such as +switch-master")])
            of = ("of", self._server(words.next("a Sentinel"))) if words.accept("of") else ()
            return first, event, *of, *self._comparison(words.rest(), counter=True)
        if first in COUNTERS:
            return (first, *self._of(first, words), *self._comparison(words.rest(), counter=True))
        if first == "reply":
            return (first, words.next("a label"), *self._comparison(words.rest()))
        if first == "log":
            return first, self._server(words.next("a node")), *self._comparison(words.rest(), TEXT)
        if first.endswith(":"):
            return self._reply_condition(self._server(first[:-1]), words.rest())
        if first in self._servers():
            words.require("INFO")
            section = words.next("an INFO section")
            name = words.next("a field")
            return ("info", first, section, name, *self._comparison(words.rest()))
        self._fail(
            "a condition (equal, offsets, up, down, reply, log, NODE INFO, NODE: COMMAND, events, "
            + ", ".join((*GROUP_CONDITIONS, *COUNTERS))
            + ")",
            first,
        )

    def _of(self, counter: str, words: Words) -> tuple[str, ...]:
        """Parse the optional ``of NAME`` that follows a counter."""
        if counter == "checks":
            words.require("of")
            name = words.next("the name of a check")
            known = CHECKS + (GROUP_CHECKS if self.sentinels else ())
            known += CLUSTER_CHECKS if self.is_cluster else ()
            if name not in known:
                self._fail("one of " + ", ".join(known), name)
        elif counter in CLIENT_COUNTERS and words.accept("of"):
            name = words.next("a client name")
            self.counted.append((name, self.line))
        else:
            return ()
        return "of", name

    def _reply_condition(self, node: str, words: list[str]) -> tuple[str, ...]:
        at = next((n for n, each in enumerate(words) if each in OPERATORS and n), 0)
        if not at:
            self._fail("a command, one of " + " ".join(OPERATORS) + ", and a value")
        operator, value = self._comparison(words[at:])
        return ("command", node, operator, value, *self._arguments(words[:at]))

    def _comparison(
        self, words: list[str], operators: tuple[str, ...] = OPERATORS, counter: bool = False
    ) -> tuple[str, str]:
        """Parse an operator and a value. A counter must be compared with a number."""
        operator = words[0] if words else ""
        if operator not in operators:
            self._fail("one of " + " ".join(operators), operator)
        if len(words) < 2:
            self._fail(f"a value after {operator}")
        value = " ".join(self._arguments(words[1:]))
        numbers = value.split("|") if operator == "in" else [value]
        if operator in ORDER or counter:
            for each in numbers:
                if not _NUMBER.fullmatch(each):
                    self._fail("a number", each or '""')
        return operator, value

    # Names and numbers

    def _servers(self) -> tuple[str, ...]:
        return (*self._known_nodes(), *self.sentinels)

    def _hosts(self) -> tuple[str, ...]:
        return (*self.nodes, *self.sentinels, *(load.name for load in self.loads))

    def _groups(self) -> list[str]:
        return list(dict.fromkeys(monitored(each.text for each in self.config)))

    def _group_name(self, name: str) -> str:
        if name not in self._groups():
            self._fail("one of " + (", ".join(self._groups()) or "'monitor NAME ...'"), name)
        return name

    def _known_nodes(self) -> list[str]:
        if not self.nodes:
            self._fail("a 'nodes' statement before this line")
        return self.nodes

    def _node(self, name: str) -> str:
        if name not in self._known_nodes():
            self._fail("one of " + ", ".join(self.nodes), name)
        return name

    def _server(self, name: str) -> str:
        """Return ``name`` if it is a declared data node or Sentinel; fail otherwise."""
        if name not in self._servers():
            self._fail("one of " + ", ".join(self._servers()), name)
        return name

    def _host(self, name: str) -> str:
        """Return ``name`` if it is a declared node or client; fail otherwise."""
        if name not in (*self._known_nodes(), *self._hosts()):
            self._fail("one of " + ", ".join(self._hosts()), name)
        return name

    def _group(self, text: str, member: Callable[[str], str]) -> tuple[str, ...]:
        inside = text[1:-1] if text.startswith("{") and text.endswith("}") else text
        names = inside.replace(",", " ").split()
        if not names:
            self._fail("at least one name", text)
        return tuple(dict.fromkeys(map(member, names)))

    def _number(self, text: str) -> float:
        """Parse a number; return -1 if the text is not one."""
        return float(text) if len(text) < 20 and _NUMBER.fullmatch(text) else -1.0
