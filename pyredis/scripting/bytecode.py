"""Rewrites compiled Lua chunks before they run, to remove tail calls and guard vararg functions.

Tail calls. An error message names the line that called the failing function: "script: f1d2..., on
@user_script:3". In ``return redis.call(...)`` the call is a tail call, so Lua discards the caller's
frame before a function written in Lua can fail. (In Redis, redis.call is a C function, which leaves
its caller on the stack.) A tail call is the instruction TAILCALL A B, always followed by RETURN A.
An ordinary CALL A B with a variable number of results, followed by the same RETURN A, is equivalent
but keeps the frame. The two differ only in the opcode.

Stack overflow in vararg functions (CVE-2014-5461). For a function that takes ``...``, Lua 5.1 first
reserves stack space for its registers and only then fills in the named parameters that the caller
omitted. The registers can thus overrun the stack by as many slots as there are named parameters.
The stack has six spare slots, and a metamethod call uses up to four of them. A vararg function with
more than three named parameters therefore gets a prologue of two instructions:

    VARARG  R+1 0      copy all of ``...``, which checks the stack size again
    SETLIST R 0 1      store the copies in table R. R is nil, so the only effect is to
                       restore the top of the stack

With more than seven named parameters the overflow happens before the first instruction, so such a
function is rejected. A function whose body does not use ``...`` is safe: Lua then creates the table
``arg``, and checks the stack again while doing so.

Not every code word is an instruction. A SETLIST whose C field is 0 is followed by a plain number,
which occurs in table constructors with more than 25,550 elements.

Sources: "A No-Frills Introduction to Lua 5.1 VM Instructions"; lundump.c and ldo.c of Lua 5.1.5. A
chunk uses the byte order and integer sizes of the host that compiled it.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from struct import Struct, calcsize
from struct import error as StructError
from typing import Final

_LITTLE: Final = sys.byteorder == "little"
HEADER: Final = b"\x1bLua" + bytes((0x51, 0, _LITTLE, 4, calcsize("N"), 4, 8, 0))
NAMED_MAX: Final = 7

_INT: Final = Struct("=i")
_SIZE: Final = Struct("N")
_WORD: Final = Struct("=I")
_FIXED_BYTES: Final = {0: 0, 1: 1, 3: 8}  # constants: nil, boolean, number
_STRING: Final = 4

_CALL: Final = 28
_TAILCALL: Final = 29
_SETLIST: Final = 34
_VARARG: Final = 37
_OPCODE_AT: Final = 0 if _LITTLE else 3  # the byte of a word whose low 6 bits are the opcode
_OPCODES: Final = bytes(byte & 0x3F for byte in range(256))
_ORDINARY: Final = bytes(
    byte & ~0x3F | _CALL if byte & 0x3F == _TAILCALL else byte for byte in range(256)
)

_IS_VARARG, _MAKES_ARG = 2, 4  # bits of a function's is_vararg byte
_NAMED_SAFE: Final = 3
_PROLOGUE_WORDS: Final = 2
_FUNCTIONS_PER_SLICE: Final = 5000  # some 20 milliseconds


class TooManyParameters(Exception):
    """Raised for a vararg function, defined at ``line``, with too many named parameters."""

    def __init__(self, line: int) -> None:
        super().__init__(line)
        self.line = line


class Interrupted(Exception):
    """Raised when the script that is loading the chunk must terminate."""


def adapted(dump: bytes, may_continue: Callable[[], bool] = lambda: True) -> bytes:
    """Return compiled Lua code without tail calls, and with guarded vararg functions. O(n).

    A chunk can contain a million functions, so ``may_continue`` is polled periodically. Raises
    Interrupted if it returns False, TooManyParameters for an unsafe vararg function, and ValueError
    if ``dump`` is not a valid chunk.
    """
    if not dump.startswith(HEADER):
        raise ValueError("not a chunk of this Lua version")
    try:
        return _Rewriter(dump, may_continue).chunk()
    except (StructError, LookupError, OverflowError, ValueError):
        raise ValueError("not a chunk of this Lua version") from None


def _prologue(named: int) -> bytes:
    """Return the two instructions to insert at the start of a vararg function.

    The register after the ``named`` parameters is ``arg``, which is nil.
    """
    copy = _VARARG | (named + 1) << 6
    store = _SETLIST | named << 6 | 1 << 14
    return _WORD.pack(copy) + _WORD.pack(store)


def _with_ordinary_calls(code: bytes) -> bytes:
    """Return a function's instructions with every TAILCALL replaced by CALL."""
    opcodes = code[_OPCODE_AT::4].translate(_OPCODES)
    if _TAILCALL not in opcodes:
        return code
    changed = bytearray(code)
    changed[_OPCODE_AT::4] = code[_OPCODE_AT::4].translate(_ORDINARY)
    at = opcodes.find(_SETLIST)
    while at >= 0:
        word: int = _WORD.unpack_from(code, 4 * at)[0]
        if not word >> 14 & 0x1FF:
            at += 1  # a plain number follows
            changed[4 * at : 4 * at + 4] = code[4 * at : 4 * at + 4]
        at = opcodes.find(_SETLIST, at + 1)
    return bytes(changed)


class _Rewriter:
    """A single pass over a dumped chunk that collects the pieces of the rewritten chunk."""

    def __init__(self, dump: bytes, may_continue: Callable[[], bool]) -> None:
        self.dump = dump
        self.may_continue = may_continue
        self.functions = 0
        self.at = len(HEADER)
        self.taken = 0  # the offset up to which the dump has been copied to `pieces`
        self.pieces: list[bytes] = []

    def chunk(self) -> bytes:
        self._function()
        self.pieces.append(self.dump[self.taken :])
        return b"".join(self.pieces)

    def _int(self) -> int:
        value: int = _INT.unpack_from(self.dump, self.at)[0]
        self.at += 4
        return value

    def _skip_string(self) -> None:
        self.at += _SIZE.size + _SIZE.unpack_from(self.dump, self.at)[0]

    def _replace(self, start: int, end: int, new: bytes) -> None:
        self.pieces += self.dump[self.taken : start], new
        self.taken = end

    def _function(self) -> None:
        """Rewrite the function at the current offset, including its nested functions."""
        self.functions += 1
        if not self.functions % _FUNCTIONS_PER_SLICE and not self.may_continue():
            raise Interrupted
        self._skip_string()  # the source
        line = self._int()
        self.at += 4  # its last line
        upvalues, named, dots, registers = self.dump[self.at : self.at + 4]
        grows = dots & (_IS_VARARG | _MAKES_ARG) == _IS_VARARG and named > _NAMED_SAFE
        if grows:
            if named > NAMED_MAX:
                raise TooManyParameters(line)
            registers = max(registers, named + 2)
            self._replace(self.at, self.at + 4, bytes((upvalues, named, dots, registers)))
        self.at += 4
        self._code(_prologue(named) if grows else b"")
        for _ in range(self._int()):
            kind = self.dump[self.at]
            self.at += 1
            if kind == _STRING:
                self._skip_string()
            else:
                self.at += _FIXED_BYTES[kind]
        for _ in range(self._int()):
            self._function()
        self._names(_PROLOGUE_WORDS if grows else 0)

    def _code(self, prologue: bytes) -> None:
        start = self.at
        size = self._int()
        code = self.dump[self.at : self.at + 4 * size]
        self.at += 4 * size
        ordinary = _with_ordinary_calls(code)
        if prologue or ordinary is not code:
            count = size + len(prologue) // 4
            self._replace(start, self.at, _INT.pack(count) + prologue + ordinary)

    def _names(self, words_before: int) -> None:
        """Adjust the line numbers and the scopes of locals for inserted instructions."""
        start = self.at
        count = self._int()
        if words_before:
            first = self.dump[self.at : self.at + 4]
            self._replace(start, self.at, _INT.pack(count + words_before) + first * words_before)
        self.at += 4 * count
        for _ in range(self._int()):
            self._skip_string()
            if words_before:
                start_pc = self._int() + words_before
                end_pc = self._int() + words_before
                self._replace(self.at - 8, self.at, _INT.pack(start_pc) + _INT.pack(end_pc))
            else:
                self.at += 8
        for _ in range(self._int()):
            self._skip_string()
