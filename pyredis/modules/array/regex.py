"""POSIX extended regular expressions on bytes, translated for RE2, which matches in linear time.

Redis uses the TRE library. The translation checks the syntax, with the error messages of TRE, and
spells out every literal byte, because the two libraries differ in what they treat as special.
"""

import re
from typing import Any, Final, NoReturn

from pyredis.base.starting import load
from pyredis.protocol.resp import Error

_REPEAT_MAX: Final = 255
_MEMORY_BYTES: Final = 1 << 20
_CLASSES: Final = (
    b"alnum alpha blank cntrl digit graph lower print punct space upper xdigit".split()
)
_ESCAPES: Final = {
    **{b"%c" % letter: b"\\%c" % letter for letter in b"tnrfadDwWB"},
    b"b": rb"(?:^|$|\b)",  # for TRE, both ends of the text are always boundaries
    b"s": b"[[:space:]]",
    b"S": b"[^[:space:]]",
    b"e": rb"\x1b",
    b"<": rb"\b",
    b">": rb"\b",
}
_TOKEN: Final = re.compile(
    rb"(?P<open>\(\?i?:|\((?!\?))|\(\?i\)|(?P<repeat>(?:[*+?]|\{[^}]*\})\??)"
    rb"|\[(?P<negated>\^?+)(?P<set>\]?+(?:\[:[a-z]*:\]|[^]])*+)\]"
    rb"|\\x(?P<hex>[0-9a-fA-F]{1,2})|\\(?P<escaped>.)|.",
    re.DOTALL,
)
_MEMBER: Final = re.compile(rb"\[:([a-z]*):\]|(\[[.=])|(.)(?:-(.))?", re.DOTALL)
_BOUNDS: Final = re.compile(rb"\{(?=[0-9,])([0-9]*)(,?)([0-9]*)\}\??")
_UNFINISHED: Final = {
    b"(": "Invalid regexp",
    b"[": "Missing ']'",
    b"{": "Missing '}'",
    b"\\": "Trailing backslash",
}


def compile_regex(pattern: bytes, *, nocase: bool) -> Any:
    """Return an RE2 pattern. Raises Error if it is invalid, or if RE2 is not installed."""
    if not pattern:
        raise Error("ERR regular expression is empty")
    translated = _translate(pattern)
    try:
        re2 = load("re2")
    except ImportError:
        raise Error(
            "ERR regular expressions need the extra 'regex' in the server's environment: "
            "pip install google-re2"
        ) from None
    options = re2.Options()
    options.encoding = re2.Options.Encoding.LATIN1
    options.dot_nl = options.never_capture = True
    options.case_sensitive = not nocase
    options.log_errors = False
    options.max_mem = _MEMORY_BYTES
    try:
        return re2.compile(translated, options)
    except re2.error:
        raise Error("ERR regular expression is too complex") from None


def _invalid(reason: str) -> NoReturn:
    raise Error(f"ERR invalid regular expression: {reason}")


def _literal(byte: int) -> bytes:
    # In Latin-1 mode, RE2 would also ignore the case of letters beyond ASCII.
    return (rb"\x%02x" if byte < 128 else rb"(?-i:\x%02x)") % byte


def _translate(pattern: bytes) -> bytes:
    parts: list[bytes] = []
    depth = groups = reference = 0
    follows_repeat = False
    for token in _TOKEN.finditer(pattern):
        text = token[0]
        escaped = token["escaped"]
        if token["repeat"]:
            text = _repetition(text, parts, follows_repeat=follows_repeat)
        elif token["open"]:
            depth += 1
            groups += 1
        elif text == b")" and depth:
            depth -= 1
        elif escaped and escaped.isdigit():
            reference = max(reference, int(escaped) or 1)
        else:
            text = _atom(token)
        follows_repeat = bool(token["repeat"])
        parts.append(text)
    if depth:
        _invalid("Missing ')'")
    if reference > groups:
        _invalid("Invalid back reference")
    if reference:
        raise Error("ERR regular expression backreferences are not supported")
    return b"".join(parts)


def _repetition(text: bytes, preceding: list[bytes], *, follows_repeat: bool) -> bytes:
    """Translate a repetition operator, which comes after the translated tokens ``preceding``."""
    has_bounds = text.startswith(b"{")
    if follows_repeat and not has_bounds:
        _invalid("Invalid use of repetition operators")
    operator = _bounds(text) if has_bounds else text[:1]
    if not preceding or preceding[-1] in (b"(", b"(?:", b"(?i:", b"(?i)", b"|"):
        return b"(?:)" + operator  # With nothing before it, it repeats the empty string.
    if follows_repeat:
        return b"(?s)" + operator  # RE2 accepts a second operator only after a flag group.
    return operator


def _atom(token: re.Match[bytes]) -> bytes:
    """Translate a token whose meaning does not depend on its context."""
    text = token[0]
    if token["set"] is not None:
        return b"[%b%b]" % (token["negated"], _members(token["set"]))
    if token["hex"]:
        return _literal(int(token["hex"], 16))
    if escaped := token["escaped"]:
        return _ESCAPES.get(escaped) or _literal(escaped[0])
    if text in _UNFINISHED:
        _invalid(_UNFINISHED[text])
    if text in (b".", b"^", b"$", b"|", b"(?i)"):
        return text
    return _literal(text[0])


def _bounds(text: bytes) -> bytes:
    """Translate ``{n}``, ``{n,}``, ``{,m}`` or ``{n,m}``."""
    found = _BOUNDS.fullmatch(text)
    if found is None:
        _invalid("Invalid contents of {}")
    low_text, comma, high_text = found.groups()
    low, high = int(low_text or 0), int(high_text or 0)
    if high_text and low > high:
        _invalid("Invalid contents of {}")
    if max(low, high) > _REPEAT_MAX:
        _invalid(f"Maximum repetition in {{}} larger than {_REPEAT_MAX}")
    return b"{%d%b%b}" % (low, comma, b"%d" % high if high_text else b"")


def _members(text: bytes) -> bytes:
    """Translate the inside of a bracket expression, where a backslash is an ordinary byte."""
    parts = []
    for member in _MEMBER.finditer(text):
        name, collating, low, high = member.groups()
        if collating:
            _invalid("Unknown collating element")
        if name is not None and name not in _CLASSES:
            _invalid("Unknown character class name")
        if high and low > high:
            _invalid("Invalid character range")
        parts.append(member[0] if name else rb"\x%02x-\x%02x" % (low[0], (high or low)[0]))
    return b"".join(parts)
