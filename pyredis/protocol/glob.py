"""Redis' glob-style pattern matching, for KEYS, SCAN, PSUBSCRIBE, ACL and CONFIG GET.

A pattern is a sequence of *elements*. `*` matches any run of bytes; every other element (`?`, a
bracket class, an escape, a literal byte) matches exactly one. The stars thus divide a pattern into
*segments* of fixed length. The first segment must match at the start of the text and the last at
its end. For each inner segment the leftmost match is always safe, because it leaves the most text
for the rest. No backtracking is needed, even for `a*a*a*a*b`.

A literal segment is found with ``bytes.find``. For any other segment, ``bytes.find`` on its longest
literal run gives the first possible position, and the search continues with the Shift-And algorithm
(Baeza-Yates and Gonnet, "A new approach to text searching", 1992). Bit i of its state means that
the first i + 1 elements match the bytes just read. Each byte shifts the state, and a mask clears
the bits of the elements that reject that byte.

Cost: patterns come from clients and can have any length, so no case may cost more than in Redis. A
text cannot match a pattern that has more elements than the text has bytes, so a pattern is parsed
only as far as the longest text requires. Matching is O(text) for most patterns and O(text * segment
/ 30) at worst, where Redis needs O(text * pattern). When a short pattern is matched against many
texts (KEYS), a regular expression with atomic inner segments is five times faster, but compiling it
costs as much as a hundred matches. Masks and regular expressions are much larger than their
pattern, so only a few are cached.

These quirks of Redis are preserved, because they determine which keys and channels match:

- the empty string is matched only by the empty pattern, not by `*`;
- an unclosed bracket extends to the end of the pattern; `[]` matches nothing, `[^]` any byte;
- a range may be reversed, and may end in `]`: `[a-]` is the range `]`..`a`, left unclosed;
- a backslash at the end of the pattern is a literal backslash;
- a pattern with more than 1000 stars before its last element matches nothing, because of Redis'
  recursion limit;
- case-insensitive matching does not apply to escapes in brackets, and folds the ends of a range
  after ordering them, so `[Z-a]` is empty.
"""

import re
import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cache, lru_cache
from itertools import groupby
from typing import Final

ByteSet = int
"""The set of bytes that a pattern element accepts, as a 256-bit mask."""

_ANY: Final[ByteSet] = (1 << 256) - 1
_CAPITALS: Final[ByteSet] = (1 << 26) - 1 << ord("A")
_STAR, _QUESTION, _OPEN, _CLOSE, _ESCAPE, _CARET, _DASH = b"*?[]\\^-"
_STARS_MAX: Final = 1000
_SHORT: Final = 100  # patterns up to this many bytes are cached
_MANY: Final = 500  # with this many texts, compiling a regular expression pays off
_UNION_MAX: Final = 100  # patterns that are combined into one regular expression
_CHOICE: Final = re.compile(rb"[*?\[\\]")

_EXACT: Final[tuple[ByteSet, ...]] = tuple(1 << byte for byte in range(256))
_FOLDED: Final[tuple[ByteSet, ...]] = tuple(
    sum({1 << variant for variant in bytes([byte]).lower() + bytes([byte]).upper()})
    for byte in range(256)
)
_BIT_AS_DIGIT: Final = tuple(
    bytes(48 + (byte >> bit & 1) for byte in range(256)) for bit in range(8)
)


# Reading a pattern


def _lower(byte: int) -> int:
    return byte + 32 if 65 <= byte <= 90 else byte


def _range(low: int, high: int, nocase: bool) -> ByteSet:
    if not nocase:
        return (1 << high + 1) - (1 << low)
    folded = max(0, (1 << _lower(high) + 1) - (1 << _lower(low))) & ~_CAPITALS
    return folded | folded >> 32 & _CAPITALS


def _bracket(pattern: bytes, at: int, nocase: bool) -> tuple[ByteSet, int]:
    """Parse the bracket class whose content starts at `at`; return its byte set and its end."""
    end = len(pattern)
    plain = _FOLDED if nocase else _EXACT
    negated = at < end and pattern[at] == _CARET
    if negated:
        at += 1
    accepted = 0
    while at < end:
        byte = pattern[at]
        if byte == _ESCAPE and at + 1 < end:
            accepted |= _EXACT[pattern[at + 1]]
            at += 2
        elif byte == _CLOSE:
            at += 1
            break
        elif at + 2 < end and pattern[at + 1] == _DASH:
            low, high = sorted((byte, pattern[at + 2]))
            accepted |= _range(low, high, nocase)
            at += 3
        else:
            accepted |= plain[byte]
            at += 1
    return (_ANY ^ accepted if negated else accepted), at


def ends_with_star(pattern: bytes) -> bool:
    """Return whether the last element is a star, and not an escaped or bracketed ``*``."""
    elements = list(_elements(pattern, nocase=False))
    return bool(elements) and elements[-1] is None


def _elements(pattern: bytes, *, nocase: bool) -> Iterator[ByteSet | None]:
    """Yield the set of bytes that each position of a pattern matches; None for a run of ``*``."""
    plain = _FOLDED if nocase else _EXACT
    at = 0
    end = len(pattern)
    while at < end:
        byte = pattern[at]
        at += 1
        if byte == _STAR:
            if at == end or pattern[at] != _STAR:
                yield None
        elif byte == _QUESTION:
            yield _ANY
        elif byte == _OPEN:
            accepted, at = _bracket(pattern, at, nocase)
            yield accepted
        else:
            if byte == _ESCAPE and at < end:
                byte = pattern[at]
                at += 1
            yield plain[byte]


# Matching


def _is_exact(kind: ByteSet) -> bool:
    """Return whether an element accepts exactly one byte."""
    return kind.bit_count() == 1


def _text(kinds: list[ByteSet]) -> bytes:
    """Return the literal string that a sequence of single-byte elements matches."""
    return bytes(kind.bit_length() - 1 for kind in kinds)


class _Literal:
    """A pattern segment that consists only of literal bytes."""

    __slots__ = ("_text", "size")

    def __init__(self, kinds: list[ByteSet]) -> None:
        self.size = len(kinds)
        self._text = _text(kinds)

    def fits(self, text: bytes, at: int) -> bool:
        """Return whether the segment matches at index ``at``; enough text must remain."""
        return text.startswith(self._text, at)

    def find(self, text: bytes, at: int, end: int) -> int:
        """Return the end index of the leftmost match within ``text[at:end]``, or -1."""
        place = text.find(self._text, at, end)
        return place + self.size if place >= 0 else -1


class _Choice:
    """A pattern segment with at least one element that is not a single literal byte."""

    __slots__ = ("_anchor", "_anchor_at", "kinds", "size")

    def __init__(self, kinds: list[ByteSet]) -> None:
        self.size = len(kinds)
        self.kinds = kinds
        self._anchor = b""  # the longest literal run
        self._anchor_at = 0
        at = 0
        for exact, group in groupby(kinds, _is_exact):
            part = list(group)
            if exact and len(part) > len(self._anchor):
                self._anchor = _text(part)
                self._anchor_at = at
            at += len(part)

    def fits(self, text: bytes, at: int) -> bool:
        """Return whether the segment matches at index ``at``; enough text must remain."""
        there = text[at : at + self.size]
        return all(kind >> byte & 1 for kind, byte in zip(self.kinds, there, strict=True))

    def find(self, text: bytes, at: int, end: int) -> int:
        """Return the end index of the leftmost match within ``text[at:end]``, or -1."""
        anchor_at = text.find(self._anchor, at + self._anchor_at, end)
        if anchor_at < 0:
            return -1
        at = anchor_at - self._anchor_at
        masks = _remembered_masks(self) if self.size <= _SHORT else _Masks(self)
        last = self.size - 1
        state = 0
        for byte in text[at:end]:
            at += 1
            state = (state << 1 | 1) & masks[byte]
            if state >> last:
                return at
        return -1


class _Masks(dict[int, int]):
    """A segment's Shift-And masks, computed lazily: for each byte, the elements accepting it."""

    __slots__ = ("_rows",)

    def __init__(self, segment: _Choice) -> None:
        super().__init__()
        self._rows = b"".join([kind.to_bytes(32, "little") for kind in reversed(segment.kinds)])

    def __missing__(self, byte: int) -> int:
        column = self._rows[byte >> 3 :: 32]
        mask = self[byte] = int(column.translate(_BIT_AS_DIGIT[byte & 7]), 2)
        return mask


_remembered_masks = lru_cache(maxsize=64)(_Masks)


def _segment(kinds: list[ByteSet]) -> _Literal | _Choice:
    return _Literal(kinds) if all(map(_is_exact, kinds)) else _Choice(kinds)


class _Glob:
    """The general pattern matcher. Calling it with a text returns whether the text matches."""

    __slots__ = ("_head", "_inner", "_kinds", "_size", "_tail", "_unread")

    def __init__(self, pattern: bytes, nocase: bool) -> None:
        self._unread: Iterator[ByteSet | None] | None = _elements(pattern, nocase=nocase)
        self._kinds: list[list[ByteSet]] = [[]]  # of each segment, as far as the pattern was read
        self._size = 0  # elements parsed so far; no shorter text can match
        self._head: _Literal | _Choice
        self._inner: list[_Literal | _Choice]
        self._tail: _Literal | _Choice | None  # None if there is no star

    def __call__(self, text: bytes) -> bool:
        if self._size > len(text) or (self._unread is not None and not self._read(len(text))):
            return False
        at = self._head.size
        if not self._head.fits(text, 0):
            return False
        if self._tail is None:
            return at == len(text)
        end = len(text) - self._tail.size
        if not text or not self._tail.fits(text, end):
            return False
        for segment in self._inner:
            at = segment.find(text, at, end)
            if at < 0:
                return False
        return True

    def _read(self, length: int) -> bool:
        """Parse more of the pattern; return False once it needs more than ``length`` bytes."""
        assert self._unread is not None
        for kind in self._unread:
            if kind is None:
                self._kinds.append([])
                continue
            self._kinds[-1].append(kind)
            self._size += 1
            if self._size > length:
                return False
        self._head, *self._inner = map(_segment, self._kinds)
        self._tail = self._inner.pop() if self._inner else None
        if len(self._inner) + bool(self._tail and self._tail.size) > _STARS_MAX:
            self._size = sys.maxsize
        self._unread = None
        self._kinds.clear()
        return self._size <= length


# Many texts


def _expression(kind: ByteSet) -> bytes:
    """Return a regular expression that matches one byte of the set ``kind``."""
    if _is_exact(kind):
        return re.escape(_text([kind]))
    ranges = b""
    rest = kind
    while rest:
        low = (rest & -rest).bit_length() - 1
        ones = rest >> low
        high = low + (ones ^ ones + 1).bit_length() - 2  # as far as bits follow without a gap
        ranges += b"\\x%02x-\\x%02x" % (low, high)
        rest &= -1 << high + 1
    return b"[%b]" % ranges if kind else b"(?!)"


def _translated(pattern: bytes, *, nocase: bool) -> bytes:
    """Return a regular expression for ``fullmatch`` with DOTALL that is equal to a short pattern.

    Inner segments are atomic groups, so matching never backtracks into them.
    """
    segments = [b""]
    for kind in _elements(pattern, nocase=nocase):
        if kind is None:
            segments.append(b"")
        else:
            segments[-1] += _expression(kind)
    first, *inner = segments
    if not inner:
        return first
    if not any(segments):
        return b".+"  # stars alone do not match the empty string
    last = inner.pop()
    return first + b"".join(b"(?>.*?%b)" % segment for segment in inner) + b".*" + last


def _compiled(pattern: bytes, nocase: bool) -> Callable[[bytes], bool]:
    """Return a matcher based on a regular expression: slow to build, but faster per text."""
    fullmatch = re.compile(_translated(pattern, nocase=nocase), re.DOTALL).fullmatch
    return lambda text: fullmatch(text) is not None


# Choosing a matcher


def _simple(pattern: bytes) -> Callable[[bytes], bool] | None:
    """Return a matcher for a literal, `*`, `prefix*`, `*suffix` or `*part*`; otherwise None."""
    part = pattern.strip(b"*")
    if _CHOICE.search(part) is not None:
        return None
    if len(part) == len(pattern):
        return part.__eq__
    if pattern[0] != _STAR:
        return lambda text: text.startswith(part)
    if pattern[-1] != _STAR:
        return lambda text: text.endswith(part)
    return (lambda text: part in text) if part else bool


def compile_glob(
    pattern: bytes, *, nocase: bool = False, texts: int = 1
) -> Callable[[bytes], bool]:
    """Return a function that tests whether a byte string matches the pattern.

    Every pattern is valid. ``texts`` is the expected number of calls; a large number selects a
    matcher that is slower to build but faster to run.
    """
    simple = None if nocase else _simple(pattern)
    if simple is not None:
        return simple
    if len(pattern) > _SHORT:
        return _Glob(pattern, nocase)
    make = _remembered_expression if texts >= _MANY else _remembered_glob
    return make(pattern, nocase)


def compile_union(patterns: Iterable[bytes]) -> Callable[[bytes], object]:
    """Return a function whose result is true if a byte string matches any of the patterns.

    This is for patterns that are tested very often. Short patterns are combined into one regular
    expression. Their number is limited, so that compiling it takes only milliseconds.
    """
    short: list[bytes] = []
    others: list[Callable[[bytes], object]] = []
    for pattern in patterns:
        if len(pattern) <= _SHORT and len(short) < _UNION_MAX:
            short.append(_translated(pattern, nocase=False))
        else:
            others.append(compile_glob(pattern))
    fullmatch = re.compile(b"|".join(short) if short else b"(?!)", re.DOTALL).fullmatch
    if not others:
        return fullmatch
    return lambda text: fullmatch(text) or any(matches(text) for matches in others)


def compile_search(names: Sequence[bytes]) -> Callable[[bytes], list[bytes]]:
    """Return a function that finds the names that a pattern matches, ignoring case. O(pattern).

    This is for many patterns: it returns each name only once. The names must be short, not empty,
    and without NUL. Bit i of the state means that the pattern so far matches up to byte i of the
    joined names, so each step advances all of them.
    """
    text = b"\0".join([*names, b""])

    @cache
    def places_of(kind: ByteSet) -> int:
        """Return a mask with bit i set if the set has byte i of the text."""
        digit_of_byte = f"{kind:0256b}"[::-1].encode()
        return int(text.translate(digit_of_byte)[::-1] or b"0", 2)

    nul = _EXACT[0]
    ends = places_of(nul)  # the ends of the names that have not been returned yet
    inner = places_of(_ANY & ~nul)
    starts = inner & ~(inner << 1)

    def search(pattern: bytes) -> list[bytes]:
        nonlocal ends
        state = starts
        for kind in _elements(pattern, nocase=True):
            if kind is None:  # the carry of this sum runs to the end of each name
                state |= (inner + (state & inner)) ^ inner
            else:
                state = (state & places_of(kind & ~nul)) << 1
                if not state:
                    break
        state &= ends
        ends ^= state
        found = re.finditer("1", f"{state:b}"[::-1]) if state else ()
        return [text[text.rfind(0, 0, match.start()) + 1 : match.start()] for match in found]

    return search


_remembered_glob = lru_cache(maxsize=128)(_Glob)
_remembered_expression = lru_cache(maxsize=128)(_compiled)
