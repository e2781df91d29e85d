"""What a write command propagates has the same effect on a server with another clock and seed.

The commands come from the command table, and their requests from the ``usage`` of their specs. So a
new command is tested without a change here, unless it needs arguments that cannot be guessed.
"""

from __future__ import annotations

from random import Random
from typing import Any

import pytest

from compat.differential.generate import Template
from compat.differential.propagation import NO_DATABASE, FeedTap
from compat.wire import ReplyError
from pyredis.commands.table import command_table
from pyredis.data.keyspace.fingerprint import fingerprint
from pyredis.engine.context import Context
from pyredis.protocol.specs.registry import Entry
from tests.modules.examples import EXAMPLES as FAMILY_EXAMPLES
from tests.support import EngineClient, new_client

REQUESTS_MIN = 12
REQUESTS_MAX = 1000  # for a command of which no request has had an effect yet
REPLICA_LAG_MS = 1500

WRITES = [entry for entry in command_table().all(with_families=True) if "write" in entry.spec.flags]
NEEDS_A_NETWORK = {"MIGRATE", "TRIMSLOTS"}  # see test_migrate.py and test_atomic_migration.py

# A script has requests between semicolons. CHUNK stands for the reply of the previous request.
INITIAL_DATA = {
    "string": "SET str:1 1 EX 5000; SET str:2 a",
    "bitmap": "SET str:1 abc",
    "generic": "SET str:1 1 EX 5000; RPUSH list:1 3 1 2",
    "list": "RPUSH list:1 a b c d e 1 2 3",
    "set": "SADD set:1 a b c d e 1 2 3; SADD set:2 a b c d e",
    "hash": "HSET hash:1 a 1 b 2 c 3; HEXPIRE hash:1 5000 FIELDS 2 a b",
    "sorted-set": "ZADD zset:1 1 a 2 b 3 c 4 d; ZADD zset:2 0 a 0 b 0 c",
    "geo": "GEOADD geo:1 13.4 38.1 a 15.1 37.5 b",
    "stream": """XADD stream:1 1 a 1; XADD stream:1 2 a 1; XADD stream:1 3 a 1;
        XGROUP CREATE stream:1 g1 0; XREADGROUP GROUP g1 c1 COUNT 2 STREAMS stream:1 >""",
    "scripting": "FUNCTION LOAD LIBRARY",
}
"""For each group of commands, a script that fills the keys of the generated requests."""

SCRIPTS = {
    "FUNCTION DELETE": "FUNCTION DELETE library",
    "FUNCTION LOAD": "FUNCTION LOAD REPLACE LIBRARY",
    "FUNCTION RESTORE": "FUNCTION DUMP; FUNCTION RESTORE CHUNK REPLACE",
    "PFDEBUG": "PFADD k a; PFDEBUG TODENSE k",
    "RESTORE": "SET k v; DUMP k; RESTORE copy 5000 CHUNK",
    "RESTORE-ASKING": "SET k v; DUMP k; RESTORE-ASKING copy 5000 CHUNK",
    "XADD": "XADD k * a 1; XADD k MAXLEN ~ 1 * a 2",
    # As in Redis, reading a consumer's history changes delivery counts only on the primary.
    "XREADGROUP": "XREADGROUP GROUP g1 c2 CLAIM 0 STREAMS stream:1 >",
}
"""Scripts that replace the generated requests of a command. The last request must be a write."""

LIBRARY = "#!lua name=library\nredis.register_function('f', function() end)"


class Pair:
    """A primary, and a replica that runs what the primary propagates."""

    def __init__(self) -> None:
        self.primary = new_client()
        self.tap = FeedTap()
        self.primary.engine.feeds.append(self.tap)
        self.primary.engine.update_observers()
        self.replica = new_client()
        self.replica.engine.rng.seed("replica")
        self.replica.clock.advance(REPLICA_LAG_MS)
        self.replica.session.trusted = True
        self.replica.engine.ks.ignore_expiry = True
        self.has_propagated = False  # whether the latest request has propagated anything

    def run(self, *request: Any) -> Any:
        """Run a request, assert that both servers have the same data, and return the reply."""
        self.primary.send(*request)
        replies = self.primary.replies()
        if not replies:  # The client is blocked.
            self.primary.engine.disconnect(self.primary.session)
            self.primary = self.primary.another()
        propagated = self.tap.commands()
        self.has_propagated = bool(propagated)
        for db, argv in propagated:
            if db != NO_DATABASE:
                reply = self.replica(*argv)
                assert not isinstance(reply, ReplyError), f"A replica refuses {argv}: {reply}"
        if state(self.replica) != state(self.primary):
            pytest.fail(
                f"A replica has other data than its primary after {list(request)}.\n"
                f"It was sent {[argv for _, argv in propagated]}.\n"
                "Report each change with ctx.db.changed. If the effect depends on chance or on the "
                "clock, also call ctx.propagate with a command that does not, such as a SET of the "
                'result. See "Add a command" in CONTRIBUTING.md.'
            )
        return replies[0] if replies else None

    def run_script(self, script: str) -> None:
        reply = None
        for request in script.split(";"):
            chunk = reply if isinstance(reply, list) else [reply]
            placeholders = {"CHUNK": chunk, "LIBRARY": [LIBRARY]}
            words = []
            for word in request.split():
                words += placeholders.get(word, [word])
            reply = self.run(*words)
            assert not isinstance(reply, ReplyError), request


def state(client: EngineClient) -> tuple[str, int]:
    return fingerprint(client.engine.ks.dbs), client.node.scripting.number_of_functions


def check_command(entry: Entry, pair: Pair) -> None:
    name = entry.spec.name
    if entry.spec.group in INITIAL_DATA:
        pair.run_script(INITIAL_DATA[entry.spec.group])
    if name in SCRIPTS:
        pair.run_script(SCRIPTS[name])
        assert pair.has_propagated
        return
    template = Template(entry, [b"str:1", b"str:2", b"list:1"])
    rng = Random(name)
    has_written = False
    for count in range(1, REQUESTS_MAX + 1):
        pair.run(*template.draw(rng))
        has_written |= pair.has_propagated
        if has_written and count >= REQUESTS_MIN:
            return
    pytest.fail(f"No generated {name} writes anything. Add a request to SCRIPTS in {__file__}.")


CORE_WRITES = {
    entry.spec.name: entry
    for entry in WRITES
    if entry.spec.group not in (*FAMILY_EXAMPLES, "search")
    and entry.spec.name not in NEEDS_A_NETWORK
}


@pytest.mark.parametrize("name", CORE_WRITES)
def test_a_write_has_the_same_effect_on_a_replica(name: str) -> None:
    check_command(CORE_WRITES[name], Pair())


@pytest.mark.parametrize("family", FAMILY_EXAMPLES)
def test_the_writes_of_a_family_have_the_same_effect_on_a_replica(family: str) -> None:
    example = FAMILY_EXAMPLES[family]
    writes = {entry.spec.name for entry in WRITES if entry.spec.group == family}
    missing = writes - {request[0] for request in example.requests()}
    assert not missing, f"Add {missing} to tests/modules/examples.py."
    Pair().run_script(example.script)


@pytest.mark.parametrize("name", ["SPOP", "SETEX"], ids=["chance", "clock"])
def test_a_forgotten_propagation_is_found(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    propagate = Context.propagate

    def forgetful(ctx: Context, *argv: bytes) -> None:
        if ctx.argv[0].upper() != name.encode():
            propagate(ctx, *argv)

    monkeypatch.setattr(Context, "propagate", forgetful)
    with pytest.raises(pytest.fail.Exception, match=rf"(?is)after \[b'{name}'.*ctx\.propagate"):
        check_command(CORE_WRITES[name], Pair())
