"""The longest common subsequence (LCS) of two strings, and its position in each.

The textbook dynamic program fills a table L whose cell (i, j) is the LCS length of the first i
bytes of ``a`` and the first j bytes of ``b``. Each of the N*M cells is the diagonal neighbour plus
one if the bytes are equal, and otherwise the larger of the left and upper neighbours. Filling it
cell by cell is too slow in Python. Adjacent cells differ by 0 or 1, however, so a row can be stored
as a bit vector and computed from the previous row in four integer operations (Crochemore,
Iliopoulos, Pinzon and Reid 2001; Hyyrö 2004)::

    ones  = row & match[c]              match[c]: where the other string has this row's byte c
    total = row + ones                  each carry runs from a match to the next zero
    row   = total | (row - ones)        a zero at j: the length grows from j to j + 1

The number of zeros in the last row is the LCS length. There is one row per byte of the shorter
string, which minimizes Python iterations: O(min) steps of O(max / 30) machine words each.

Several subsequences may have the maximum length. Redis returns the one found by backtracking from
the last cell::

    to (i-1, j-1)   if the bytes are equal
    to (i-1, j)     else if L(i-1, j) > L(i, j-1)
    to (i, j-1)     otherwise

When the bytes differ, the cell equals the larger of those two neighbours, so the decision reduces
to L(i, j-1) < L(i, j), which is one bit per cell. With rows over ``a``, that bit is a zero in the
row. With rows over ``b``, it means that the cell exceeds the one above it, which is where a carry
occurred.

For each row, ``stops`` marks the columns where backtracking leaves the row, so a row costs one mask
and one ``bit_length`` regardless of its length. Memory use is little more than one bit per cell,
compared with four bytes in Redis' table.
"""

from typing import Final

Text = bytes | bytearray
Run = tuple[int, int, int]
"""A contiguous match: its start offset in ``a`` and in ``b``, and its length."""

_DIGIT_ONE: Final = ord("1")
_SHORT_BYTES: Final = 100  # up to this length, a loop over the bytes finds their positions faster


def lcs_length(a: Text, b: Text) -> int:
    """Return the length of the longest common subsequence."""
    short, long = (a, b) if len(a) <= len(b) else (b, a)
    full = (1 << len(long)) - 1
    match = _matches(short, long)
    row = full
    for byte in short:
        ones = row & match[byte]
        row = ((row + ones) | (row - ones)) & full
    return len(long) - row.bit_count()


def lcs_runs(a: Text, b: Text) -> list[Run]:
    """Return the subsequence that Redis chooses, as maximal runs, the last one first."""
    if len(a) <= len(b):
        return _backtrack(a, b, _stops(a, b, rows_over_a=True))
    mirrored = _backtrack(b, a, _stops(b, a, rows_over_a=False))
    return [(start_a, start_b, size) for start_b, start_a, size in mirrored]


def _backtrack(short: Text, long: Text, stops: list[int]) -> list[Run]:
    """Walk back from the last cell, a row at a time. Return the runs of ``short`` and ``long``."""
    runs: list[Run] = []
    i = len(short)
    j = len(long)
    size = 0
    # The walk is at the cell (i, j), and the open run is short[i : i + size] == long[j : j + size].
    while i and j:
        stop = (stops.pop() & ((1 << j) - 1)).bit_length()  # the nearest one at j or left of it
        if size and (stop < j or short[i - 1] != long[j - 1]):  # Only a diagonal step extends it.
            runs.append((i, j, size))
            size = 0
        j = stop
        if j and short[i - 1] == long[j - 1]:
            j -= 1
            size += 1
        i -= 1
    if size:
        runs.append((i, j, size))
    return runs


def _matches(short: Text, long: Text) -> list[int]:
    """Return a table from each byte of ``short`` to a bit mask of its positions in ``long``."""
    found = [0] * 256
    if len(long) <= _SHORT_BYTES:
        bit = 1
        for byte in long:
            found[byte] |= bit
            bit += bit
        return found
    # Translating one byte to "1" and all others to "0" spells its mask as a binary numeral, without
    # a loop in Python. A numeral has its lowest bit last, so the string is reversed.
    backwards = long[::-1]
    for byte in set(short):
        digits = bytearray(b"0" * 256)
        digits[byte] = _DIGIT_ONE
        found[byte] = int(backwards.translate(digits), 2)
    return found


def _stops(short: Text, long: Text, *, rows_over_a: bool) -> list[int]:
    """Return, for each row of the LCS table, a bit mask of where backtracking leaves that row."""
    full = (1 << len(long)) - 1
    match = _matches(short, long)
    row = full
    stops = []
    for byte in short:
        equal = match[byte]
        ones = row & equal
        total = row + ones
        next_row = (total | (row - ones)) & full
        # The walk passes the cells that equal their left neighbour, or those with a carry.
        passed = next_row if rows_over_a else (total ^ row ^ ones) >> 1
        stops.append((passed ^ full) | equal)
        row = next_row
    return stops
