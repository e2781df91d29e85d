"""Rewrites compiled Lua chunks before they run, to remove tail calls and guard vararg functions.

Tail calls. An error message names the line that called the failing function: "script: f1d2..., on
@user_script:3". In ``return redis.call(...)`` the call is a tail call, so Lua discards the caller's
frame before a function written in Lua can fail. (In Redis, redis.call is a C function, which leaves
its caller on the stack.) A tail call is the instruction TAILCALL A B, always followed by RETURN A.
An ordinary CALL A B with a variable number of results, followed by the same RETURN A, is equivalent
but keeps the frame. The two differ only in the opcode. The price is that tail recursion uses the
stack, which holds about 16,000 frames.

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

A chunk is a header and the record of its main function. In a record, each list begins with its
length as an int, and each string with its length as a size_t:

    source       a string
    lines        two ints: the first and the last line of the definition
    signature    four bytes: upvalues, named parameters, vararg flags, registers
    code         a list of words; from the lowest bit: opcode (6 bits), A (8), C (9), B (9)
    constants    a list, each with a byte for its type
    functions    a list of the records of nested functions
    debug info   three lists: the line of each word; each local's name, with two ints for its
                 scope; the name of each upvalue

Sources: "A No-Frills Introduction to Lua 5.1 VM Instructions"; lundump.c and ldo.c of Lua 5.1.5. A
chunk uses the byte order and integer sizes of the host that compiled it.
"""

import sys
from collections.abc import Callable
from struct import Struct, calcsize
from struct import error as StructError
from typing import Final

_LITTLE: Final = sys.byteorder == "little"
_INT_BYTES: Final = 4
_WORD_BYTES: Final = 4
_NUMBER_BYTES: Final = 8
_SIGNATURE_BYTES: Final = 4
_SCOPE_BYTES: Final = 2 * _INT_BYTES

# Version 5.1, the official format, the byte order, four sizes, and 0 for floating-point numbers
HEADER: Final = b"\x1bLua" + bytes(
    (0x51, 0, _LITTLE, _INT_BYTES, calcsize("N"), _WORD_BYTES, _NUMBER_BYTES, 0)
)
NAMED_MAX: Final = 7

_INT: Final = Struct("=i")
_SIZE: Final = Struct("N")
_WORD: Final = Struct("=I")
_FIXED_BYTES: Final = {0: 0, 1: 1, 3: _NUMBER_BYTES}  # constants: nil, boolean, number
_STRING: Final = 4

_CALL: Final = 28
_TAILCALL: Final = 29
_SETLIST: Final = 34
_VARARG: Final = 37
_OPCODE_AT: Final = 0 if _LITTLE else 3  # the byte of a word whose low 6 bits are the opcode
_OPCODE_MASK: Final = 0x3F
_A_SHIFT: Final = 6
_C_SHIFT: Final = 14
_C_MASK: Final = 0x1FF << _C_SHIFT

# Tables for ``bytes.translate``, which apply to the bytes that hold the opcodes
_TO_OPCODE: Final = bytes(byte & _OPCODE_MASK for byte in range(256))
_TAILCALL_TO_CALL: Final = bytes(
    byte - _TAILCALL + _CALL if _TO_OPCODE[byte] == _TAILCALL else byte for byte in range(256)
)

# The vararg flags
_IS_VARARG: Final = 2
_MAKES_ARG: Final = 4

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
    except StructError, LookupError, OverflowError, ValueError:
        raise ValueError("not a chunk of this Lua version") from None


def _prologue(named: int) -> bytes:
    """Return the two instructions to insert at the start of a vararg function.

    The register after the ``named`` parameters is ``arg``, which is nil.
    """
    copy = _VARARG | ((named + 1) << _A_SHIFT)
    store = _SETLIST | (named << _A_SHIFT) | (1 << _C_SHIFT)
    return _WORD.pack(copy) + _WORD.pack(store)


def _with_ordinary_calls(code: bytes) -> bytes:
    """Return a function's instructions with every TAILCALL replaced by CALL."""
    opcode_bytes = code[_OPCODE_AT::_WORD_BYTES]
    opcodes = opcode_bytes.translate(_TO_OPCODE)
    if _TAILCALL not in opcodes:
        return code
    changed = bytearray(code)
    changed[_OPCODE_AT::_WORD_BYTES] = opcode_bytes.translate(_TAILCALL_TO_CALL)
    at = opcodes.find(_SETLIST)
    while at >= 0:
        word: int = _WORD.unpack_from(code, _WORD_BYTES * at)[0]
        if (word & _C_MASK) == 0:  # A plain number follows, which must be restored.
            at += 1
            number = slice(_WORD_BYTES * at, _WORD_BYTES * (at + 1))
            changed[number] = code[number]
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
        self.at += _INT_BYTES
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
        self.at += _INT_BYTES  # its last line
        start = self.at
        self.at += _SIGNATURE_BYTES
        upvalues, named, flags, registers = self.dump[start : self.at]
        uses_varargs = (flags & (_IS_VARARG | _MAKES_ARG)) == _IS_VARARG
        needs_prologue = uses_varargs and named > _NAMED_SAFE
        if needs_prologue:
            if named > NAMED_MAX:
                raise TooManyParameters(line)
            registers = max(registers, named + 2)  # The prologue uses R and R+1.
            self._replace(start, self.at, bytes((upvalues, named, flags, registers)))
        self._code(_prologue(named) if needs_prologue else b"")
        for _constant in range(self._int()):
            kind = self.dump[self.at]
            self.at += 1
            if kind == _STRING:
                self._skip_string()
            else:
                self.at += _FIXED_BYTES[kind]
        for _nested in range(self._int()):
            self._function()
        self._debug_info(_PROLOGUE_WORDS if needs_prologue else 0)

    def _code(self, prologue: bytes) -> None:
        start = self.at
        size = self._int()
        code = self.dump[self.at : self.at + _WORD_BYTES * size]
        self.at += _WORD_BYTES * size
        ordinary = _with_ordinary_calls(code)
        if prologue or ordinary is not code:
            count = size + len(prologue) // _WORD_BYTES
            self._replace(start, self.at, _INT.pack(count) + prologue + ordinary)

    def _debug_info(self, words_before: int) -> None:
        """Adjust the line numbers and the scopes of locals for inserted instructions."""
        start = self.at
        count = self._int()
        if words_before:
            first = self.dump[self.at : self.at + _INT_BYTES]
            self._replace(start, self.at, _INT.pack(count + words_before) + first * words_before)
        self.at += _INT_BYTES * count
        for _local in range(self._int()):
            self._skip_string()
            if words_before:
                start_pc = self._int() + words_before
                end_pc = self._int() + words_before
                self._replace(
                    self.at - _SCOPE_BYTES, self.at, _INT.pack(start_pc) + _INT.pack(end_pc)
                )
            else:
                self.at += _SCOPE_BYTES
        for _upvalue in range(self._int()):
            self._skip_string()
