"""HyperLogLog commands: estimating the number of distinct elements without storing them.

The values are strings; ``pyredis.data.structures.hll`` has the format and the arithmetic. A value
caches its last estimate until it changes, so PFCOUNT of a single key may modify it. That
modification is propagated and affects WATCH, but it sends no keyspace event, and PFCOUNT is still
allowed where writes are refused.
"""

from typing import Final

from pyredis.commands.args import c_string
from pyredis.commands.data.strings import editable
from pyredis.data.keyspace.database import WRONGTYPE, Value
from pyredis.data.structures import hll
from pyredis.data.structures.strings import STRING_TYPES
from pyredis.engine.context import Context
from pyredis.protocol.resp import OK, Error, Reply, Simple
from pyredis.protocol.specs.registry import CommandGroup, first, span

command = CommandGroup("hyperloglog", acl="hyperloglog")

_NOT_HLL: Final = "WRONGTYPE Key is not a valid HyperLogLog string value."
_CORRUPT: Final = "INVALIDOBJ Corrupted HLL object detected"
_TEST_ELEMENTS: Final = 10_000
_TEST_SPARSE_MAX_BYTES: Final = 3000
_TEST_ERROR_MAX: Final = 6 * 1.04 / hll.REGISTERS**0.5


def _checked(value: Value | None) -> bytes | bytearray | None:
    """Return a looked-up value, or None if missing. Raises WRONGTYPE if not a HyperLogLog."""
    if value is None:
        return None
    if type(value) not in STRING_TYPES:
        raise Error(WRONGTYPE)
    if type(value) is int or not hll.is_valid(value):
        raise Error(_NOT_HLL)
    found: bytes | bytearray = value
    return found


def _cardinality(value: bytes | bytearray) -> int:
    try:
        return hll.cardinality(value)
    except hll.Corrupt:
        raise Error(_CORRUPT) from None


def _created(ctx: Context, key: bytes) -> bytearray:
    value = hll.empty()
    ctx.db.put(key, value)
    return value


@command(
    "PFADD",
    arity=-2,
    flags="write denyoom fast",
    keys=first("RW insert"),
    since="2.8.9",
    complexity="O(1) per element.",
    usage="key [element [element ...]]",
)
def pfadd(ctx: Context, key: bytes, *elements: bytes) -> Reply:
    """Adds elements to a HyperLogLog, creating it if needed.

    Returns 1 when a register changed or the key is new, else 0.
    """
    db = ctx.db
    old = _checked(db.write(key))
    value = _created(ctx, key) if old is None else editable(db, key, old)
    limit = ctx.config.hll_sparse_max_bytes
    count = 1 if old is None else 0
    # A sparse value may turn out to be corrupt after the first elements have been added.
    backup = value[:] if len(elements) > 1 and hll.is_sparse(value) else None
    try:
        if len(elements) == 1:
            count += hll.add(value, elements[0], limit)
        else:  # Hashing is slow, and a repetition adds nothing.
            count += hll.add_all(value, list(dict.fromkeys(elements)), limit)
    except hll.Corrupt:
        if backup is not None:
            value[:] = backup  # A failed command is not propagated, so it must change nothing.
        raise Error(_CORRUPT) from None
    if not count:
        return 0
    hll.forget_count(value)
    db.changed(key, "pfadd", count)
    return 1


@command(
    "PFCOUNT",
    arity=-2,
    flags="readonly may_replicate",
    keys=span("RW access"),
    since="2.8.9",
    complexity="O(1) for one key, whose estimate is cached until it changes. O(N) for N keys, "
    "whose registers are merged on every call.",
    usage="key [key ...]",
)
def pfcount(ctx: Context, key: bytes, *others: bytes) -> Reply:
    """Estimates the number of distinct elements in a HyperLogLog, or in the union of several."""
    db = ctx.db
    if others:
        return _merged(ctx, key, others).estimate()
    old = _checked(db.read(key))
    if old is None:
        return 0
    count = hll.known_count(old)
    if count is None:
        count = _cardinality(old)
        is_propagated = ctx.engine.role == "master" or ctx.session.must_obey
        if db.ks.replays_exactly and not is_propagated:
            return count  # A Raft follower's bytes must stay those of its leader.
        hll.remember_count(editable(db, key, old), count)
        if is_propagated:
            db.changed(key, "pfcount")
        else:
            # A replica caches the count, too. That is not a local write: the registers are
            # still its primary's, so a partial resynchronization stays possible.
            db.changed_silently(key, 0)
    return count


@command(
    "PFMERGE",
    arity=-2,
    flags="write denyoom",
    keys=first("RW access insert") + span("RO access", at=2),
    since="2.8.9",
    complexity="O(N) for N keys, each with 16,384 registers.",
    usage="destkey [sourcekey [sourcekey ...]]",
)
def pfmerge(ctx: Context, destkey: bytes, *sourcekeys: bytes) -> Reply:
    """Merges HyperLogLogs into one, creating it if needed."""
    db = ctx.db
    union = _merged(ctx, destkey, sourcekeys)
    old = _checked(db.write(destkey))
    value = _created(ctx, destkey) if old is None else editable(db, destkey, old)
    union.store(value, ctx.config.hll_sparse_max_bytes)
    hll.forget_count(value)
    db.changed(destkey, "pfadd")
    return OK


def _merged(ctx: Context, base: bytes, others: tuple[bytes, ...]) -> hll.Union:
    """Return the union of these keys.

    Missing keys count as empty. Keys are processed in order, and the first invalid one raises
    Error.
    """
    try:
        union = hll.Union(_checked(ctx.db.read(base)))
        seen = {base}
        for key in others:
            value = _checked(ctx.db.read(key))
            if value is not None and key not in seen:
                seen.add(key)
                union.add(value)
    except hll.Corrupt:
        raise Error(_CORRUPT) from None
    return union


# Debugging and self-test


@command(
    "PFDEBUG",
    arity=3,
    flags="write denyoom admin",
    keys=first("RW access", at=2),
    internal=True,
    since="2.8.9",
    complexity="N/A",
    usage="subcommand key",
)
def pfdebug(ctx: Context, subcommand: bytes, key: bytes) -> Reply:
    """Inspects a HyperLogLog, or converts it to the dense encoding.

    GETREG converts the value to dense and returns all registers. DECODE returns the opcodes of a
    sparse value, ENCODING the encoding. TODENSE converts the value and returns 1 if it was sparse.
    SIMD takes ON or OFF in place of a key, and tells whether vector instructions are used.
    """
    word = subcommand.upper()
    if word == b"SIMD":
        if key.upper() not in (b"ON", b"OFF"):
            raise Error("ERR Argument must be ON or OFF")
        return Simple(b"disabled")  # Redis says the same on a processor that has none.
    old = _checked(ctx.db.write(key))
    if old is None:
        raise Error("ERR The specified key does not exist")
    value = editable(ctx.db, key, old)
    if word == b"GETREG":
        _make_dense(ctx, value, subcommand, key)
        return list(hll.registers(value))
    if word == b"DECODE":
        if not hll.is_sparse(value):
            raise Error("ERR HLL encoding is not sparse")
        return hll.describe(value)
    if word == b"ENCODING":
        return Simple(b"sparse" if hll.is_sparse(value) else b"dense")
    if word == b"TODENSE":
        return 1 if _make_dense(ctx, value, subcommand, key) else 0
    raise Error(b"ERR Unknown PFDEBUG subcommand '%b'" % c_string(subcommand))


def _make_dense(ctx: Context, value: bytearray, subcommand: bytes, key: bytes) -> bool:
    """Convert a value to the dense encoding; return whether it was sparse.

    The conversion is propagated, but does not count as a modification for WATCH or events.
    """
    try:
        done = hll.make_dense(value)
    except hll.Corrupt:
        raise Error(_CORRUPT) from None
    if done:
        ctx.ks.dirty += 1
        ctx.propagate(b"PFDEBUG", subcommand, key)
    return done


@command(
    "PFSELFTEST",
    arity=1,
    flags="admin",
    internal=True,
    since="2.8.9",
    complexity="N/A",
)
def pfselftest(ctx: Context) -> Reply:
    """Tests the encodings of HyperLogLogs and the precision of the estimate.

    Adds the same elements to a sparse value, to a dense one and to plain registers, which have
    to stay equal, and compares estimates with the true number at each power of two.
    """
    seed = ctx.rng.getrandbits(64)
    plain = bytearray(hll.REGISTERS)
    sparse = hll.empty()
    dense = hll.empty()
    hll.make_dense(dense)
    for number in range(1, _TEST_ELEMENTS + 1):
        element = b"%d:%d" % (seed, number)
        index, rank = hll.register_and_rank(element)
        plain[index] = max(plain[index], rank)
        hll.add(sparse, element, _TEST_SPARSE_MAX_BYTES)
        hll.add(dense, element, 0)
        if number & (number - 1) and number != _TEST_ELEMENTS:
            continue
        for name, value in (("sparse", sparse), ("dense", dense)):
            if hll.registers(value) != plain:
                raise Error(f"TESTFAILED {name} registers are wrong after {number} elements")
        count = hll.estimate(bytes(plain))
        if abs(count - number) > max(1, _TEST_ERROR_MAX * number):
            raise Error(f"TESTFAILED {number} elements are estimated as {count}")
    return OK
