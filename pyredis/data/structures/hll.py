"""HyperLogLog: estimates the number of distinct elements using at most 12 kB.

Each element is hashed with MurmurHash64A. The low 14 bits of the hash select one of 16384
*registers*. The *rank* is the position of the lowest set bit among the remaining bits, counting
from 1. A register stores the highest rank it has seen, which is about log2(n) after n distinct
elements. Two HyperLogLogs are merged by taking the maximum of each pair of registers.

Sources: Flajolet et al., "HyperLogLog" (2007). The estimator is from Ertl, "New cardinality
estimation algorithms for HyperLogLog sketches" (2017), and needs no tables or bias correction. The
standard error is 0.81 %.

The value is a string whose bytes are visible to replicas, RDB files and clients, so the format is
byte for byte that of Redis:

    "HYLL"  encoding (0 dense, 1 sparse)  3 bytes unused  count, 8 bytes  registers

The count is the cached cardinality, little-endian; its highest bit marks it as stale. Dense
registers have 6 bits each, starting at the lowest bits of the first byte. Sparse registers are
run-length encoded with three opcodes:

    00nnnnnn           ZERO   n + 1 registers of 0
    01nnnnnn nnnnnnnn  XZERO  n + 1 registers of 0
    1vvvvvnn           VAL    n + 1 registers of v + 1

A sparse value is permanently converted to dense when a rank exceeds 32 or its size would exceed a
limit. The way Redis splits and merges runs is visible in the bytes, so it is reproduced too.

Three techniques keep this fast in Python. With the bytes reversed, dense registers are base64
digits, so `binascii` packs and unpacks them in C. They are also one 12 kB integer, whose bitwise
operations compare or count all of them at once. The search for a register in a long sparse value
guesses its offset, and counts the registers before it with a regular expression and sums; many
searches share a table instead.

Differs from Redis: a sparse value must encode exactly 16384 registers, whereas Redis 7.0 accepts
trailing VALs; a truncated XZERO is corrupt; and an infinite estimate becomes the maximum integer.
"""

import re
from binascii import a2b_base64, b2a_base64
from bisect import bisect_right
from collections.abc import Iterable, Sequence
from itertools import batched, groupby
from math import inf, isqrt, sqrt
from struct import Struct, unpack
from typing import Final

Bytes = bytes | bytearray
Ranks = dict[int, int]
"""The registers that are not 0, by index."""

HEADER_BYTES: Final = 16
REGISTERS: Final = 1 << 14
COUNT_MAX: Final = (1 << 63) - 1
_INDEX_BITS: Final = 14
_RANK_MAX: Final = 64 - _INDEX_BITS + 1
_DENSE_BYTES: Final = HEADER_BYTES + REGISTERS * 6 // 8
_SPARSE_BYTES_MAX: Final = HEADER_BYTES + REGISTERS * 2  # worst case: an XZERO per register
_DENSE: Final = 0
_SPARSE: Final = 1
_MAGIC: Final = b"HYLL"
_NO_REGISTERS: Final = b"\x7f\xff"
_EMPTY: Final = b"HYLL\x01\0\0\0" + bytes(8) + _NO_REGISTERS
_ENCODING_AT: Final = 4
_STALE: Final = 0x80
_STALE_AT: Final = 15

_ZERO_MAX: Final = 64  # registers in a ZERO
_VAL_MAX: Final = 32  # the highest rank in a VAL
_VAL_RUN_MAX: Final = 4
_JOINS: Final = 5  # opcodes examined for mergeable neighbours after a change

_ONE_BYTE_SPANS: Final = bytes(
    (op & 3) + 1 if op & 0x80 else 0 if op & 0x40 else op + 1 for op in range(256)
)
"""The run length of each opcode byte; 0 for XZERO, whose length includes the next byte."""
_XZERO: Final = re.compile(rb"([\x40-\x7f].)", re.DOTALL)
"""Matches XZERO opcodes. Unambiguous from any opcode boundary: no other opcode starts this way."""
_XZERO_BASE: Final = 0x4000 - 1
_JUMP_BYTES_MIN: Final = 48  # over fewer bytes, reading each opcode is faster
_SEARCH_BYTES: Final = 128  # a search takes about as long as ``_first_registers`` of so many
_TOO_MANY: Final = bytes(REGISTERS + 1)
_RUNS: Final = tuple(
    bytes([(op >> 2 & 31) + 1 if op & 0x80 else 0]) * span if span else _TOO_MANY
    for op, span in enumerate(_ONE_BYTE_SPANS)
)
"""The registers of each opcode byte. A truncated XZERO yields too many, to signal corruption."""
_OPCODE: Final = re.compile(rb"[^\x40-\x7f]|[\x40-\x7f].", re.DOTALL)

_BASE64: Final = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"
_FROM_BASE64: Final = bytes(max(_BASE64.find(char), 0) for char in range(256))
_TO_BASE64: Final = _BASE64 * 4
_DENSE_BITS: Final = REGISTERS * 6
_LOWEST_BITS: Final = int("041" * (REGISTERS // 2), 16)  # the lowest of each register's six bits
_TOP_BITS: Final = _LOWEST_BITS << 5
_LOW_BITS: Final = _TOP_BITS - _LOWEST_BITS
_FIRST_HALF: Final = (1 << _DENSE_BITS // 2) - 1
_FIRST_QUARTER: Final = (1 << _DENSE_BITS // 4) - 1

_SEED: Final = 0xADC83B19
_M: Final = 0xC6A4A7935BD1E995
_R: Final = 47
_MASK: Final = (1 << 64) - 1
_PAGE: Final = 4096  # elements that are hashed together ...
_PAGE_MIN: Final = 256  # ... if they are at least so many
_LANES_MIN: Final = 8
_RANK_BITS: Final = tuple((1 << rank) - 1 << _INDEX_BITS for rank in range(64))
"""For each rank, the bits of a hash that must all be 0 for a higher rank."""
_WORDS: Final = Struct("<Q").iter_unpack

_ALPHA: Final = 0.721347520444481703680  # 1 / (2 ln 2)


class Corrupt(ValueError):
    """Raised when a HyperLogLog has a valid header but invalid registers."""


# The value as a whole


def empty() -> bytearray:
    """Return a new, empty HyperLogLog in the sparse encoding."""
    return bytearray(_EMPTY)


def is_valid(value: Bytes) -> bool:
    """Return whether the header is valid and, for a dense value, the length is correct. O(1)."""
    if len(value) < HEADER_BYTES or not value.startswith(_MAGIC):
        return False
    return value[_ENCODING_AT] == _SPARSE or (
        value[_ENCODING_AT] == _DENSE and len(value) == _DENSE_BYTES
    )


def is_sparse(value: Bytes) -> bool:
    """Return whether the value uses the sparse encoding."""
    return value[_ENCODING_AT] == _SPARSE


def known_count(value: Bytes) -> int | None:
    """Return the cardinality cached in the header, or None if it is stale."""
    if value[_STALE_AT] & _STALE:
        return None
    return int.from_bytes(value[8:HEADER_BYTES], "little")


def remember_count(value: bytearray, count: int) -> None:
    """Cache a cardinality in the header."""
    value[8:HEADER_BYTES] = count.to_bytes(8, "little")


def forget_count(value: bytearray) -> None:
    """Mark the cached cardinality as stale."""
    value[_STALE_AT] |= _STALE


# Adding


def register_and_rank(element: Bytes) -> tuple[int, int]:
    """Hash an element and return (register index, rank). O(length)."""
    return _placed(_hash(element))


def _placed(h: int) -> tuple[int, int]:
    rest = h >> _INDEX_BITS | 1 << (_RANK_MAX - 1)
    return h & (REGISTERS - 1), (rest & -rest).bit_length()


def _hash(element: Bytes) -> int:
    size = len(element)
    h = _SEED ^ size * _M  # masked to 64 bits only where the excess would matter
    if size >= 8:
        for (k,) in _WORDS(element[: size & -8]):
            k = k * _M & _MASK
            h = ((h ^ (k ^ k >> _R) * _M) & _MASK) * _M
    if size & 7:
        h = (h & _MASK ^ int.from_bytes(element[size & -8 :], "little")) * _M
    h &= _MASK
    h = (h ^ h >> _R) * _M & _MASK
    return h ^ h >> _R


def _hashes(elements: Sequence[bytes]) -> tuple[int, ...]:
    """Return the hashes of elements of equal length, faster than ``_hash``.

    Each has a 128-bit *lane* of one long integer. A product of two 64-bit numbers stays within its
    lane, so each operation advances all of them.
    """
    size = len(elements[0])
    lanes = bytearray(16 * len(elements))
    ones = int.from_bytes((b"\1" + bytes(15)) * len(elements), "little")
    mask = ones * _MASK
    padding = bytes(-size % 8)
    steps = (size + 7) // 8
    words = memoryview(padding.join([*elements, b""])).cast("Q")
    h = (_SEED ^ size * _M & _MASK) * ones
    for step in range(steps):
        memoryview(lanes).cast("Q")[::2] = words[step::steps]
        k = int.from_bytes(lanes, "little")
        if step < size // 8:
            k = k * _M & mask
            k = ((k ^ k >> _R) & mask) * _M & mask
        h = (h ^ k) * _M & mask
    h = ((h ^ h >> _R) & mask) * _M & mask
    return unpack(f"<{2 * len(elements)}Q", (h ^ h >> _R).to_bytes(len(lanes), "little"))[::2]


def _hash_page(elements: Sequence[bytes]) -> Sequence[int]:
    """Return the hashes of elements of any lengths, in order. A repetition may be left out."""
    if len(elements) < _LANES_MIN:
        return list(map(_hash, elements))
    if len(set(map(len, elements))) == 1:
        return _hashes(elements)
    page = dict.fromkeys(elements, 0)
    for _, run in groupby(sorted(page, key=len), len):
        group = list(run)
        page.update(zip(group, _hash_page(group), strict=True))
    return list(page.values())


def add_all(value: bytearray, elements: Sequence[bytes], sparse_max_bytes: int) -> int:
    """Add elements in order, as ``add`` does; return how many have changed a register.

    Raises Corrupt.
    """
    count = 0
    if len(elements) < _LANES_MIN:
        for element in elements:
            count += add(value, element, sparse_max_bytes)
        return count
    for start in range(0, len(elements), _PAGE):
        hashes = _hash_page(elements[start : start + _PAGE])
        if len(hashes) >= _PAGE_MIN and not is_sparse(value):
            ranks = registers(value)  # most elements rank no higher
            hashes = [h for h in hashes if not h & _RANK_BITS[ranks[h & REGISTERS - 1]]]
        count += _set_all(value, list(map(_placed, hashes)), sparse_max_bytes)
    return count


def add(value: bytearray, element: Bytes, sparse_max_bytes: int) -> bool:
    """Add an element; return whether a register changed. O(1) if dense, O(length) if sparse.

    The caller must invalidate the cached cardinality. Raises Corrupt.
    """
    index, rank = _placed(_hash(element))
    if value[_ENCODING_AT] == _DENSE:
        return _set_dense(value, index, rank)
    return _set_sparse(value, index, rank, sparse_max_bytes, [])


def _set_all(value: bytearray, raised: list[tuple[int, int]], sparse_max_bytes: int) -> int:
    """Increase registers, given as (index, rank), in order; return how many have changed.

    Raises Corrupt.
    """
    firsts: list[int] = []
    if is_sparse(value) and len(value) <= min(len(raised) * _SEARCH_BYTES, _SPARSE_BYTES_MAX):
        firsts = [-1] * HEADER_BYTES + _first_registers(value[HEADER_BYTES:], 0)
        if firsts[-1] != REGISTERS:
            firsts = []  # as in Redis, damage counts only if a search gets to it
    count = 0
    for index, rank in raised:
        if value[_ENCODING_AT] == _DENSE:
            count += _set_dense(value, index, rank)
        else:
            count += _set_sparse(value, index, rank, sparse_max_bytes, firsts)
    return count


def _set_dense(value: bytearray, index: int, rank: int) -> bool:
    """Increase a dense register to `rank` if it is lower; return whether it changed."""
    at = HEADER_BYTES + (index * 6 >> 3)
    shift = index * 6 & 7
    if shift <= 2:
        old = value[at] >> shift & 63
        if old >= rank:
            return False
        value[at] ^= (old ^ rank) << shift
        return True
    old = (value[at] | value[at + 1] << 8) >> shift & 63
    if old >= rank:
        return False
    changes = (old ^ rank) << shift
    value[at] ^= changes & 0xFF
    value[at + 1] ^= changes >> 8
    return True


def _set_sparse(value: bytearray, index: int, rank: int, max_bytes: int, firsts: list[int]) -> bool:
    """Increase a sparse register to `rank` if it is lower, converting to dense if necessary.

    `firsts` is empty, or has the ``_first_registers`` of the value by offset, and is kept current.
    Return whether the register changed. Raises Corrupt.
    """
    if rank > _VAL_MAX:
        return _set_promoted(value, index, rank)
    # 1. Find the opcode of the register, and the one before it.
    if firsts:
        at = bisect_right(firsts, index) - 1
        first = firsts[at]
        span = firsts[at + 1] - first
        previous = at - 2 if firsts[at - 1] == first else at - 1 if first else at
    else:
        previous, at, first, span = _locate(value, index)
    op = value[at]
    old = (op >> 2 & 31) + 1 if op & 0x80 else 0
    if old >= rank:
        return False
    # 2. Replace it by the preceding run, the register, and the following run.
    size = 1 if _ONE_BYTE_SPANS[op] else 2
    grown = _run(old, index - first) + _run(rank, 1) + _run(old, first + span - 1 - index)
    if len(grown) > size and len(value) + len(grown) - size > max_bytes:
        return _set_promoted(value, index, rank)
    value[at : at + size] = grown
    if firsts:
        firsts[at : at + size + 1] = _first_registers(grown, first)
    # 3. Join neighbours of the same rank, as far as that can be needed.
    _join(value, previous, firsts)
    return True


def _first_registers(opcodes: Bytes, first: int) -> list[int]:
    """Return the first register of the opcode at each offset, and the register after the last.

    The second byte of an XZERO gets that of the next opcode, so ``bisect_right`` passes over it.
    """
    firsts = [first]
    left = iter(opcodes)
    for op in left:
        if span := _ONE_BYTE_SPANS[op]:
            first += span
        else:
            first += op * 256 + next(left, REGISTERS) - _XZERO_BASE
            firsts.append(first)
        firsts.append(first)
    return firsts


def _approach(value: bytearray, index: int) -> tuple[int, int]:
    """Return the offset and first register of an opcode shortly before that of register `index`.

    This is an interpolation search: hashing spreads the opcodes evenly over the registers.
    """
    at, first = HEADER_BYTES, 0
    end, last = min(len(value), _SPARSE_BYTES_MAX), REGISTERS
    while (guess := (end - at) * (index - first) // (last - first)) >= _JUMP_BYTES_MIN:
        jump = guess - 2 * isqrt(guess)  # a guess errs by about its root
        parts = _XZERO.split(value[at : at + jump])
        spans = b"".join(parts[::2]).translate(_ONE_BYTE_SPANS)
        stop = at + jump - (spans[-1:] == b"\0")  # before a truncated XZERO
        reached = first + sum(spans) + _span_of_xzeros(parts[1::2])
        # The opcode at which the jump stops must lie wholly before the register, too.
        beyond = _first_registers(value[stop : stop + 2], reached)[1]
        if beyond > index:
            end, last = stop, beyond
        else:
            at, first = stop, reached
    return at, first


def _locate(value: bytearray, index: int) -> tuple[int, int, int, int]:
    """Find the sparse opcode that covers register `index`. Raises Corrupt.

    Return (offset of the previous opcode, offset of this one, its first register, its registers).
    """
    spans = _ONE_BYTE_SPANS
    at, first = _approach(value, index)
    previous = at
    left = index - first
    try:
        while True:
            op = value[at]
            span = spans[op] or op * 256 + value[at + 1] - _XZERO_BASE
            if span > left:
                return previous, at, index - left, span
            left -= span
            previous = at
            at += 1 if spans[op] else 2
    except IndexError:
        raise Corrupt from None


def _span_of_xzeros(opcodes: list[bytes]) -> int:
    """Return the number of registers in these XZEROs."""
    joined = b"".join(opcodes)
    return sum(joined[::2]) * 256 + sum(joined[1::2]) - len(opcodes) * _XZERO_BASE


def _set_promoted(value: bytearray, index: int, rank: int) -> bool:
    make_dense(value)
    return _set_dense(value, index, rank)


def _run(rank: int, length: int) -> bytes:
    """Return the sparse opcode for a run of equal registers; b"" if it is empty."""
    if not length:
        return b""
    if rank:
        return (0x80 + (rank - 1) * 4 + length - 1).to_bytes()
    return (length - 1).to_bytes() if length <= _ZERO_MAX else (_XZERO_BASE + length).to_bytes(2)


def _join(value: bytearray, at: int, firsts: list[int]) -> None:
    """Merge adjacent VAL opcodes of equal rank, starting at offset `at`."""
    last = len(value) - 1
    for _ in range(_JOINS):
        if at >= last:
            return
        op = value[at]
        if op < 0x80:
            at += 1 if op < 0x40 else 2
        # Equal but for the lengths: both VALs, of the same rank.
        elif op ^ value[at + 1] < 4 and (op & 3) + (value[at + 1] & 3) + 2 <= _VAL_RUN_MAX:
            value[at] += (value[at + 1] & 3) + 1
            del value[at + 1]
            del firsts[at + 1 : at + 2]
            last -= 1
        else:
            at += 1


# All registers


def registers(value: Bytes) -> bytes:
    """Return all 16384 registers, one byte each. Raises Corrupt."""
    if value[_ENCODING_AT] == _DENSE:
        digits = b2a_base64(value[: HEADER_BYTES - 1 : -1], newline=False)
        return digits.translate(_FROM_BASE64)[::-1]
    found: Ranks = {}
    _raise_by_opcodes(found, value)
    return _spread(found)


def _spread(ranks: Ranks) -> bytes:
    """Return all registers, one byte each."""
    found = bytearray(REGISTERS)
    for index, rank in ranks.items():
        found[index] = rank
    return bytes(found)


def cardinality(value: Bytes) -> int:
    """Return the estimated cardinality, ignoring the cached one. Raises Corrupt."""
    if value[_ENCODING_AT] == _DENSE:
        return _estimate_packed(int.from_bytes(value[HEADER_BYTES:], "little"))
    if len(value) > _SPARSE_BYTES_MAX:
        raise Corrupt
    parts = _XZERO.split(value[HEADER_BYTES:])
    found = b"".join(map(_RUNS.__getitem__, b"".join(parts[::2])))
    if len(found) + _span_of_xzeros(parts[1::2]) != REGISTERS:
        raise Corrupt
    return estimate(found)


def count_distinct(elements: Iterable[bytes], limit: int) -> int:
    """Estimate the number of distinct elements, and stop soon after that has reached ``limit``.

    Nothing is stored, so the registers need no encoding: a dict has those that are not 0.
    """
    ranks: dict[int, int] = {}
    counts = [REGISTERS] + [0] * _RANK_MAX  # the number of registers that have each rank
    found = 0
    for page in batched(elements, _PAGE, strict=False):
        for h in _hash_page(page):
            old = ranks.get(h & REGISTERS - 1, 0)
            if not h & _RANK_BITS[old]:
                index, rank = _placed(h)
                ranks[index] = rank
                counts[old] -= 1
                counts[rank] += 1
        found = _estimate_counts(counts)
        if found >= limit:
            break
    return found


class Union:
    """An accumulator for the register-wise maximum of several HyperLogLogs."""

    __slots__ = ("_base", "_dense", "_sparse", "any_dense")

    def __init__(self, base: Bytes | None = None) -> None:
        """Create a union of the value `base`, or an empty one. Raises Corrupt."""
        self.any_dense = False
        self._dense = 0  # the registers of the dense values, in 6 bits each
        self._sparse: Ranks = {}
        if base is not None:
            self.add(base)
        self._base = self._sparse.copy()

    def add(self, value: Bytes) -> None:
        """Merge a value into the union. O(length). After Corrupt is raised it is unusable."""
        if is_sparse(value):
            _raise_by_opcodes(self._sparse, value)
            return
        self.any_dense = True
        self._dense = _higher(self._dense, int.from_bytes(value[HEADER_BYTES:], "little"))

    def _packed(self) -> int:
        """Return the registers as a dense value has them."""
        if self._sparse:
            dense = empty()
            _store_dense(dense, _spread(self._sparse))
            self.add(dense)
        return self._dense

    def estimate(self) -> int:
        """Return the estimated cardinality of the union."""
        if self.any_dense:
            return _estimate_packed(self._packed())
        return estimate(bytes(self._sparse.values()))

    def store(self, base: bytearray, sparse_max_bytes: int) -> None:
        """Write the union to the value that it was created with; an empty one if there was none.

        Raises Corrupt if that value is damaged.
        """
        if not self.any_dense:
            raised = sorted(self._sparse.items() - self._base.items())
            if _raise_sparse(base, raised, sparse_max_bytes):
                return
        base[_ENCODING_AT] = _DENSE
        base[HEADER_BYTES:] = self._packed().to_bytes(_DENSE_BYTES - HEADER_BYTES, "little")


def _higher(x: int, y: int) -> int:
    """Return the pairwise maximum of two register vectors, packed at 6 bits per register."""
    if not x:
        return y
    different = x ^ y
    # With each top bit set in x and clear in y, a subtraction borrows from that bit only. It stays
    # set where the five low bits of x are at least those of y.
    by_low_bits = (x | _TOP_BITS) - (y & _LOW_BITS)
    # Where the top bits differ, that of x decides instead.
    x_wins = (by_low_bits ^ (by_low_bits ^ x) & different) & _TOP_BITS
    keep = (x_wins << 1) - (x_wins >> 5)  # all six bits of those registers
    return y ^ different & keep


def _raise_by_opcodes(found: Ranks, value: Bytes) -> None:
    """Merge a sparse value's registers into `found`, skipping runs of zeros. Raises Corrupt."""
    if len(value) > _SPARSE_BYTES_MAX:
        raise Corrupt
    index = 0
    opcodes = iter(value[HEADER_BYTES:])
    for op in opcodes:
        if op < 0x40:
            index += op + 1
        elif op < 0x80:
            index += op * 256 + next(opcodes, REGISTERS) - _XZERO_BASE
        else:
            for rank in _RUNS[op]:
                if index not in found or found[index] < rank:
                    found[index] = rank
                index += 1
    if index != REGISTERS:
        raise Corrupt


def make_dense(value: bytearray) -> bool:
    """Convert a value to the dense encoding; return whether it was sparse. Raises Corrupt."""
    if value[_ENCODING_AT] == _DENSE:
        return False
    _store_dense(value, registers(value))
    return True


def _store_dense(value: bytearray, new: bytes) -> None:
    value[_ENCODING_AT] = _DENSE
    value[HEADER_BYTES:] = a2b_base64(new[::-1].translate(_TO_BASE64))[::-1]


def _raise_sparse(value: bytearray, raised: list[tuple[int, int]], max_bytes: int) -> bool:
    """Increase registers of a sparse value, given as (index, rank up to 32) in rising order.

    The value ends up with the same bytes as when Redis updates the registers one by one. Return
    False, possibly with the work unfinished, if the value has to become dense. Raises Corrupt.
    """
    if value[HEADER_BYTES:] == _NO_REGISTERS:
        return _store_sparse(value, raised, max_bytes)
    _set_all(value, raised, max_bytes)
    return is_sparse(value)


def _store_sparse(value: bytearray, raised: list[tuple[int, int]], max_bytes: int) -> bool:
    """Do what `_raise_sparse` does for an empty value, by only appending opcodes."""
    opcodes = bytearray()
    done = 0  # the registers that are encoded
    left = 2  # the bytes needed for the trailing zeros
    for index, rank in raised:
        zeros = _run(0, index - done)
        rest = len(_run(0, REGISTERS - 1 - index))
        added = len(zeros) + 1 + rest
        if added > left and HEADER_BYTES + len(opcodes) + added > max_bytes:
            return False
        op = 0x80 | (rank - 1) << 2
        if not zeros and opcodes and op <= opcodes[-1] < op + _VAL_RUN_MAX - 1:
            opcodes[-1] += 1
        else:
            opcodes += zeros
            opcodes.append(op)
        done = index + 1
        left = rest
    value[HEADER_BYTES:] = opcodes + _run(0, REGISTERS - done)
    return True


def describe(value: Bytes) -> bytes:
    """Return a sparse value's opcodes as text: z:length, Z:length and v:rank,length."""
    words = []
    for found in _OPCODE.finditer(value, HEADER_BYTES):
        op = found[0][0]
        size = len(found[0])
        if op & 0x80:
            words.append(b"v:%d,%d" % ((op >> 2 & 31) + 1, (op & 3) + 1))
        elif size == 1:
            words.append(b"z:%d" % (op + 1))
        else:
            words.append(b"Z:%d" % (((op & 63) << 8 | found[0][1]) + 1))
    return b" ".join(words)


# Estimate


def estimate(ranks: bytes) -> int:
    """Return the cardinality estimate for these registers, one byte each. Zeros may be omitted."""
    left = ranks.translate(None, b"\0")
    counts = [REGISTERS - len(left)]
    while left:
        higher = left.translate(None, len(counts).to_bytes())
        counts.append(len(left) - len(higher))
        left = higher
    return _estimate_counts(counts)


def _estimate_packed(packed: int) -> int:
    """Return the cardinality estimate for dense registers, without unpacking them."""
    # A set of registers is an integer with one bit for each. Split the set of all by each bit of
    # the rank, until there is a set for each rank that occurs.
    by_rank = {0: _folded(_LOWEST_BITS)}
    for bit in reversed(range(6)):
        have_bit = _folded(packed >> bit & _LOWEST_BITS)
        for rank, members in list(by_rank.items()):
            if higher := members & have_bit:
                by_rank[rank | 1 << bit] = higher
                by_rank[rank] = members ^ higher
    return _estimate_counts([by_rank.get(rank, 0).bit_count() for rank in range(max(by_rank) + 1)])


def _folded(members: int) -> int:
    """Shorten a set with a bit in every sixth place, by moving three quarters into its gaps."""
    half = members & _FIRST_HALF | members >> (_DENSE_BITS // 2 - 1)
    return half & _FIRST_QUARTER | half >> (_DENSE_BITS // 4 - 2)


def _estimate_counts(counts: list[int]) -> int:
    """Return the cardinality estimate, given the number of registers that have each rank."""
    z = REGISTERS * _tau(1 - counts[_RANK_MAX] / REGISTERS) if len(counts) > _RANK_MAX else 0.0
    for count in reversed(counts[1:_RANK_MAX]):
        z = (z + count) * 0.5
    z += REGISTERS * _sigma(counts[0] / REGISTERS)
    if not z:
        return COUNT_MAX  # all registers at the maximum: only a value crafted with SET
    return min(int(_ALPHA * REGISTERS * REGISTERS / z + 0.5), COUNT_MAX)


def _tau(x: float) -> float:
    """Return Ertl's tau function of `x`, the fraction of registers below the maximum rank."""
    if x in (0.0, 1.0):
        return 0.0
    y = 1.0
    z = 1.0 - x
    before = inf
    while z != before:
        x = sqrt(x)
        before = z
        y *= 0.5
        z -= (1.0 - x) ** 2 * y
    return z / 3.0


def _sigma(x: float) -> float:
    """Return Ertl's sigma function of `x`, the fraction of registers that are 0."""
    if x == 1.0:
        return inf
    y = 1.0
    z = x
    before = inf
    while z != before:
        x *= x
        before = z
        z += x * y
        y += y
    return z
