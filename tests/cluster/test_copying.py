"""Keys that change while they are copied end up equal on the source and the target."""

from __future__ import annotations

from collections.abc import Callable
from random import Random

import pytest

from pyredis.base.interfaces.machine import Address
from pyredis.cluster.model.slots import ALL, slot_of, span
from pyredis.cluster.server.migration.copying import SLICE_BYTES, Copy
from pyredis.cluster.server.migration.wire import Frames
from pyredis.data.keyspace.digest import data_digest
from pyredis.engine.engine import Engine
from pyredis.engine.sessions.session import Session
from pyredis.protocol.resp import encode_command
from tests.support import EngineClient, new_client

COMMANDS = """\
SET k v1|SET k 17|APPEND k x|INCR k|DEL k|RPUSH k a b c|LPOP k|LPUSH k x|SADD k a b|SPOP k|SREM k a
HSET k f 1 g 2|HINCRBY k f 3|HDEL k f|ZADD k 1 a 2 b|ZINCRBY k 2 a|XADD k * f v|XTRIM k MAXLEN 1
EXPIRE k 100|PEXPIRE k 3|PERSIST k|GETDEL k|RENAME k o|COPY k o REPLACE|SUNIONSTORE k o p
SINTERSTORE k o p|ZUNIONSTORE k 2 o p|LMOVE k o LEFT RIGHT|SMOVE k o a|MSET k 1 o 2|DEL k o p
RPOPLPUSH o k|BITOP OR k o p|SORT o STORE k|PFADD k a b|PFMERGE k o p|GETSET k new|SETRANGE k 3 abc
HEXPIRE k 100 FIELDS 1 f|SET k v PX 5|UNLINK k|ZRANGESTORE k o 0 -1|XGROUP CREATE k g 0
SORT o BY {a}* GET {a}* STORE k|RPUSH k 1 2 3|SET k 5|XREADGROUP GROUP g c STREAMS k >
MSET k 1 {c}0 2
EVAL redis.call('RPUSH',KEYS[1],1)redis.call('DEL',KEYS[2])return(1) 2 k o"""
SECOND_NS = 1_000_000_000
CHOICES = COMMANDS.replace("\n", "|").split("|")


def run(commands: list[bytes], engine: Engine) -> None:
    """Apply the commands that a slot migration has sent to the target's engine."""
    session = Session(0, engine.ks.dbs[0], Address("", ""), 0)
    session.trusted = True
    frames = Frames()
    engine.begin_batch()
    engine.ks.ignore_expiry, engine.ks.may_expire = True, False
    for _, content in frames.receive(b"".join(commands)):
        engine.feed(session, content)
    engine.end_batch()
    assert not [reply for reply in session.out if reply.startswith(b"-")]


@pytest.mark.sample(5)
@pytest.mark.parametrize("seed", range(30))
def test_source_and_target_are_equal_after_concurrent_writes(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pyredis.cluster.server.migration.copying.SLICE_BYTES", 100)
    monkeypatch.setattr(
        "pyredis.cluster.server.migration.copying.LARGE_ELEMENTS", 1 + seed % 2 * 1000
    )
    rng = Random(seed)
    client, other = new_client(), new_client().engine
    engine = client.engine
    groups = [[f"{{{tag}}}{number}" for number in range(30)] for tag in "abc"]

    def change() -> list[str]:
        places = dict(zip("kop", rng.sample(rng.choice(groups), 3), strict=True))
        return [places.get(word, word) for word in rng.choice(CHOICES).split(" ")]

    for _ in range(200):
        client(*change())
    sent: list[bytes] = []
    moving = span(0, 16383) & ~(1 << slot_of(b"c"))
    copy = Copy(engine, moving, sent.append)
    engine.feeds.append(copy)
    engine.update_observers()
    for _ in range(300):
        kind = rng.random()
        if kind < 0.3:
            copy.send_some(SECOND_NS)
        elif kind < 0.4:
            client.tick(rng.randrange(4))
        elif kind < 0.6:  # a pipeline of equal commands takes the hot path
            client.raw(encode_command([word.encode() for word in change()]) * rng.randrange(2, 9))
        elif kind < 0.7:
            client("MULTI")
            for _ in range(3):
                client(*change())
            client("EXEC")
        else:
            client(*change())
    finish(copy)
    run(sent, other)
    db = engine.ks.dbs[0]
    for key in [key for key in db.data if not moving >> slot_of(key) & 1]:
        db.remove(key)
    assert db.data.keys() == other.ks.dbs[0].data.keys()
    assert data_digest([db]) == data_digest(other.ks.dbs[:1])


def finish(copy: Copy) -> None:
    copy.finish()
    while not copy.is_complete:
        copy.send_some(SECOND_NS)


def copy_under_load(client: EngineClient, write: Callable[[int], object]) -> list[bytes]:
    """Copy all keys in steps with a write after each, and compare source and target.

    Return the data that each step has sent.
    """
    sent: list[bytes] = []
    copy, other = Copy(client.engine, ALL, sent.append), new_client().engine
    client.engine.feeds.append(copy)
    client.engine.update_observers()
    for turn in range(200):
        copy.send_some(SECOND_NS)
        write(turn)
    assert not copy.has_work, "the copy does not end"
    finish(copy)
    run(sent, other)
    assert data_digest(client.engine.ks.dbs) == data_digest(other.ks.dbs)
    return sent


@pytest.mark.parametrize("order", ["sd", "ds"])
@pytest.mark.parametrize("then", ["PING", "DEL s", "RENAME s x", "RENAME d x"])
def test_a_compaction_is_not_lost_between_linked_keys(
    order: str, then: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pyredis.cluster.server.migration.copying.SLICE_BYTES", 1)
    client = new_client()
    for key in order:
        client("TS.CREATE", key)
    client("TS.CREATERULE", "s", "d", "AGGREGATION", "sum", 10)
    requests = "MULTI", "TS.MADD s 1 1 s 11 2", then, "EXEC"
    copy_under_load(client, lambda turn: turn or [client(*each.split()) for each in requests])


@pytest.mark.parametrize("option", ["BY w*", "GET w*"])
def test_sort_is_not_replayed_without_its_inputs(
    option: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pyredis.cluster.server.migration.copying.SLICE_BYTES", 1)
    client = new_client()
    client("MSET", "w1", 3, "w2", 2, "w3", 1)
    client("RPUSH", "list", 1, 2, 3)
    copy_under_load(
        client, lambda turn: turn or client("SORT", "list", *option.split(), "STORE", "d")
    )


@pytest.mark.parametrize(
    "command",
    ["ZRANGESTORE top# board 0 9", "SORT board ALPHA LIMIT 0 9 STORE top", "ZINCRBY board 1 m#"],
)
def test_a_large_key_is_sent_once_whatever_reads_it(command: str) -> None:
    client = new_client()
    client("MSET", *(f"top{number // 2}" for number in range(400)))
    client("ZADD", "board", *(word for n in range(2500) for word in (n, f"m{n:0100}")))
    sent = copy_under_load(client, lambda turn: client(*command.replace("#", str(turn)).split()))
    assert sum(map(len, sent)) < 1.5 * 2500 * 120


def test_new_keys_do_not_prolong_the_copy(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pyredis.cluster.server.migration.copying.SLICE_BYTES", 1)
    client = new_client()
    client("MSET", "a", 1, "b", 2)
    copy_under_load(client, lambda turn: client("MSET", f"x{turn}", 1, f"y{turn}", 2))


@pytest.mark.parametrize(
    "add", ["HSET k # @", "SADD k #@", "ZADD k 0.1 #@", "RPUSH k @", "XADD k * f @", "APPEND k @"]
)
def test_a_large_value_is_sent_in_slices_while_it_changes(add: str) -> None:
    client = new_client()

    def write(number: int) -> None:
        client(*add.replace("#", str(number)).replace("@", "x" * 200).split())

    for number in range(2100):
        write(number)
    client("EXPIRE", "k", 100)
    client("HEXPIRE", "k", 50, "FIELDS", 1, 7)
    assert max(map(len, copy_under_load(client, lambda turn: write(turn + 2050)))) < 2 * SLICE_BYTES


PIECEWISE = """\
XADD k * f v|XADD k * g w|XADD k MAXLEN ~ 6 * f v|XADD k MAXLEN 4 * f v|XTRIM k MAXLEN 0|XDEL k ID
XGROUP CREATE k G 0 MKSTREAM|XREADGROUP GROUP G C COUNT 2 STREAMS k >|XACK k G ID|XCLAIM k G C 0 ID
XREADGROUP GROUP G C NOACK COUNT 1 STREAMS k >|XAUTOCLAIM k G C 0 0 COUNT 2|XGROUP DELCONSUMER k G C
XGROUP SETID k G ID|XACKDEL k G ACKED IDS 1 ID|XDELEX k DELREF IDS 1 ID|XTRIM k MINID ID
HSET h F 1 F 2|HPEXPIRE h 3 FIELDS 1 F|HPEXPIRE h 9000 FIELDS 2 F F|HPERSIST h FIELDS 1 F|HGETALL h
HINCRBYFLOAT h F 1.5|HGETEX h PX 5 FIELDS 1 F|HSETEX h KEEPTTL FIELDS 1 F 4|PEXPIRE h 30
APPEND s abc|SETRANGE s 20 x|PEXPIRE s 4|GETEX s PERSIST|ZADD z 0.1 F inf F -0 F|PFADD p F|PFCOUNT p
""".strip().replace("\n", "|")


@pytest.mark.parametrize("seed", range(20))
def test_values_that_are_sent_in_pieces_keep_groups_and_deadlines(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pyredis.cluster.server.migration.copying.SLICE_BYTES", 30)
    monkeypatch.setattr("pyredis.cluster.server.migration.copying.LARGE_BYTES", -1)
    rng, client, other = Random(seed), new_client(), new_client()
    choices = {"ID": ["1-1"], "G": list("gh"), "C": list("cd"), "F": list("abcde")}

    def change() -> None:
        template = rng.choice(PIECEWISE.split("|")).split()
        words = [rng.choice(choices.get(word, [word])[-8:]) for word in template]
        if "C" in template:  # as in Redis, a consumer that gets no entry is not propagated
            group, consumer = (words[template.index(each)] for each in "GC")
            client("XGROUP", "CREATECONSUMER", "k", group, consumer)
        reply = client(*words)
        if words[0] == "XADD":
            choices["ID"].append(reply.decode())
        client.tick(rng.randrange(2))

    for _ in range(150):
        change()
    sent: list[bytes] = []
    copy = Copy(client.engine, ALL, sent.append)
    client.engine.feeds.append(copy)
    client.engine.update_observers()
    for _ in range(60):
        copy.send_some(SECOND_NS)
        change()
    finish(copy)
    other.tick(client.engine.now_ms - other.engine.now_ms)
    run(sent, other.engine)
    assert data_digest(client.engine.ks.dbs) == data_digest(other.engine.ks.dbs)
    for query in ("XINFO GROUPS k", "XPENDING k g - + 99", "XPENDING k h - + 99"):
        assert client(*query.split()) == other(*query.split())
