"""The parser of scenario files. The lab's README describes the language.

Each statement has a method here, or a function in ``settings.py``. ``actions/``, ``conditions.py``,
``load_options.py`` and ``network_settings.py`` parse the parts of statements, and ``scope.py``
validates names. ``render.py`` converts a scenario back to text.
"""

import re
from collections.abc import Callable
from functools import partial
from typing import Final

from pyredis.cluster.migration.task import State
from pyredis.lab.clients.load import NEVER_US, Load
from pyredis.lab.quantities import fold
from pyredis.lab.scenario.actions import parse_actions
from pyredis.lab.scenario.actions.operator import Command, PauseActor, ResumeActor
from pyredis.lab.scenario.conditions import LabelledReply, parse_condition
from pyredis.lab.scenario.faults import FAULT_KINDS
from pyredis.lab.scenario.load_options import parse_load_options
from pyredis.lab.scenario.model import (
    SEED_MAX,
    Expectation,
    RandomFaults,
    Scenario,
    ScenarioError,
    Step,
    Trigger,
)
from pyredis.lab.scenario.network_settings import NetworkSetting, parse_network_setting
from pyredis.lab.scenario.scope import Scope
from pyredis.lab.scenario.settings import parse_config, parse_monitor, parse_set
from pyredis.lab.scenario.tokenizer import Words, split_words
from pyredis.lab.wording import unknown
from pyredis.lab.world.world import US_PER_S
from pyredis.protocol.nodes import SLOTS

_DEFAULT_TAIL_US: Final = 10 * US_PER_S  # without ``end``, the time after the last step
_DEFAULT_FAULT_DURATION_US: Final = (US_PER_S // 2, 3 * US_PER_S)  # the shortest and the longest
CLUSTER_START_US: Final = 3 * US_PER_S
"""When a client of a cluster starts by default. A new cluster refuses clients for two seconds."""
_STEPS_MAX: Final = 100_000
_SHARD_LETTERS: Final = "abcdefghijklmnopqrstuvwxyz"
_SHARD_MAX: Final = 50
_RAFT_SIZES: Final = (1, 3, 5, 7)
_CONTROL: Final = re.compile(r"[\0-\x08\x0b-\x1f\x7f-\x9f]")
VIEW_PARTS: Final = (
    "streams logs backlog disk keys commands actors votes epochs timers priorities slots".split()
)
"""What the stage of a page can show besides roles, links and faults."""


def parse_scenario(text: str, source: str = "scenario") -> Scenario:
    """Parse the text of a scenario file; ``source`` names it in errors. Raises ScenarioError."""
    return _Parser(source).parse(text)


class _Parser(Scope):
    """A parser that builds a ``Scenario`` statement by statement."""

    def __init__(self, source: str) -> None:
        super().__init__(source)
        self.title: str | None = None
        self.shards: list[tuple[str, ...]] = []
        self.network: list[NetworkSetting] = []
        self.steps: list[Step] = []
        self.triggers: list[Trigger] = []
        self.faults: list[RandomFaults] = []
        self.expectations: list[Expectation] = []
        self.end_us: int | None = None
        self.view: list[str] = []
        self.seed: int | None = None
        self.without: list[str] = []

    def parse(self, text: str) -> Scenario:
        """Parse all lines and return the scenario. Raises ScenarioError."""
        statements: dict[str, Callable[[Words], None]] = {
            "title": self._title,
            "nodes": self._nodes,
            "cluster": self._cluster,
            "raft": self._raft,
            "sentinels": self._sentinels,
            "monitor": partial(parse_monitor, self),
            "config": partial(parse_config, self),
            "host": self._host,
            "set": partial(parse_set, self),
            "network": lambda words: self.network.append(parse_network_setting(self, words)),
            "load": self._load,
            "at": self._at,
            "every": self._every,
            "when": self._when,
            "faults": self._faults,
            "expect": self._expect,
            "eventually": self._eventually,
            "always": self._always,
            "end": self._end,
            "view": self._view,
            "seed": self._seed,
            "without": self._without,
        }
        for number, line in enumerate(text.split("\n"), 1):
            self.line = number
            if _CONTROL.search(line.removesuffix("\r")):
                self.fail("no control characters, which could hide text on a terminal")
            found = split_words(line)
            if found is None:
                self.fail("closed quotes, with spaces around each quoted string")
            if found:
                words = Words(found, self.fail)
                name = words.keyword("a statement")
                if name not in statements:
                    raise ScenarioError(
                        unknown(words.last, "a statement", statements), self.source, number
                    )
                statements[name](words)
                words.end()
                self._check_one_kind()
        return self._scenario()

    def _check_one_kind(self) -> None:
        """Fail if the statements so far mix two kinds of deployment."""
        if self.is_cluster and self.sentinels:
            self.fail("a cluster or Sentinels, not both")
        if self.is_raft and (self.is_cluster or self.sentinels):
            self.fail("a Raft group alone, without a cluster or Sentinels")

    def _scenario(self) -> Scenario:
        """Check what no single statement can, and return the scenario."""
        self._check_labels()
        self.check_clients()
        self._check_actors()
        if not self.nodes:
            self.line = 0
            self.fail("a 'nodes' statement")
        return Scenario(
            source=self.source,
            title=self.title or "",
            nodes=tuple(self.nodes),
            sentinels=tuple(self.sentinels),
            config=tuple(self.config),
            network=tuple(self.network),
            loads=tuple(self.loads),
            steps=tuple(sorted(self.steps, key=lambda step: step.time_us)),
            faults=tuple(self.faults),
            expectations=tuple(self.expectations),
            end_us=self.end_us or self._last_activity_us() + _DEFAULT_TAIL_US,
            machines={node: name for name, nodes in self.colocated.items() for node in nodes},
            is_cluster=self.is_cluster,
            shards=tuple(self.shards),
            view=tuple(self.view),
            is_raft=self.is_raft,
            triggers=tuple(self.triggers),
            seed=1 if self.seed is None else self.seed,
            without=tuple(self.without),
        )

    def _last_activity_us(self) -> int:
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

    def _check_labels(self) -> None:
        """Validate the labels in conditions, which may be declared after their use."""
        for each in self.expectations:
            if (
                isinstance(each.condition, LabelledReply)
                and each.condition.label not in self.labels
            ):
                self.line = each.line
                given = ", ".join(sorted(self.labels)) or "'-> LABEL' after a command"
                self.fail(f"the label of a reply ({given})", each.condition.label)

    def _check_actors(self) -> None:
        """Refuse a command of an actor that is paused at that time."""
        paused: set[str] = set()
        for step in sorted(self.steps, key=lambda step: step.time_us):
            match step.action:
                case PauseActor(actor):
                    paused.add(actor)
                case ResumeActor(actor):
                    paused.discard(actor)
                case Command(actor=actor) if actor in paused:
                    self.line = step.line
                    self.fail(f"'resume {actor}' before this command")

    # Statements

    def _title(self, words: Words) -> None:
        if self.title is not None:
            self.fail("only one title")
        self.title = " ".join(words.rest())

    def _view(self, words: Words) -> None:
        for part in map(fold, (words.next("a part of the picture"), *words.rest())):
            if part not in VIEW_PARTS:
                self.fail("one of " + ", ".join(VIEW_PARTS), part)
            self.view.append(part)

    def _seed(self, words: Words) -> None:
        if self.seed is not None:
            self.fail("only one seed")
        word = words.next("a seed")
        if not re.fullmatch(r"[0-9]{1,20}", word) or int(word) > SEED_MAX:
            self.fail(f"a seed from 0 to {SEED_MAX}", word)
        self.seed = int(word)

    def _without(self, words: Words) -> None:
        if self.without:
            self.fail("only one 'without' statement")
        self.without = words.next("safeguards, such as majority,one-vote").split(",")

    def _raft(self, words: Words) -> None:
        """Parse a ``raft`` statement: the number of members, or their names."""
        if self.nodes:
            self.fail("a Raft group alone, without other nodes")
        names = [words.next("a number of members"), *words.rest()]
        if len(names) == 1 and names[0].isdecimal():
            names = [f"n{number + 1}" for number in range(self.count(names[0], max(_RAFT_SIZES)))]
        if len(names) not in _RAFT_SIZES:
            self.fail("1, 3, 5 or 7 members", str(len(names)))
        self._add_nodes(names)
        self.is_raft = True

    def _nodes(self, words: Words) -> None:
        if self.is_raft:
            self.fail("a Raft group alone, without other nodes")
        self._add_nodes(words.rest())

    def _add_nodes(self, names: list[str]) -> None:
        for name in names:
            self.nodes.append(self.new_name(name))

    def _cluster(self, words: Words) -> None:
        """Parse a ``cluster`` statement: ``3 x 2``, shards such as ``{a1,a2} {b1}``, or nothing."""
        if self.is_cluster:
            self.fail("only one cluster")
        self.is_cluster = True
        if words.peek().startswith("{"):
            while words.left:
                self._add_shard(self._shard_names(words.next("a shard")))
        elif words.left:
            count = self.count(words.next("a number of shards"), len(_SHARD_LETTERS))
            words.require("x")
            size = self.count(words.next("a number of nodes in each shard"), _SHARD_MAX)
            for letter in _SHARD_LETTERS[:count]:
                self._add_shard([f"{letter}{number}" for number in range(1, size + 1)])

    def _shard_names(self, word: str) -> list[str]:
        if not (word.startswith("{") and word.endswith("}")):
            self.fail("a shard such as {a1,a2}", word)
        names = word[1:-1].replace(",", " ").split()
        if not 1 <= len(names) <= _SHARD_MAX:
            self.fail(f"1 to {_SHARD_MAX} nodes in a shard", word)
        return names

    def _add_shard(self, names: list[str]) -> None:
        if len(self.shards) == len(_SHARD_LETTERS):
            self.fail(f"at most {len(_SHARD_LETTERS)} shards")
        self._add_nodes(names)
        self.shards.append(tuple(names))

    def _sentinels(self, words: Words) -> None:
        while words.left:
            self.sentinels.append(self.new_name(words.next("a name")))

    def _host(self, words: Words) -> None:
        """Parse ``host NAME: MEMBER ...``, which names the servers and clients of one machine."""
        words.split_colon()
        name = self.new_name(words.next("a name"))
        words.require(":")
        members = [self.host(words.next("a node")), *map(self.host, words.rest())]
        for at, member in enumerate(members):
            if member in members[:at] or any(member in each for each in self.colocated.values()):
                self.fail("a node that is not on a host yet", member)
        self.colocated[name] = tuple(members)

    def _load(self, words: Words) -> None:
        """Parse ``load NAME to TARGET [OPTION ...]``, which declares a client."""
        name = self.new_name(words.next("a client name"))
        words.require("to")
        target = self.spelled(words.next("a node or 'primary'"))
        if self.is_cluster:
            self._loads_of_cluster(name, target, words)
            return
        group = target if target in self.groups() else ""
        finds_primary = target == "primary" or bool(group)
        targets = tuple(self.sentinels if group else self.known_nodes())
        if not finds_primary:
            targets = self.name_set(target, self.node)
        elif not group and words.accept("of"):
            targets = self.name_set(words.next("{nodes}"), self.node)
        self._add_load(Load(name, targets, finds_primary, group), words)

    def _loads_of_cluster(self, name: str, target: str, words: Words) -> None:
        """Parse a load to ``slot N`` (one client) or to ``cluster`` (one client for each shard)."""
        load = Load(name, tuple(self.known_nodes()), finds_primary=True, start_us=CLUSTER_START_US)
        if target == "slot":
            load = load._replace(slot=self.slot(words.next("a slot")))
            self._add_load(load, words)
            return
        if target != "cluster":
            self.fail("'cluster' or 'slot N'", target)
        options = words.rest()
        count = max(1, len(self.shards))
        for number in range(count):
            each = self.new_name(f"{name}{_SHARD_LETTERS[number]}")
            slot = number * SLOTS // count
            self._add_load(load._replace(name=each, slot=slot), Words(options, self.fail))

    def _add_load(self, load: Load, words: Words) -> None:
        self.loads.append(parse_load_options(self, words, load))

    def _at(self, words: Words) -> None:
        """Parse ``at TIME ACTION``."""
        time_us = words.time()
        if words.is_at("expect"):
            self.fail("'expect at TIME CONDITION' for an expectation", "expect")
        self.steps += (Step(time_us, each, self.line) for each in parse_actions(self, words))

    def _every(self, words: Words) -> None:
        """Parse ``every PERIOD [from TIME] until TIME ACTION`` into one step per repetition."""
        period_us = words.positive_time()
        start_us = words.time() if words.accept("from") else period_us
        end_us = words.until(start_us)
        times = range(start_us, end_us + 1, period_us)
        if len(self.steps) + len(times) > _STEPS_MAX:
            self.fail(f"at most {_STEPS_MAX} times in all", str(len(self.steps) + len(times)))
        actions = parse_actions(self, words)
        self.steps += (Step(time_us, each, self.line) for time_us in times for each in actions)

    def _when(self, words: Words) -> None:
        """Parse ``when NODE enters STATE [from TIME] [until TIME] [after TIME] ACTION``."""
        if not self.is_cluster:
            self.fail("a cluster for 'when'")
        node = self.node(words.next("a node"))
        words.require("enters")
        state = words.keyword("a state of an atomic move")
        states = list(dict.fromkeys(each.wire_name for each in State))
        if state not in states:
            self.fail("one of " + ", ".join(states), state)
        start_us = words.time() if words.accept("from") else 0
        end_us = words.until(start_us) if words.is_at("until") else NEVER_US
        delay_us = words.time() if words.accept("after") else 0
        for action in parse_actions(self, words):
            trigger = Trigger(node, state, action, start_us, end_us, delay_us, self.line)
            self.triggers.append(trigger)

    def _faults(self, words: Words) -> None:
        """Parse ``faults random every RANGE [from T] until T [for RANGE] [on HOSTS]: KINDS``."""
        words.split_colon()
        words.require("random")
        words.require("every")
        every_us = words.range()
        start_us = words.time() if words.accept("from") else every_us[0]
        end_us = words.until(start_us)
        mean_interval_us = sum(every_us) / 2
        if end_us - start_us >= _STEPS_MAX * mean_interval_us:
            self.fail(f"fewer than {_STEPS_MAX} faults")
        duration_us = _DEFAULT_FAULT_DURATION_US
        nodes = tuple(self.servers())
        while not words.accept(":"):
            word = words.keyword("'for', 'on' or ':'")
            if word == "for":
                duration_us = words.range()
            elif word == "on":
                nodes = self.name_set(words.next("{nodes}"), self.server)
            else:
                self.fail("'for', 'on' or ':'", word)
        faults = RandomFaults(
            kinds=self._fault_kinds(words, nodes),
            every_us=every_us,
            start_us=start_us,
            end_us=end_us,
            duration_us=duration_us,
            nodes=nodes,
        )
        self.faults.append(faults)

    def _fault_kinds(self, words: Words, nodes: tuple[str, ...]) -> tuple[str, ...]:
        """Parse a list of kinds of random faults, each of which must be possible on ``nodes``."""
        kinds = tuple(fold(" ".join(words.rest())).replace(",", " ").split())
        for each in kinds:
            if each not in FAULT_KINDS:
                self.fail("some of " + ", ".join(FAULT_KINDS), each)
        if not kinds:
            self.fail("some of " + ", ".join(FAULT_KINDS))
        if len(nodes) < 2 and {"partition", "one-way"}.intersection(kinds):
            self.fail("at least two nodes for a partition")
        if "promote" in kinds and self.is_raft:
            self.fail("no 'promote' in a Raft group, which elects its leader")
        if "promote" in kinds and not set(nodes) <= set(self.nodes):
            self.fail("only data nodes after 'on', because of 'promote'")
        return kinds

    def _expect(self, words: Words) -> None:
        """Parse ``expect [at TIME] CONDITION``."""
        time_us = words.time() if words.accept("at") else None
        self.expectations.append(Expectation(parse_condition(self, words), time_us, line=self.line))

    def _eventually(self, words: Words) -> None:
        """Parse ``eventually [from TIME] within DURATION CONDITION``."""
        time_us = words.time() if words.accept("from") else None
        words.require("within")
        within_us = words.time()
        condition = parse_condition(self, words)
        self.expectations.append(Expectation(condition, time_us, within_us, line=self.line))

    def _always(self, words: Words) -> None:
        """Parse ``always [from TIME] until TIME CONDITION``."""
        time_us = words.time() if words.accept("from") else 0
        until_us = words.until(time_us)
        condition = parse_condition(self, words)
        self.expectations.append(Expectation(condition, time_us, until_us=until_us, line=self.line))

    def _end(self, words: Words) -> None:
        if self.end_us is not None:
            self.fail("only one 'end' statement")
        self.end_us = words.positive_time()
