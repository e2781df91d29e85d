"""Splitting lines into arguments, quoting bytes for display, and parsing memory sizes.

Two places accept arguments as a line of text: the configuration file and the inline form of
the protocol. Both share one small grammar:

    line     = { blank } [ argument { blank { blank } argument } ]
    argument = plain* [ double | single ]       a quoted part always ends the argument
    double   = '"' ... '"'    with \\n \\r \\t \\b \\a, \\xHH, and backslash + any other byte
    single   = "'" ... "'"    where \\' is the only escape

so `a"b c"` is the one argument `ab c`, while `"a"b` is an error: a closing quote must be
followed by a blank or by the end. The grammar has no ambiguity, hence one regular expression
with possessive quantifiers walks the line once, O(length). Lines without any quote, which is
nearly all of them, take `bytes.split` alone.

Differs from Redis: a NUL byte is an ordinary byte here. Redis' splitter works on C strings
and silently drops what follows a NUL.
"""

import re

_ARGUMENT = re.compile(
    rb"""[ \t-\r]*+                                      # blanks before
    ([^ \t\n\r"']*+)                                     # 1: plain bytes
    (?: "( [^"\\]*+ (?: \\. [^"\\]*+ )*+ )" (?=[ \t-\r]|\Z)    # 2: double quoted
      | '( [^'\\]*+ (?: \\'? [^'\\]*+ )*+ )' (?=[ \t-\r]|\Z)   # 3: single quoted
      | (?=[ \t\n\r]|\Z) )                                     # or none: ends at a blank
    """,
    re.VERBOSE | re.DOTALL,
)
_LINE = re.compile(
    rb"""( [ \t]*+ \# [^\r\n]*+                  # a comment, in which quotes mean nothing
    | (?: [^\r\n"']++
        | " (?: [^"\\\n]++ | \\.? )*+ "?
        | ' (?: [^'\\\n]++ | \\'? )*+ '? )*+
    ) (?: \r\n? | \n | \Z )
    """,
    re.VERBOSE,
)
_NEEDS_GRAMMAR = re.compile(rb"[\"'\v\f]")
_ESCAPE = re.compile(rb"\\(?:x([0-9a-fA-F]{2})|(.))", re.DOTALL)
_CONTROL = {b"n": b"\n", b"r": b"\r", b"t": b"\t", b"b": b"\b", b"a": b"\a"}


def _unescape(found: re.Match[bytes]) -> bytes:
    digits, char = found.groups()
    return bytes.fromhex(digits.decode()) if digits else _CONTROL.get(char, char)


def split_args(line: bytes) -> list[bytes]:
    """Split a line into unquoted arguments; a blank line gives an empty list.

    Raises ValueError if a quote is unclosed, or a closing quote is followed by a non-blank byte.
    """
    if _NEEDS_GRAMMAR.search(line) is None:
        return line.split()
    args: list[bytes] = []
    position = 0
    end = len(line)
    while position < end:
        found = _ARGUMENT.match(line, position)
        if found is None:
            raise ValueError("unbalanced quotes")
        plain, double, single = found.groups()
        if double is not None:
            plain += _ESCAPE.sub(_unescape, double)
        elif single is not None:
            plain += single.replace(b"\\'", b"'")
        elif not plain:
            break  # only blanks were left
        args.append(plain)
        position = found.end()
    return args


def split_lines(text: bytes) -> list[bytes]:
    """Split a text at LF, CRLF and CR. Between quotes, a CR is part of the value."""
    if text.count(b"\r") == text.count(b"\r\n"):
        return text.splitlines()
    return [found[1] for found in _LINE.finditer(text) if found[0]]


def _quoted_byte(byte: int) -> bytes:
    char = bytes([byte])
    if char in b'"\\':
        return b"\\" + char
    for name, control in _CONTROL.items():
        if char == control:
            return b"\\" + name
    return char if 0x20 <= byte < 0x7F else b"\\x%02x" % byte


_QUOTED = tuple(_quoted_byte(byte) for byte in range(256))
_NEEDS_QUOTING = re.compile(rb"[^ !#-\[\]-~]")


def quote(value: bytes) -> bytes:
    """Return the value double-quoted and escaped to printable ASCII; `split_args` reverses this."""
    if _NEEDS_QUOTING.search(value) is None:
        return b'"' + value + b'"'
    return b'"' + b"".join([_QUOTED[byte] for byte in value]) + b'"'


_MEMORY = re.compile(r"([0-9]*)(b|k|kb|m|mb|g|gb)?", re.IGNORECASE | re.ASCII)
_UNITS = {
    "b": 1,
    "k": 1000,
    "kb": 1 << 10,
    "m": 1000**2,
    "mb": 1 << 20,
    "g": 1000**3,
    "gb": 1 << 30,
}


def parse_memory(text: str) -> int:
    """Parse a memory size such as `100mb`, `1g` or `512` into bytes (`k` is 1000, `kb` is 1024).

    As in Redis, a missing number is zero, and the result saturates at the largest unsigned 64-bit
    integer. Raises ValueError for invalid text.
    """
    found = _MEMORY.fullmatch(text)
    if found is None or len(found[1]) > 127:
        raise ValueError("argument must be a memory value")
    return min(int(found[1] or 0) * _UNITS[(found[2] or "b").lower()], (1 << 64) - 1)
