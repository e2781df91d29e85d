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
the last cell: diagonally if the bytes are equal, else to i - 1 if L(i-1, j) > L(i, j-1), else to j
- 1. When the bytes differ, the cell equals the larger of those two, so the decision reduces to L(i,
j-1) < L(i, j), which is one bit per cell. With rows over ``a``, that bit is a zero in the row. With
rows over ``b``, it means that the cell exceeds the one above it, which is where a carry occurred.

For each row, ``stops`` marks the columns where backtracking leaves the row, so a row costs one mask
and one ``bit_length`` regardless of its length. Memory use is little more than one bit per cell,
compared with four bytes in Redis' table.
"""

from __future__ import annotations

from typing import Final

Text = bytes | bytearray
Run = tuple[int, int, int]
"""A contiguous match: its start offset in ``a`` and in ``b``, and its length."""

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
    rows_over_a = len(a) <= len(b)
    short, long = (a, b) if rows_over_a else (b, a)
    stops = _stops(short, long, rows_over_a)
    runs: list[Run] = []
    row = len(short)
    column = len(long)
    size = 0
    while row and column:
        stop = (stops.pop() & ((1 << column) - 1)).bit_length()
        if size and (stop < column or short[row - 1] != long[column - 1]):
            runs.append((row, column, size))
            size = 0
        column = stop
        if column and short[row - 1] == long[column - 1]:
            column -= 1
            size += 1
        row -= 1
    if size:
        runs.append((row, column, size))
    return runs if rows_over_a else [(column, row, size) for row, column, size in runs]


def _matches(short: Text, long: Text) -> list[int]:
    """Return a table from each byte of ``short`` to a bit mask of its positions in ``long``."""
    found = [0] * 256
    if len(long) <= _SHORT_BYTES:
        bit = 1
        for byte in long:
            found[byte] |= bit
            bit += bit
        return found
    backwards = long[::-1]
    for byte in set(short):
        digits = bytearray(b"0" * 256)
        digits[byte] = 0x31
        found[byte] = int(backwards.translate(digits), 2)
    return found


def _stops(short: Text, long: Text, rows_over_a: bool) -> list[int]:
    """Return, for each row of the LCS table, a bit mask of where backtracking leaves that row."""
    full = (1 << len(long)) - 1
    match = _matches(short, long)
    row = full
    stops = []
    for byte in short:
        equal = match[byte]
        ones = row & equal
        total = row + ones
        if rows_over_a:
            row = (total | (row - ones)) & full
            stops.append((row ^ full) | equal)
        else:
            grown = (total ^ row ^ ones) >> 1
            row = (total | (row - ones)) & full
            stops.append((grown ^ full) | equal)
    return stops
