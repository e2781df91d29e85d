"""Floating-point numbers, parsed, added and formatted exactly as Redis does.

Scores are IEEE doubles, like Python's float, so only the text conversions differ:

    parsing     C's strtod with restrictions: no whitespace, no trailing characters, no NaN, no
                overflow and no underflow to zero. Hexadecimal (0x1.8p1) and inf are accepted.
                Python's float() agrees on decimals, but also accepts whitespace and 1_000.
    formatting  as in Redis 7.2: integers up to 2**62 in full, everything else with the shortest
                digits that round-trip, laid out as by the fpconv library (see `format_double`).
                Redis 7.0 used %.17g, hence its 0.10000000000000001. For about one double in a
                thousand, fpconv's Grisu2 prints one digit more than necessary; repr() never does.
                Both texts parse to the same double.

INCRBYFLOAT and HINCRBYFLOAT compute in x86's 80-bit long double and print %.17Lf without trailing
zeros. Seventeen decimals expose a double's rounding error, so plain floats would give
10.59999999999999964 instead of 10.6. Decimal would round differently too. Long doubles are
therefore emulated with integers, as `mantissa * 2**exponent` with a 64-bit mantissa. Sums and
quotients are computed exactly and then rounded once, half to even.

Range bounds (ZRANGEBYSCORE's min and max) use strtod without the restrictions: leading whitespace,
overflow (to inf) and even the empty string (0) are accepted.
"""

import contextlib
import re
from collections.abc import Sequence
from functools import cache
from math import copysign, floor, frexp, inf, isfinite, ldexp, log2, log10, nextafter, ulp
from typing import Final

from pyredis.base.starting import load

_INTEGER_MAX: Final = float(2**62)  # integers up to here are printed as such
_PLACES_MAX: Final = 6  # up to this many decimal places, fixed notation is always used
_ZEROS_MAX: Final = 6  # limits the zeros appended to print a large integer in full
_UNDERSCORE: Final = 95  # a byte is found ten times faster as a number than as a string
_INFINITIES: Final = {b"-inf": -inf, b"+inf": inf}

_PLAIN = re.compile(rb"[-0-9.,]*")  # what float() either reads as Redis does, or refuses
_PLAIN_BYTES_MAX: Final = 64  # too few to overflow, or to underflow
_BATCH: Final = 1024  # texts that stay in the processor's cache from one pass to the next
# Runs of digits are possessive, so matching is O(length).
_NUMBER = re.compile(
    rb"(?P<sign>[+-]?)(?:"
    rb"0[xX](?P<hex>[0-9a-fA-F]++(?:\.[0-9a-fA-F]*+)?|\.[0-9a-fA-F]++)"
    rb"(?:[pP](?P<power>[+-]?[0-9]++))?"
    rb"|(?P<decimal>[0-9]++(?:\.[0-9]*+)?|\.[0-9]++)(?:[eE](?P<scale>[+-]?[0-9]++))?"
    rb"|(?P<inf>[iI][nN][fF](?:[iI][nN][iI][tT][yY])?))"
)


# Doubles


def format_double(x: float) -> bytes:
    """Return the text of a score as Redis 7.2 replies it; also inf, -inf, nan and -0.

    Let the shortest digits be d1…dn, so that |x| = d1…dn * 10**k = d1.d2…dn * 10**e. Then:
      1. an integer up to 2**62 in magnitude is printed exactly;
      2. a larger one gets its k zeros when e <= n + 6;
      3. a fraction (k < 0) is printed with a point when it has at most 6 places or |e| < 4;
      4. all else is scientific, the exponent signed and without leading zeros.
    """
    magnitude = abs(x)
    if magnitude <= _INTEGER_MAX:
        whole = floor(x)  # half the cost of int(x)
        if whole == x:
            if whole:
                return b"%d" % whole
            return b"-0" if copysign(1.0, x) < 0.0 else b"0"
    elif not isfinite(x):
        return str(x).encode()  # inf, -inf, nan
    text = repr(x)
    if 1e-3 <= magnitude < 1e4 or ("." in text[-1 - _PLACES_MAX :] and "e" not in text):
        return text.encode()  # most of case 3
    return _lay_out(text).encode()


def format_grisu(x: float) -> bytes:
    """Return a double with exactly the digits that Redis prints, for DEBUG DIGEST.

    Grisu2 (Loitsch, "Printing Floating-Point Numbers Quickly and Accurately with Integers", 2010)
    scales the interval of numbers that round to ``x`` by a power of ten, in 64-bit arithmetic. It
    then picks the decimal in that interval that has the fewest digits.
    """
    if x == 0.0 or not isfinite(x):
        return format_double(x)
    magnitude = abs(x)
    exponent = frexp(magnitude)[1] - 64  # the exponent for a mantissa of 64 bits
    mantissa = int(ldexp(magnitude, -exponent))
    below = mantissa - int(ldexp(magnitude - nextafter(magnitude, 0), -exponent)) // 2
    above = mantissa + int(ldexp(ulp(magnitude), -exponent)) // 2
    power, factor, fraction_bits = _grisu_power(exponent)
    low, middle, high = ((bound * factor + 2**63) // 2**64 for bound in (below, mantissa, above))
    low, high = low + 1, high - 1  # each product may be wrong by one
    place = 9
    unit = 10**9 * 2**fraction_bits  # the last digit counts units of 10**place
    while (digits := high // unit) * unit < low:
        place -= 1
        low *= 10
        middle *= 10
        high *= 10
    while (digits - 1) * unit >= low and 2 * (digits * unit - middle) > unit:
        digits -= 1  # the next lower decimal is closer to x
    return _lay_out(f"{'-' if x < 0 else ''}{digits}e{place - power}").encode()


@cache
def _grisu_power(exponent: int) -> tuple[int, int, int]:
    """Return Grisu's power of ten for a binary exponent, from the table of every eighth power.

    Also return the power's 64-bit mantissa, and how many bits of a product follow the point.
    """
    power = (int(-(exponent + 87) * log10(2)) + 4) // 8 * 8 - 4
    while (fraction_bits := -exponent - floor(power * log2(10)) - 1) > 60:
        power += 8
    fraction = load("fractions").Fraction  # rarely needed, and slow to import
    factor = fraction(10) ** power * fraction(2) ** (exponent + fraction_bits + 64)
    return power, round(factor), fraction_bits


def _lay_out(text: str) -> str:
    """Reformat the ``repr`` of a finite double in the plain or exponent notation Redis uses."""
    sign = "-" if text[0] == "-" else ""
    significand, _, scale = text.removeprefix("-").partition("e")
    whole, _, places = significand.partition(".")
    padded = (whole + places).lstrip("0")
    digits = padded.rstrip("0")
    k = int(scale or "0") - len(places) + len(padded) - len(digits)
    e = k + len(digits) - 1
    if k >= 0 and e <= len(digits) + _ZEROS_MAX:
        return sign + digits + "0" * k
    if k < 0 and (k >= -_PLACES_MAX or abs(e) < 4):
        digits = digits.rjust(1 - k, "0")
        return f"{sign}{digits[:k]}.{digits[k:]}"
    point = "." if len(digits) > 1 else ""
    return f"{sign}{digits[0]}{point}{digits[1:]}e{e:+d}"


def parse_double(text: bytes) -> float:
    """Parse a double. Raises ValueError for any text that Redis rejects."""
    if len(text) < 20 and text.isdigit():
        return float(text)  # whole numbers are the most common, and none is refused
    try:
        x = float(text)
    except ValueError:
        return _parse_unusual(text)
    if x == 0.0 or not isfinite(x) or text[0] <= 32 or text[-1] <= 32 or _UNDERSCORE in text:
        return _parse_unusual(text)
    return x


def parse_doubles(texts: Sequence[bytes]) -> list[float]:
    """Parse several doubles as Redis does, with a fast path for plain decimal numbers."""
    found: list[float] = []
    for start in range(0, len(texts), _BATCH):
        found += _parse_some(texts[start : start + _BATCH])
    return found


def _parse_some(texts: Sequence[bytes]) -> list[float]:
    if max(map(len, texts)) <= _PLAIN_BYTES_MAX and _PLAIN.fullmatch(b",".join(texts)):
        with contextlib.suppress(ValueError):
            return list(map(float, texts))
    return list(map(parse_double, texts))


def _parse_unusual(text: bytes) -> float:
    """Parse a literal zero, an infinity or a hexadecimal number; raise ValueError if invalid."""
    number = _NUMBER.fullmatch(text)
    if number is None:
        raise ValueError("not a number")
    if number["hex"] is None:
        x = float(text)
    else:
        try:
            x = float.fromhex(text.decode())
        except OverflowError:
            raise ValueError("number too large") from None
    if not isfinite(x) and number["inf"] is None:
        raise ValueError("number too large")
    if x == 0.0 and (number["hex"] or number["decimal"]).strip(b"0."):
        raise ValueError("number too small")
    return x


def parse_range_double(text: bytes) -> float:
    """Parse a score range bound as plain strtod does. Raises ValueError if invalid or NaN.

    Anything after a NUL is ignored, the empty string is 0, and leading whitespace is skipped.
    Overflow gives infinity, and underflow gives zero.
    """
    if text in _INFINITIES:
        return _INFINITIES[text]
    digits = text.removeprefix(b"-")
    if digits.isdigit() or digits.replace(b".", b"", 1).isdigit():
        return float(text)  # the usual bounds need no regular expression
    text = text.partition(b"\0")[0]
    if not text:
        return 0.0
    number = _NUMBER.fullmatch(text.lstrip(b" \t\n\v\f\r"))
    if number is None:
        raise ValueError("not a number")
    if number["hex"] is None:
        return float(number[0])
    try:
        return float.fromhex(number[0].decode())
    except OverflowError:
        return float("-inf" if number["sign"] == b"-" else "inf")


def leading_double(text: bytes) -> float:
    """Return the number at the start of a text, as strtod does; 0 for NaN and for no number."""
    number = _NUMBER.match(text.lstrip())
    return 0.0 if number is None else parse_range_double(number[0])


# Long doubles

_MANTISSA_BITS: Final = 64
_EXPONENT_MIN: Final = -16445  # the exponent of the smallest denormal, 2**-16445
_EXPONENT_MAX: Final = 16384 - _MANTISSA_BITS  # the limit for a mantissa of full length
_INFINITE: Final = 1 << 20  # the exponent that marks an infinity
_DIGITS_MAX: Final = 5 * 1024 - 1  # longer texts are refused
_CLAMP: Final = 50_000  # with a larger exponent, any accepted text overflows or underflows
_DECADES_MAX: Final = 5000  # long doubles lie between 10**-4951 and 10**4933
_DECIMAL_UNITS: Final[int] = 10**17  # The number 1 has this many units of the 17th decimal place.
_SHORT_DIGITS: Final = 18
_POWERS_OF_TEN: Final[tuple[int, ...]] = tuple(10**k for k in range(_SHORT_DIGITS + 1))
_MINUS: Final = ord("-")
_CHUNK: Final = 4000  # decimal digits that int() and str() convert with their limit at 4300
_CHUNK_UNIT: Final[int] = 10**_CHUNK


class LongDouble:
    """An x87 extended number: mantissa * 2**exponent, with |mantissa| < 2**64."""

    __slots__ = ("exponent", "mantissa")  # A dataclass would slow the start of every tool.

    def __init__(self, mantissa: int, exponent: int) -> None:
        self.mantissa = mantissa
        self.exponent = exponent

    @property
    def finite(self) -> bool:
        """Whether the value is finite."""
        return self.exponent != _INFINITE

    def negated(self) -> LongDouble:
        """Return the number with the opposite sign."""
        return LongDouble(-self.mantissa, self.exponent)

    def exceeds(self, other: LongDouble) -> bool:
        """Return whether this number is greater than ``other``. Either may be infinite."""
        if self.finite != other.finite:  # The sign of the infinite operand decides.
            return other.mantissa < 0 if self.finite else self.mantissa > 0
        low = min(self.exponent, other.exponent)
        return self.mantissa << (self.exponent - low) > other.mantissa << (other.exponent - low)


def parse_long_double(text: bytes) -> LongDouble:
    """Parse a long double. Raises ValueError for any text that Redis rejects.

    Infinities are accepted here; ``add_long_doubles`` rejects an infinite result.
    """
    whole, _, places = text.removeprefix(b"-").partition(b".")
    digits = whole + places
    if len(digits) <= _PLAIN_BYTES_MAX and digits.isdigit():
        mantissa = -int(digits) if text[0] == _MINUS else int(digits)
        if len(digits) <= _SHORT_DIGITS:
            return _short_decimal(mantissa, len(places))
        return _scaled(mantissa, -len(places))
    number = _NUMBER.fullmatch(text) if len(text) <= _DIGITS_MAX else None
    if number is None:
        raise ValueError("not a number")
    sign = -1 if number["sign"] == b"-" else 1
    if number["inf"]:
        return LongDouble(sign, _INFINITE)
    if number["hex"]:
        whole, _, places = number["hex"].partition(b".")
        mantissa = int(whole + places, 16)
        exponent = _clamped(number["power"]) - 4 * len(places)
        x = _rounded(sign * mantissa, exponent)
    else:
        whole, _, places = number["decimal"].partition(b".")
        mantissa = _int_of(whole + places)
        k = _clamped(number["scale"]) - len(places)
        # Beyond these bounds the result overflows or underflows anyway, and 10**k is slow.
        k = max(min(k, _DECADES_MAX), -_DECADES_MAX - mantissa.bit_length() // 3)
        x = _scaled(sign * mantissa, k)
    if not x.finite:
        raise ValueError("number too large")
    if mantissa and not x.mantissa:
        raise ValueError("number too small")
    return x


def add_long_doubles(a: LongDouble, b: LongDouble) -> LongDouble:
    """Return the rounded sum. Raises OverflowError when it is NaN or infinite."""
    if a.exponent < b.exponent:
        a, b = b, a
    if a.exponent != _INFINITE:  # then b is finite, too
        total = _rounded((a.mantissa << (a.exponent - b.exponent)) + b.mantissa, b.exponent)
        if total.exponent != _INFINITE:
            return total
    raise OverflowError("sum is NaN or infinite")


LONG_DOUBLE_MAX: Final = LongDouble((1 << _MANTISSA_BITS) - 1, _EXPONENT_MAX)


def format_long_double(x: LongDouble) -> bytes:
    """Return a finite number with up to 17 decimals and no trailing zeros; zero has no sign.

    The value is rounded half to even, as printf does. Raises ValueError for infinities.
    """
    if x.exponent == _INFINITE:
        raise ValueError("an infinite value cannot be formatted")
    magnitude = abs(x.mantissa)
    if x.exponent >= 0:
        text = _digits_of(magnitude << x.exponent).encode()
    else:
        units = _shifted(magnitude * _DECIMAL_UNITS, -x.exponent)
        text = (b"%d.%017d" % divmod(units, _DECIMAL_UNITS)).rstrip(b"0").removesuffix(b".")
    return b"-" + text if x.mantissa < 0 and text != b"0" else text


def _clamped(exponent: bytes | None) -> int:
    """Parse an exponent, clamped to a magnitude beyond which the result no longer changes."""
    if exponent is None:
        return 0
    sign = -1 if exponent[:1] == b"-" else 1
    digits = exponent.lstrip(b"+-0")
    return sign * (min(int(digits or b"0"), _CLAMP) if len(digits) < 9 else _CLAMP)


def _short_decimal(digits: int, places: int) -> LongDouble:
    """Return digits / 10**places, rounded, for a text of up to 18 digits.

    With so few digits, the quotient is never halfway between two long doubles, and never so close
    to a power of two that it is rounded up to one.
    """
    if not (places and digits):
        return LongDouble(digits, 0)
    divisor = _POWERS_OF_TEN[places]
    shift = _MANTISSA_BITS + divisor.bit_length() - digits.bit_length()
    halves = (abs(digits) << shift + 1) // divisor  # has one or two bits more than a mantissa
    if halves.bit_length() > _MANTISSA_BITS + 1:
        halves >>= 1
        shift -= 1
    mantissa = halves + 1 >> 1
    return LongDouble(-mantissa if digits < 0 else mantissa, -shift)


def _scaled(mantissa: int, k: int) -> LongDouble:
    """Return mantissa * 10**k, rounded."""
    if k >= 0:
        return _rounded(mantissa * _power_of_ten(k) if k else mantissa, 0)
    divisor = _power_of_ten(-k)
    shift = _MANTISSA_BITS + 2 + divisor.bit_length()  # gives more bits than are kept
    quotient, rest = divmod(abs(mantissa) << shift, divisor)
    quotient = quotient << 1 | (rest > 0)  # a sticky bit, for correct rounding
    return _rounded(quotient if mantissa >= 0 else -quotient, -shift - 1)


def _power_of_ten(k: int) -> int:
    """Return 10**k. For a k in the thousands, ``**`` would take ten times as long."""
    power: int = 10 ** (k % 64)
    return power if k < 64 else power * _large_power_of_ten(k - k % 64)


@cache  # at most 200 numbers, of up to 5 KB
def _large_power_of_ten(k: int) -> int:
    return int(10**k)


def _rounded(mantissa: int, exponent: int) -> LongDouble:
    """Return the long double nearest to mantissa * 2**exponent, ties to the even mantissa."""
    magnitude = abs(mantissa)
    excess = magnitude.bit_length() - _MANTISSA_BITS
    if exponent + excess < _EXPONENT_MIN:  # a denormal number has fewer bits
        excess = _EXPONENT_MIN - exponent
    if excess > 0:
        magnitude = _shifted(magnitude, excess)
        exponent += excess
    if not magnitude:
        return LongDouble(0, 0)
    if exponent + magnitude.bit_length() > _EXPONENT_MAX + _MANTISSA_BITS:
        return LongDouble(1 if mantissa > 0 else -1, _INFINITE)
    return LongDouble(magnitude if mantissa > 0 else -magnitude, exponent)


def _shifted(magnitude: int, bits: int) -> int:
    """Return magnitude / 2**bits for bits > 0, rounded half to even."""
    halves = magnitude >> (bits - 1)
    kept = halves >> 1
    if halves & 1 and (kept & 1 or halves << (bits - 1) != magnitude):
        return kept + 1
    return kept


def _int_of(digits: bytes) -> int:
    """Return int(digits), even beyond Python's limit on the number of digits."""
    if len(digits) <= _CHUNK:
        return int(digits)
    return int(digits[:-_CHUNK]) * _CHUNK_UNIT + int(digits[-_CHUNK:])


def _digits_of(n: int) -> str:
    """Return str(n), even beyond Python's limit on the number of digits."""
    if n < _CHUNK_UNIT:
        return str(n)
    head, tail = divmod(n, _CHUNK_UNIT)
    return f"{head}{tail:0{_CHUNK}d}"
