"""The commands that the operator of a cluster sends, in each state that slot 0 can be left in."""

import pytest

from pyredis.cluster.model.slots import ALL
from pyredis.lab.cluster.operator import plan
from pyredis.lab.cluster.operator_context import NodeView, OperatorContext
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.scenario.procedure import RunningProcedure
from pyredis.protocol.client.replies import Failure, Reply
from tests.lab.checks.stubs import Stub


class Nodes:
    """Nodes whose views never change, except that keys move. An ID is a name in upper case.

    ``text`` describes them, such as "a owns >B k=1, b <A, r of:A": a owns slot 0, migrates it to b
    and has the key k; b imports it; r is a replica of a. The first node owns all other slots. A
    node can also be "down", "lost" (known, but erased), "new", or have forgotten B with "-B".
    """

    def __init__(self, text: str) -> None:
        self.words = {name: words for name, *words in map(str.split, text.split(", "))}
        self.keys = {
            name: dict(word.split("=") for word in words if "=" in word)
            for name, words in self.words.items()
        }
        self.scenario = Stub(nodes=list(self.words))
        self.log: list[str] = []
        self.remark = self.log.append

    def is_up(self, name: str) -> bool:
        return "down" not in self.words[name]

    def ip_and_port(self, name: str) -> str:
        return name

    def views(self) -> dict[str, NodeView]:
        slots = {name.upper(): int("owns" in words) for name, words in self.words.items()}
        slots[next(iter(slots))] |= ALL - 1
        known = {each: of for each, of in slots.items() if "new" not in self.words[each.lower()]}

        def without(forgotten: str) -> dict[str, int]:
            return {each: of for each, of in known.items() if each != forgotten}

        def view(name: str, words: list[str]) -> NodeView:
            def after(prefix: str) -> str:
                return next((w.removeprefix(prefix) for w in words if w.startswith(prefix)), "")

            return NodeView(
                name.upper(),
                bool(after("of:")),
                after("of:"),
                slots[name.upper()],
                {0: after(">")} if after(">") else {},
                {0: after("<")} if after("<") else {},
                {name.upper(): 0} if "new" in words else without(after("-")),
                lambda slot: len(self.keys[name]),
                lambda: len(self.keys[name]),
            )

        running = {n: words for n, words in self.words.items() if not {"down", "lost"} & {*words}}
        return {name: view(name, words) for name, words in running.items()}

    def reply(self, name: str, command: str) -> Reply:
        words, keys = command.split(), self.keys[name]
        if words[1:2] == ["GETKEYSINSLOT"]:
            return [key.encode() for key in keys]
        if words[1:2] == ["COUNTKEYSINSLOT"]:
            return len(keys)
        if words[0] == "DEBUG":
            return [keys.get(key, "0") for key in words[2:]]
        if words[0] == "MIGRATE":
            if "REPLACE" not in words and keys.keys() & self.keys[words[1]].keys():
                return Failure("BUSYKEY")
            self.keys[words[1]] |= keys
            keys.clear()
        elif words[0] == "DEL":
            del keys[words[1]]
        return "OK"

    def begin(self, action: str) -> RunningProcedure:
        (step,) = parse_scenario(f"cluster\nnodes {' '.join(self.words)}\nat 0s {action}").steps
        context = OperatorContext(self, self.views, lambda: True)
        return RunningProcedure(step.action, plan(context, step.action))

    def perform(self, action: str) -> list[str]:
        """Return the commands that change something in the first round, and why it stopped."""
        running = self.begin(action)
        reply: Reply = None
        while request := running.advance(reply):
            name, *commands = request
            reply = self.reply(name, commands[-1])
            line = f"{name}: {' + '.join(commands)}"
            for usual in ("CLUSTER ", "SETSLOT 0 ", '"" 0 1000 '):
                line = line.replace(usual, "")
            if "KEYSINSLOT" not in line and "DEBUG" not in line:
                self.log.append(line)
        return [*self.log, running.error] if running.error else self.log


OPEN = "b: IMPORTING A; a: MIGRATING B; "
CLOSE = "b: NODE B; a: NODE B"
MOVE = f"{OPEN}a: MIGRATE b KEYS k; {CLOSE}"
CLAIM = "STABLE; {}: MULTI + DELSLOTS 0 + ADDSLOTS 0 + BUMPEPOCH + EXEC"
UNFIXABLE = "redis-cli cannot fix slot 0"


@pytest.mark.parametrize(
    ("action", "nodes", "expected"),
    [
        ("reshard 0-0 to b", "a owns k=1, b, c", f"{MOVE}; c: NODE B"),
        ("reshard 0-0 to r", "a owns k=1, b <A, r of:B", MOVE),
        ("reshard 0-0 to b steps 1", "a owns, b", "b: IMPORTING A"),
        ("reshard 0-0 to a", "a owns, b", ""),
        ("reshard 0-0 to c", "a owns, b owns, c", ""),
        ("reshard 0-0 to b", "a owns, b down", "b is down"),
        ("reshard 0-0 to r", "a owns, b down, r of:B", "the shard of r has no running primary"),
        (
            "reshard 0-0 to b",
            "a owns, b, c <A",
            "reshard: slot 0 is migrating to another node, and is skipped",
        ),
        (
            "reshard 0-0 to b",
            "a owns k=1 m=2, b k=1",
            f"{OPEN}a: MIGRATE b KEYS k m; a: MIGRATE b REPLACE KEYS k m; {CLOSE}",
        ),
        (
            "reshard 0-0 to b",
            "a owns k=1, b k=2",
            f"{OPEN}a: MIGRATE b KEYS k; a and b have different values for a key",
        ),
        ("abort 0-0", "a <B, b owns >A k=1", "b: NODE B; a: NODE B"),
        ("abort 0-0", "a owns >B, b <A k=1", ""),
        ("abort 0-0", "a owns, b owns", ""),
        ("fix", "a owns, b", ""),
        ("fix", "a owns >B k=1, b <A, r of:A down", MOVE),
        ("fix", "a, b owns down, c <B", "a primary is unreachable"),
        ("fix", "a owns >B, b", "a: STABLE"),
        ("fix", "a, b owns, c <B", "c: STABLE; a: NODE B; c: NODE B"),
        ("fix", "a owns <B, b", "b: NODE A"),
        ("fix", "a owns >B, b >A", UNFIXABLE),
        ("fix", "a owns >B k=1, c <A, b <A", f"{MOVE}; c: NODE B; c: STABLE"),
        ("fix", "a owns >D, b <A, c <A", "a: STABLE; b: STABLE; c: STABLE"),
        (
            "fix",
            "a owns >B m=1, b <A k=1 n=1",
            f"b: {CLAIM.format('b')}; a: DELSLOTS 0; a: NODE B; a: IMPORTING B; "
            "a: MIGRATE b KEYS m; a: STABLE; a: NODE B",
        ),
        ("fix", "a >B, b", f"a: {CLAIM.format('a')}; {UNFIXABLE}"),
        ("repair", "a owns, b", ""),
        ("repair", "a owns >B k=1, b <A", f"{OPEN}a: MIGRATE b REPLACE KEYS k; {CLOSE}"),
        ("repair", "a owns >B, b", "a: STABLE"),
        ("repair", "a owns >B, b owns", ""),
        (
            "repair",
            "a owns k=1, b <A k=2 m=1",
            "a: STABLE; b: IMPORTING A; b: ASKING + DEL k; b: MIGRATE a REPLACE KEYS m; b: STABLE",
        ),
        (
            "repair",
            "a owns >B, b <A, c k=1",
            "a: STABLE; b: IMPORTING A; b: STABLE; "
            "c: IMPORTING A; c: MIGRATE a REPLACE KEYS k; c: STABLE",
        ),
        ("repair", "a, b k=1", "b: MULTI + ADDSLOTSRANGE 0 0 + BUMPEPOCH + EXEC"),
        (
            "repair",
            "a, b owns down, c",
            "a: MULTI + DELSLOTSRANGE 0 0 + ADDSLOTSRANGE 0 0 + BUMPEPOCH + EXEC",
        ),
        ("repair", "a, b owns lost, q of:B, r of:B k=1", "r: FAILOVER TAKEOVER"),
        ("repair", "a -B, b owns, r of:B", "r: FAILOVER TAKEOVER"),
        ("repair", "a owns, b, r of:A -B", ""),
        ("repair", "a, b owns lost, c", "a: FORGET B; c: FORGET B"),
        ("repair", "a owns, b lost, r of:B", "r: REPLICATE A; a: FORGET B; r: FORGET B"),
        ("add-node n", "a owns, b, n new", "n: MEET a"),
        ("add-node b", "a owns, b", "b already knows other nodes"),
        ("add-node n", "a owns, n new", "there is no other primary"),
        ("del-node b", "a, b owns", "b still has slots"),
        (
            "del-node c",
            "a, b owns, c, q of:A, r of:C",
            "a: FORGET C; b: FORGET C; q: FORGET C; r: REPLICATE B; r: FORGET C; c: RESET SOFT",
        ),
    ],
)
def test_commands_of_an_action(action: str, nodes: str, expected: str) -> None:
    assert "; ".join(Nodes(nodes).perform(action)) == expected


@pytest.mark.parametrize(
    ("action", "nodes", "waits", "error"),
    [
        ("add-node n", "a owns, b, n new", 20, "n has not joined"),
        ("repair", "a, b", 8, "the cluster is not repaired after 8 rounds"),
    ],
)
def test_the_operator_gives_up(action: str, nodes: str, waits: int, error: str) -> None:
    running = Nodes(nodes).begin(action)
    requests = list(iter(lambda: running.advance(None), None))
    assert (requests.count(()), running.error) == (waits, error)
