"""What a write command propagates has the same effect on a server with another clock and seed.

The commands come from the command table, and their requests from the ``usage`` of their specs. So a
new command is tested without a change here, unless it needs arguments that cannot be guessed.
"""

from random import Random

import pytest

from compat.differential.generate import Template
from pyredis.commands.table import command_table
from pyredis.engine.context import Context
from pyredis.protocol.specs.registry import Entry
from tests.commands.propagation import Pair
from tests.modules.examples import EXAMPLES as FAMILY_EXAMPLES

REQUESTS_MIN = 12
REQUESTS_MAX = 1000  # for a command of which no request has had an effect yet

WRITES = [entry for entry in command_table().all(with_families=True) if "write" in entry.spec.flags]
NEEDS_A_NETWORK = {"MIGRATE", "TRIMSLOTS"}  # see test_migrate.py and test_atomic_migration.py

# A script has requests between semicolons. CHUNK stands for the reply of the previous request.
INITIAL_DATA = {
    "string": "SET str:1 1 EX 5000; SET str:2 a",
    "bitmap": "SET str:1 abc",
    "generic": "SET str:1 1 EX 5000; RPUSH list:1 3 1 2",
    "list": "RPUSH list:1 a b c d e 1 2 3",
    "set": "SADD set:1 a b c d e 1 2 3; SADD set:2 a b c d e;SEXPIRE set:1 5000 MEMBERS 3 a b 1",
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
    "HIMPORT SET": "HIMPORT PREPARE f b a; HIMPORT SET k f 1 2; HIMPORT SET hash:1 f 1 2",
    "PFDEBUG": "PFADD k a; PFDEBUG TODENSE k",
    "RESTORE": "SET k v; DUMP k; RESTORE copy 5000 CHUNK",
    "RESTORE-ASKING": "SET k v; DUMP k; RESTORE-ASKING copy 5000 CHUNK",
    "XADD": "XADD k * a 1; XADD k MAXLEN ~ 1 * a 2",
    "XREADGROUP": """XREADGROUP GROUP g1 c2 CLAIM 0 STREAMS stream:1 >;
        XREADGROUP GROUP g1 c2 STREAMS stream:1 0""",
}
"""Scripts that replace the generated requests of a command. The last request must be a write."""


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
