"""The value types (kinds) of configuration directives.

A kind provides three pure conversions: from words to a value (`parse`), from a value to its CONFIG
GET form (`show`), and from a value to configuration file lines (`lines`). The words are the
arguments of a line in the file, or the value given to CONFIG SET, which is split at spaces if the
kind takes several words.

All text is `str`. Bytes that are not valid UTF-8 are represented as surrogate escapes, so a binary
password survives a round trip.

Numbers are parsed like the C functions that Redis uses, because scripts depend on their leniency.
Plain integers are strict (no `+`, leading zero or whitespace). The numbers in `save` and similar
directives saturate on overflow, allow a sign, and treat the empty string as zero.
"""

import re
from collections.abc import Callable, Sequence
from typing import NamedTuple

from pyredis.protocol.doubles import parse_double
from pyredis.protocol.integers import parse_saturating
from pyredis.protocol.quoting import parse_memory, quote

INT_MIN = -(1 << 31)
INT_MAX = (1 << 31) - 1
LONG_MIN = -(1 << 63)
LONG_MAX = (1 << 63) - 1
UINT_MAX = (1 << 32) - 1
ULONG_MAX = (1 << 64) - 1


class Line(NamedTuple):
    """A line for CONFIG REWRITE. Unless it is `needed`, it only replaces an existing line."""

    text: str
    needed: bool = True


class ConfigError(Exception):
    """An invalid directive or value. The message uses Redis' wording."""


def decode(raw: bytes) -> str:
    """Decode bytes as UTF-8 with surrogate escapes. Never fails; `encode` is the inverse."""
    return raw.decode("utf-8", "surrogateescape")


def encode(text: str) -> bytes:
    """Encode text as UTF-8, turning surrogate escapes back into bytes (inverse of `decode`)."""
    return text.encode("utf-8", "surrogateescape")


def quoted(text: str) -> str:
    """Return `text` escaped and in double quotes, as written in a configuration file."""
    return quote(encode(text)).decode("ascii")


def as_words(*words: str) -> str:
    """Join words for a configuration file, quoting any word that would be misread."""
    return " ".join(word if re.fullmatch(r"[!#-&(-~]+", word) else quoted(word) for word in words)


def _lenient(word: str) -> int | None:
    """Parse a 64-bit integer, saturating on overflow. Return 0 for "" and None if invalid."""
    return parse_saturating(encode(word)) if word else 0


class Kind[T]:
    """The base class of directive value types, which parse and format values of type `T`."""

    several_words = False

    def parse(self, words: Sequence[str], current: T) -> T:
        """Return the value for `words`, given the `current` one. Raises ConfigError if invalid."""
        raise NotImplementedError

    def load(self, words: Sequence[str], current: T, first: bool) -> T:
        """Parse a configuration file line. `first` is true on the directive's first occurrence."""
        return self.parse(words, current)

    def show(self, value: T) -> str:
        """Format the value as CONFIG GET prints it."""
        return str(value)

    def written(self, value: T) -> str:
        """Format the value as it is written in a configuration file."""
        return self.show(value)

    def lines(self, name: str, value: T, default: T) -> list[Line]:
        """Return the file lines for this value; none if it is expressed by omitting the line."""
        return [Line(f"{name} {self.written(value)}", needed=value != default)]

    def overriding(self, name: str, value: T, default: T) -> list[str]:
        """Return file lines that set this value regardless of any earlier lines."""
        lines = [line.text for line in self.lines(name, value, default)]
        return lines or [f"{name} {self.written(value) or quoted('')}"]


class YesNo(Kind[bool]):
    """A switch, written as `yes` or `no`."""

    def parse(self, words: Sequence[str], current: bool) -> bool:
        word = words[0].lower()
        if word not in ("yes", "no"):
            raise ConfigError("argument must be 'yes' or 'no'")
        return word == "yes"

    def show(self, value: bool) -> str:
        return "yes" if value else "no"


class Integer(Kind[int]):
    """A decimal integer from `low` to `high`. An accepted value is then limited to `clamp`."""

    expected = "argument couldn't be parsed into an integer"
    _strict = re.compile(r"0|-?[1-9][0-9]{0,18}", re.ASCII)

    def __init__(self, low: int, high: int, clamp: tuple[int, int] | None = None) -> None:
        self.low = low
        self.high = high
        self.clamp = clamp

    def number(self, word: str) -> int:
        """Parse a number, without checking its range. Raises ConfigError if it is malformed."""
        if self._strict.fullmatch(word) and LONG_MIN <= int(word) <= LONG_MAX:
            return int(word)
        raise ConfigError(self.expected)

    def parse(self, words: Sequence[str], current: int) -> int:
        number = self.number(words[0])
        if not self.low <= number <= self.high:
            raise ConfigError(
                f"argument must be between {self.bound(self.low)} "
                f"and {self.bound(self.high)} inclusive"
            )
        if self.clamp is None:
            return number
        lowest, highest = self.clamp
        return max(lowest, min(highest, number))

    def bound(self, number: int) -> str:
        return str(number)


class PowerOfTwo(Integer):
    """A power of two from `low` to `high`. `name` is that of the directive, for the error."""

    def __init__(self, name: str, low: int, high: int) -> None:
        super().__init__(low, high)
        self._name = name

    def parse(self, words: Sequence[str], current: int) -> int:
        number = super().parse(words, current)
        if number.bit_count() != 1:
            raise ConfigError(f"{self._name} must be a power of two")
        return number


class Octal(Integer):
    """An octal integer, used for file permissions."""

    expected = "argument couldn't be parsed as an octal number"
    _octal = re.compile(r"(?:[ \t-\r]*([+-]?[0-7]+))?", re.ASCII)

    def number(self, word: str) -> int:
        found = self._octal.fullmatch(word)
        if found is None:
            raise ConfigError(self.expected)
        return int(found[1] or "0", 8)

    def bound(self, number: int) -> str:
        return f"{number:o}"

    def show(self, value: int) -> str:
        return f"{value:o}"


class Memory(Integer):
    """A size in bytes, with an optional unit such as `kb` or `gb`."""

    expected = "argument must be a memory value"

    def number(self, word: str) -> int:
        # Where -1 means "no limit", a negative number is read, and then checked for its range.
        if self.low == -1 and word.startswith("-") and self._strict.fullmatch(word):
            return int(word)
        try:
            return parse_memory(word)
        except ValueError as error:
            raise ConfigError(self.expected) from error

    def written(self, value: int) -> str:
        for unit, size in (("gb", 1 << 30), ("mb", 1 << 20), ("kb", 1 << 10)):
            if value and value % size == 0:
                return f"{value // size}{unit}"
        return str(value)


class MemoryOrPercent(Memory):
    """A size in bytes, or a percentage of maxmemory stored as a negative number (5% is -5)."""

    expected = "argument must be a memory or percent value"

    def parse(self, words: Sequence[str], current: int) -> int:
        digits, percent = words[0][:-1], words[0][-1:]
        if percent == "%" and self._strict.fullmatch(digits) and 0 <= int(digits) <= LONG_MAX:
            if int(digits) > -self.low:
                raise ConfigError(f"percentage argument must be less or equal to {-self.low}")
            return -int(digits)
        return super().parse(words, current)

    def show(self, value: int) -> str:
        return f"{-value}%" if value < 0 else str(value)

    def written(self, value: int) -> str:
        return self.show(value) if value < 0 else super().written(value)


class Text(Kind[str]):
    """A string value. With `unset_by_empty`, CONFIG REWRITE omits the directive if it is empty.

    Unless `binary` is set, the value is cut at the first NUL byte, because most strings are passed
    to the operating system. `check` returns an error message for an invalid value, or None.
    """

    def __init__(
        self,
        *,
        unset_by_empty: bool = False,
        binary: bool = False,
        check: Callable[[str], str | None] | None = None,
    ) -> None:
        self.unset_by_empty = unset_by_empty
        self.binary = binary
        self.check = check

    def parse(self, words: Sequence[str], current: str) -> str:
        value = words[0] if self.binary else words[0].partition("\0")[0]
        reason = None if self.check is None else self.check(value)
        if reason is not None:
            raise ConfigError(reason)
        return value

    def written(self, value: str) -> str:
        return quoted(value)

    def lines(self, name: str, value: str, default: str) -> list[Line]:
        return [] if self.unset_by_empty and not value else super().lines(name, value, default)


class LeftOut(Text):
    """The value of a directive of a feature that pyredis lacks, which must not turn it on."""

    several_words = True

    def __init__(self, refusal: str, allowed: Sequence[str] | None) -> None:
        """`allowed` has the values that leave the feature off, or is None if all do."""
        super().__init__(unset_by_empty=True)
        self.refusal = refusal
        self.allowed = allowed

    def parse(self, words: Sequence[str], current: str) -> str:
        value = " ".join(words)
        if self.allowed is not None and value.lower() not in self.allowed:
            raise ConfigError(self.refusal)
        return value


class Directory(Text):
    """The value of `dir`. CONFIG REWRITE always writes it, even if it is the default."""

    def parse(self, words: Sequence[str], current: str) -> str:
        if len(words) != 1:
            raise ConfigError("wrong number of arguments")
        return super().parse(words, current)

    def lines(self, name: str, value: str, default: str) -> list[Line]:
        return [Line(f"{name} {quoted(value)}")]


def _one_of(names: Sequence[str]) -> ConfigError:
    return ConfigError("argument(s) must be one of the following: " + ", ".join(names))


class Choice(Kind[str]):
    """One of a fixed set of names. `synonyms` maps alternative names to their canonical form."""

    def __init__(self, names: Sequence[str], synonyms: dict[str, str] | None = None) -> None:
        self.names = tuple(names)
        self.synonyms = synonyms or {}

    def parse(self, words: Sequence[str], current: str) -> str:
        for name in self.names:
            if name.lower() == words[0].lower():
                return self.synonyms.get(name, name)
        raise _one_of(self.names)


class ShutdownFlags(Kind[frozenset[str]]):
    """The SHUTDOWN options that apply on a signal. The empty set is shown as `default`."""

    several_words = True
    names = ("default", "save", "nosave", "now", "force", "safe", "failover")

    def parse(self, words: Sequence[str], current: frozenset[str]) -> frozenset[str]:
        flags = {word.lower() for word in words}
        if not flags or not flags <= set(self.names):
            raise _one_of(self.names)
        if flags >= {"save", "nosave"}:
            raise ConfigError("shutdown options SAVE and NOSAVE can't be used simultaneously")
        return frozenset(flags - {"default"})

    def show(self, value: frozenset[str]) -> str:
        return " ".join(name for name in self.names if name in value) or "default"


class SlotMetrics(Kind[frozenset[str]]):
    """What is measured for each hash slot: `cpu`, `net`, both (`yes`) or nothing (`no`)."""

    several_words = True
    names = ("no", "yes", "cpu", "net", "mem")

    def parse(self, words: Sequence[str], current: frozenset[str]) -> frozenset[str]:
        flags = {word.lower() for word in words}
        if not flags or not flags <= set(self.names):
            raise _one_of(self.names)
        if "mem" in flags:
            raise ConfigError("the memory of a slot is not measured")
        return frozenset(("cpu", "net") if "yes" in flags else flags - {"no"})

    def show(self, value: frozenset[str]) -> str:
        return "yes" if len(value) == 2 else "".join(value) or "no"


class KeyEvents(Kind[frozenset[str]]):
    """The flags of notify-keyspace-events, as a set of letters. `A` is stored expanded."""

    all_classes = "g$lshzxetdba"
    _letters = frozenset(all_classes + "nocKEmSTIV")

    def parse(self, words: Sequence[str], current: frozenset[str]) -> frozenset[str]:
        if len(words) != 1:
            raise ConfigError("wrong number of arguments")
        letters = frozenset(words[0].replace("A", self.all_classes))
        if not letters <= self._letters:
            raise ConfigError("Invalid event class character. Use 'Ag$lshzxeKEtmdnocaSTIV'.")
        return letters

    def show(self, value: frozenset[str]) -> str:
        """Format the flags in canonical order."""
        classes = "".join(letter for letter in self.all_classes if letter in value)
        others = "".join(letter for letter in "nocKEmSTIV" if letter in value)
        return ("A" if classes == self.all_classes else classes) + others

    def written(self, value: frozenset[str]) -> str:
        return quoted(self.show(value))


class SavePoint(NamedTuple):
    """A rule that triggers a snapshot once `seconds` have passed and `changes` have accumulated."""

    seconds: int
    changes: int


class SavePoints(Kind[tuple[SavePoint, ...]]):
    """The value of `save`: any number of pairs of seconds and changes."""

    several_words = True

    def parse(self, words: Sequence[str], current: tuple[SavePoint, ...]) -> tuple[SavePoint, ...]:
        if list(words) == [""]:
            return ()
        numbers = [_lenient(word) for word in words]
        points = [
            SavePoint(s, c)
            for s, c in zip(numbers[::2], numbers[1::2], strict=False)
            if s is not None and c is not None and s >= 1 and c >= 0
        ]
        if 2 * len(points) != len(words):
            raise ConfigError("Invalid save parameters")
        return tuple(points)

    def load(
        self, words: Sequence[str], current: tuple[SavePoint, ...], first: bool
    ) -> tuple[SavePoint, ...]:
        """Parse a `save` line: the first replaces the defaults, later ones add, `""` clears."""
        points = self.parse(words, current)
        return points if first or list(words) == [""] else current + points

    def show(self, value: tuple[SavePoint, ...]) -> str:
        return " ".join(f"{seconds} {changes}" for seconds, changes in value)

    def lines(
        self, name: str, value: tuple[SavePoint, ...], default: tuple[SavePoint, ...]
    ) -> list[Line]:
        if not value:
            return [Line(f'{name} ""')]
        return [Line(f"{name} {seconds} {changes}") for seconds, changes in value]

    def overriding(
        self, name: str, value: tuple[SavePoint, ...], default: tuple[SavePoint, ...]
    ) -> list[str]:
        cleared = f'{name} ""'
        return [cleared, *(line.text for line in self.lines(name, value, default) if value)]


class BufferLimit(NamedTuple):
    """The output buffer limit of one client class. A size of 0 disables that limit.

    A client is disconnected immediately above `hard_bytes`, or after staying above `soft_bytes` for
    `soft_seconds`.
    """

    hard_bytes: int
    soft_bytes: int
    soft_seconds: int


class BufferLimits(NamedTuple):
    """The output buffer limits of the three client classes (client-output-buffer-limit)."""

    normal: BufferLimit
    replica: BufferLimit
    pubsub: BufferLimit


class OutputBufferLimits(Kind[BufferLimits]):
    """The value of `client-output-buffer-limit`."""

    several_words = True

    def parse(self, words: Sequence[str], current: BufferLimits) -> BufferLimits:
        """Parse groups of (class, hard, soft, seconds). Classes not named keep their limits.

        Raises ConfigError for an invalid group.
        """
        if len(words) % 4:
            raise ConfigError("Wrong number of arguments in buffer limit configuration.")
        limits = current._asdict()
        for at in range(0, len(words), 4):
            name = words[at].lower()
            name = "replica" if name == "slave" else name
            if name not in limits:
                raise ConfigError("Invalid client class specified in buffer limit configuration.")
            limits[name] = self._limit(*words[at + 1 : at + 4])
        return BufferLimits(**limits)

    def _limit(self, hard: str, soft: str, seconds: str) -> BufferLimit:
        number = _lenient(seconds)
        try:
            if number is not None and number >= 0:
                return BufferLimit(parse_memory(hard), parse_memory(soft), number)
        except ValueError:
            pass
        raise ConfigError(
            "Error in hard, soft or soft_seconds setting in buffer limit configuration."
        )

    def show(self, value: BufferLimits) -> str:
        names = ("normal", "slave", "pubsub")
        return " ".join(
            f"{name} {limit.hard_bytes} {limit.soft_bytes} {limit.soft_seconds}"
            for name, limit in zip(names, value, strict=False)
        )

    def lines(self, name: str, value: BufferLimits, default: BufferLimits) -> list[Line]:
        written = Memory(0, ULONG_MAX).written
        lines = []
        for field, limit, usual in zip(value._fields, value, default, strict=True):
            sizes = f"{written(limit.hard_bytes)} {written(limit.soft_bytes)}"
            lines.append(
                Line(f"{name} {field} {sizes} {limit.soft_seconds}", needed=limit != usual)
            )
        return lines


class OomScores(Kind[tuple[int, ...]]):
    """The OOM score adjustments for a primary, a replica and a child process, in that order."""

    several_words = True

    def parse(self, words: Sequence[str], current: tuple[int, ...]) -> tuple[int, ...]:
        if len(words) != 3:
            raise ConfigError("wrong number of arguments")
        numbers = [_lenient(word) for word in words]
        if not all(number is not None and -2000 <= number <= 2000 for number in numbers):
            raise ConfigError(
                "Invalid oom-score-adj-values, elements must be between -2000 and 2000."
            )
        return tuple(number for number in numbers if number is not None)

    def show(self, value: tuple[int, ...]) -> str:
        return " ".join(map(str, value))


class Percentiles(Kind[tuple[float, ...]]):
    """Any number of percentiles, each from 0 to 100."""

    several_words = True

    def parse(self, words: Sequence[str], current: tuple[float, ...]) -> tuple[float, ...]:
        if list(words) == [""]:
            return ()
        return tuple(self._percentile(word) for word in words)

    def _percentile(self, word: str) -> float:
        try:
            value = parse_double(encode(word))
        except ValueError as error:
            raise ConfigError("Invalid latency-tracking-info-percentiles parameters") from error
        if not 0.0 <= value <= 100.0:
            raise ConfigError(
                "latency-tracking-info-percentiles parameters should sit between [0.0,100.0]"
            )
        return value

    def show(self, value: tuple[float, ...]) -> str:
        return " ".join(f"{percentile:f}".rstrip("0").rstrip(".") for percentile in value)

    def lines(self, name: str, value: tuple[float, ...], default: tuple[float, ...]) -> list[Line]:
        return [Line(f"{name} {self.show(value) or quoted('')}")]


class Addresses(Kind[tuple[str, ...]]):
    """The `bind` addresses. A leading `-` marks an address that is skipped if unavailable."""

    several_words = True
    most = 16

    def parse(self, words: Sequence[str], current: tuple[str, ...]) -> tuple[str, ...]:
        if len(words) > self.most:
            raise ConfigError("Too many bind addresses specified.")
        return () if list(words) == [""] else tuple(words)

    def show(self, value: tuple[str, ...]) -> str:
        return " ".join(value)

    def lines(self, name: str, value: tuple[str, ...], default: tuple[str, ...]) -> list[Line]:
        if value == default:
            return []
        return [Line(as_words(name, *value) if value else as_words(name, ""))]


class Members(Addresses):
    """The members of a Raft group (raft-nodes), each as ``host:port``, sorted."""

    def parse(self, words: Sequence[str], current: tuple[str, ...]) -> tuple[str, ...]:
        if list(words) == [""]:
            return ()
        members = set()
        for word in words:
            found = re.fullmatch(r"([\w.-]+|\[[\da-f:.]+\]):(\d{1,5})", word.lower(), re.ASCII)
            if found is None or not 0 < int(found[2]) <= 65535:
                raise ConfigError(f"'{word}' is not an address such as 127.0.0.1:7001")
            members.add(f"{found[1]}:{int(found[2])}")
        if len(members) < len(words):
            raise ConfigError("a member is listed twice")
        if len(members) not in (1, 3, 5, 7):
            raise ConfigError("a Raft group has 1, 3, 5 or 7 members, including this one")
        return tuple(sorted(members))


class PrimaryAddress(NamedTuple):
    """The host and port of the primary that this server replicates (replicaof)."""

    host: str
    port: int


class ReplicaOf(Kind[PrimaryAddress | None]):
    """The value of `replicaof`: a host and a port, or `no one`."""

    several_words = True

    def parse(self, words: Sequence[str], current: PrimaryAddress | None) -> PrimaryAddress | None:
        if len(words) != 2:
            raise ConfigError("wrong number of arguments")
        host, port = words
        if (host.lower(), port.lower()) == ("no", "one"):
            return None
        number = _lenient(port)
        if number is None or not 0 <= number <= 65535:
            raise ConfigError("Invalid master port")
        return PrimaryAddress(host, number)

    def show(self, value: PrimaryAddress | None) -> str:
        return "" if value is None else f"{value.host} {value.port}"

    def lines(
        self, name: str, value: PrimaryAddress | None, default: PrimaryAddress | None
    ) -> list[Line]:
        return [] if value is None else [Line(as_words(name, *map(str, value)))]

    def overriding(
        self, name: str, value: PrimaryAddress | None, default: PrimaryAddress | None
    ) -> list[str]:
        return [as_words(name, *map(str, value or ("no", "one")))]
