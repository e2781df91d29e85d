"""Random sequences of requests: those of the comparison with Redis, and all that it leaves out.

That comparison cannot use the modules' commands, corrupt values, eviction, or results that depend
on chance and time.
"""

import contextlib
from collections.abc import Iterator
from random import Random
from typing import Final

from compat.differential.generate import Generator, Template
from compat.differential.recipes import CALL, PCALL, SETTINGS
from compat.differential.sequences import Argv, Step
from compat.differential.values import ALL_KEYS, DOUBLES, INTEGERS, SMALL, WORDS
from pyredis.persistence.rdb.format import RdbError
from pyredis.persistence.rdb.payload import dump, restore
from tests.modules.examples import EXAMPLES
from tests.raft.effects.members import FOLLOWER_CLIENT, RELOAD, SLEEP, Member, shared_table
from tests.support import EngineClient
from tests.support.payloads import seal

LEFT_OUT: Final = {
    "BGREWRITEAOF": "drops entries that the follower has yet to get",
    "DEBUG": "can crash a server on purpose",
    "LOLWUT": "is slow, and uses no data",
    "MIGRATE": "needs a network",
    "PFSELFTEST": "is slow, and uses no data",
    "SHUTDOWN": "ends the server",
}
"""The commands that are never sent, each with the reason."""

_SCRIPTS: Final = {family: example.script for family, example in EXAMPLES.items()} | {
    "stream": """XGROUP CREATE {k} g1 0 MKSTREAM; XADD {k} 1 a 1; XADD {k} 2 a 1; XADD {k} 3 a 1;
        XADD {k} 4 b 2; XADD {k} 5 a 1; XREADGROUP GROUP g1 c1 COUNT 3 STREAMS {k} >;
        XGROUP CREATE {k} g2 1 ENTRIESREAD 1; XREADGROUP GROUP g2 c2 NOACK COUNT 1 STREAMS {k} >;
        XDEL {k} 2; XREADGROUP GROUP g1 c1 STREAMS {k} 0; XNACK {k} g1 FAIL IDS 1 3;
        XREADGROUP GROUP g1 c2 CLAIM 0 STREAMS {k} >; XCLAIM {k} g2 c1 0 4 FORCE LASTID 4;
        XAUTOCLAIM {k} g1 c3 0 0 COUNT 2; XACK {k} g1 1; XACKDEL {k} g1 ACKED IDS 1 3;
        XTRIM {k} MAXLEN ~ 2 ACKED; XDELEX {k} DELREF IDS 1 4; XGROUP SETID {k} g1 0;
        XIDMPRECORD {k} p i 5; XGROUP DELCONSUMER {k} g1 c1; XADD {k} DELREF MAXLEN 5 * a 1;
        XSETID {k} 9 ENTRIESADDED 7 MAXDELETEDID 2""",
    "hash": """HSET {k} a 1 b 2 c 3; HPEXPIRE {k} 5 FIELDS 1 a; HSETEX {k} FNX PX 3 FIELDS 1 d 1;
        HGETEX {k} PX 9 FIELDS 2 b c; HINCRBY {k} a 1; HINCRBYFLOAT {k} b 0.1; HSETNX {k} d 2;
        HSETEX {k} FXX KEEPTTL FIELDS 1 c 1; HPERSIST {k} FIELDS 1 b; HGETDEL {k} FIELDS 1 c;
        HRANDFIELD {k} 2; COPY {k} {k}2 REPLACE; RENAMENX {k}2 {k};
        HIMPORT PREPARE one b a; HIMPORT SET {k} one 1 2""",
    "string": """SET {k} 1 PX 5; SET {k} 2 IFEQ 1 KEEPTTL; INCRBYFLOAT {k} 1; GETEX {k} PX 2;
        MSETEX 2 {k} 1 {k}2 2 NX PX 3; APPEND {k} 1; DELIFEQ {k}2 2; DELEX {k} IFNE 1""",
    "hyperloglog": """PFADD {k} a b c; PFADD {k}2 c d e f; PFCOUNT {k}; PFMERGE {k} {k}2;
        PFADD {k} 1 2 3 4 5 6; PFCOUNT {k} {k}2; PFDEBUG TODENSE {k}2; DEL {k}""",
    "set": """SADD {k} 3 1 2 7; SADD {k}2 a b 1; SMOVE {k}2 {k} a; SPOP {k} 2; SREM {k} a;
        SDIFFSTORE {k}2 {k}2 {k}; SORT {k} BY nosort LIMIT 0 2 STORE {k}3;
        SADDEX {k} PX 3 MEMBERS 3 a b 1; SPEXPIRE {k} 9 LT MEMBERS 2 a 7; SMOVE {k} {k}2 a;
        SUNIONSTORE {k}3 {k} {k}2; SADD {k} b; SINTERSTORE {k}2 {k} {k}3; SMEMBERS {k};
        SPERSIST {k} MEMBERS 1 1; SADDEX {k}3 MXX KEEPTTL MEMBERS 1 b;
        SORT {k}3 ALPHA STORE {k}2""",
    "sorted-set": """ZADD {k} 0 a 0 b 1 c 2 d; SORT {k} ALPHA; ZINCRBY {k} 0.1 e;
        ZUNIONSTORE {k}2 2 {k} {k}2 WEIGHTS 1 2; ZREMRANGEBYLEX {k} [a (b; ZREMRANGEBYSCORE {k} 1 1;
        GEORADIUSBYMEMBER {k} b 9 km COUNT 1 ANY STORE {k}3; BZMPOP 1 1 {k}2 MIN COUNT 2""",
}
"""For each group of commands, requests that reach states which generated ones rarely do."""

_FAMILY_KEYS: Final = [b"{k}", b"{k}", b"{k}2", b"{k}3"]
_FAMILY_REQUESTS: Final = 100
_DAMAGE_ATTEMPTS: Final = 4
_PAYLOAD_TRAILER_BYTES: Final = 10  # the version and the checksum
_FAILING_SCRIPT: Final = b"redis.pcall(unpack(ARGV)) error('after the call')"
_EDGE_BYTES: Final = (0, 1, 2, 127, 128, 255)
_SETTINGS: Final = SETTINGS | {
    b"array-slice-size": (b"256",),
    b"proto-max-bulk-len": (b"2mb",),
    b"sanitize-dump-payload": (b"yes", b"clients"),
    b"set-max-listpack-entries": (b"0", b"3"),
    b"stream-idmp-duration": (b"1",),
    b"stream-idmp-maxsize": (b"1",),
}


def damaged(rng: Random, data: bytes) -> bytes:
    """Return data that is cut off, or in which one byte is changed, removed or inserted."""
    if not data:
        return data
    at = rng.randrange(len(data))
    head, byte, tail = data[:at], data[at], data[at + 1 :]
    flipped = byte ^ (1 << rng.randrange(8))
    other = rng.choice((flipped, (byte + 1) % 256, (byte - 1) % 256, rng.choice(_EDGE_BYTES)))
    if rng.random() < 0.5:
        return head + bytes([other]) + tail
    return rng.choice((head, data[:-1], head + tail, head + bytes([other, byte]) + tail))


class Requests:
    """The source of sequences. A step may depend on the leader's data after the one before."""

    def __init__(self) -> None:
        entries = shared_table().all(with_families=True)
        self.entries = [
            entry for entry in entries if entry.spec.name not in LEFT_OUT and not entry.subcommands
        ]
        self._core = Generator(self.entries, with_valkey=True)
        self._any = [Template(entry, ALL_KEYS) for entry in self.entries]
        self._on_family_keys: dict[str, list[Template]] = {}
        self._writes: dict[str, list[Template]] = {}  # Both are by the commands' group.
        for entry in self.entries:
            if entry.write:
                self._writes.setdefault(entry.spec.group, []).append(Template(entry, ALL_KEYS))
            template = Template(entry, _FAMILY_KEYS)
            self._on_family_keys.setdefault(entry.spec.group, []).append(template)

    def sequence(self, rng: Random, leader: Member) -> Iterator[Step]:
        """Yield the steps of a sequence. Run each before taking the next."""
        steps = self._family_steps(rng, leader) if rng.random() < 0.4 else self._core_steps(rng)
        damage_rate = rng.choice((0, 0.1, 0.4))
        if rng.random() < 0.3:
            yield _other_settings(rng)
        for step in steps:
            [request] = step.commands
            entry = shared_table().find(request)
            if entry is not None and "readonly" in entry.spec.flags and rng.random() < 0.5:
                continue  # Writes are more likely to break the rule.
            if rng.random() < damage_rate:
                yield from _damage(rng, leader, request)
            yield _varied(rng, step)
            if rng.random() < 0.05:
                yield Step(FOLLOWER_CLIENT, step.commands)
            if rng.random() < 0.08:
                yield self._interruption(rng, leader)
        yield Step(FOLLOWER_CLIENT, [RELOAD])

    def _core_steps(self, rng: Random) -> Iterator[Step]:
        for step in self._core.sequence(rng):
            # A step's second request would only delete a random result, or wait for an expiry.
            request = step.commands[0]
            if request[0] == b"XADD" and rng.random() < 0.1:
                identity = rng.choice(([], [b"IDMPAUTO", b"p"], [b"IDMP", b"p", rng.choice(SMALL)]))
                request = [*request[:2], *identity, b"*", b"a", rng.choice(SMALL)]
            elif request[0] == b"MSETEX":  # Its generated form lacks the number of keys.
                request.insert(1, rng.choice((b"1", b"1", b"2")))
            yield Step(step.client, [request])
            entry = shared_table().find(request)
            if entry is not None and entry.write and rng.random() < 0.3:
                # The generator prefers the commands that create data, and rarely blocks.
                yield Step(step.client, [rng.choice(self._writes[entry.spec.group]).draw(rng)])

    def _family_steps(self, rng: Random, leader: Member) -> Iterator[Step]:
        """Yield a part of one of the scripts, and then variations of it and generated requests."""
        family = rng.choice(list(_SCRIPTS))
        examples = [line.encode().split() for line in _SCRIPTS[family].split(";")]
        for request in examples[: rng.randint(1, len(examples))]:
            yield Step(0, [_with_chunk(rng, request, leader)])
        for _ in range(_FAMILY_REQUESTS):
            if rng.random() < 0.6:
                example = _with_chunk(rng, rng.choice(examples), leader)
                request = _mutated(rng, example, donor=rng.choice(examples))
            else:
                group = family if rng.random() < 0.7 else "generic"
                request = rng.choice(self._on_family_keys[group]).draw(rng)
            yield Step(0, [request])

    def _interruption(self, rng: Random, leader: Member) -> Step:
        """Return a restart, a wait, a short TTL, a limit on memory, or a request of any command."""
        key = rng.choice(list(leader.engine.ks.dbs[0].data) or ALL_KEYS)
        chance = rng.random()
        if chance < 0.2:
            return Step(FOLLOWER_CLIENT, [RELOAD])
        if chance < 0.3:
            request = [*SLEEP, rng.choice((b"1", b"200", b"500000"))]
        elif chance < 0.4:
            request = [b"PEXPIRE", key, b"2"]
        elif chance < 0.55:
            request = [b"HPEXPIRE", key, b"2", b"FIELDS", b"12", *rng.sample(WORDS, 12)]
        elif chance < 0.57:
            policy = rng.choice((b"allkeys-random", b"volatile-lru", b"noeviction"))
            limit = [b"CONFIG", b"SET", b"maxmemory-policy", policy, b"maxmemory"]
            return Step(0, [[*limit, b"1"], [b"APPEND", key, b"a"], [*limit, b"0"]])
        else:
            request = rng.choice(self._any).draw(rng)
        return Step(0, [request])


def _other_settings(rng: Random) -> Step:
    """Return a step that gives one of the members other settings than the other one has."""
    requests = []
    for name in rng.sample(list(_SETTINGS), len(_SETTINGS) // 2):
        requests.append([b"CONFIG", b"SET", name, rng.choice(_SETTINGS[name])])
    return Step(rng.choice((0, FOLLOWER_CLIENT)), requests)


def _varied(rng: Random, step: Step) -> Step:
    """Sometimes move a step's request into a script or a transaction."""
    [request] = step.commands
    chance = rng.random()
    if chance < 0.08:
        script = rng.choice((CALL, PCALL, _FAILING_SCRIPT))
        return Step(step.client, [[b"EVAL", script, b"0", *request]])
    if chance < 0.09:
        return Step(step.client, [[b"MULTI"], request, request, [b"EXEC"]])
    return step


def _mutated(rng: Random, request: Argv, donor: Argv) -> Argv:
    """Return a request with up to two arguments replaced, some by those of another request."""
    result = list(request)
    for _ in range(rng.randrange(3)):
        at = rng.randrange(1, len(result))
        if result[at] in _FAMILY_KEYS:
            result[at] = rng.choice(_FAMILY_KEYS)
        elif rng.random() < 0.2:
            result[at] = damaged(rng, result[at])
        else:
            pool = rng.choice((donor, donor, SMALL, INTEGERS, DOUBLES, (b"*", b"-", b"+")))
            result[at] = rng.choice(pool)
    return result


def _with_chunk(rng: Random, request: Argv, leader: Member) -> Argv:
    """Replace the placeholder in a filter's LOADCHUNK with a reply of its SCANDUMP."""
    if request[-1] != b"CHUNK":
        return request
    client = EngineClient(leader.node, leader.clock)
    client.send(request[0].replace(b"LOADCHUNK", b"SCANDUMP"), b"{k}", rng.randrange(2))
    match client.replies():
        case [[int(position), bytes(chunk)]]:
            return [*request[:-1], b"%d" % position, chunk]
    return request


def _damage(rng: Random, leader: Member, request: Argv) -> Iterator[Step]:
    """Yield at most one step, which replaces a value that the request uses with a damaged copy."""
    data = leader.engine.ks.dbs[0].data
    keys = [word for word in request if word in data]
    if not keys:
        return
    key = rng.choice(keys)
    value = data[key]
    if isinstance(value, bytes | bytearray):
        yield Step(0, [[b"SET", key, damaged(rng, bytes(value))]])
        return
    content = dump(value, compresses=False, key=key)[:-_PAYLOAD_TRAILER_BYTES]
    # RESTORE refuses most kinds of damage, so look for one that it accepts.
    for _ in range(_DAMAGE_ATTEMPTS):
        payload = seal(damaged(rng, content))
        with contextlib.suppress(RdbError):
            restore(payload, leader.engine.config)
            break
    yield Step(0, [[b"RESTORE", key, b"0", payload, b"REPLACE"]])
