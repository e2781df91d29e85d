"""Elements as numbers: the aggregates of AROP, and the numbers that Redis stores in binary.

Redis keeps a short integer or decimal fraction inside the 62 free bits of a pointer, if it can
print the same text again. That shows in two places: an RDB file has such an element in binary, and
AROP takes its value as a double, whereas it parses all other elements as long doubles.
"""

import math
import operator
import re
from collections.abc import Iterable, Iterator
from decimal import Context
from fractions import Fraction
from functools import reduce
from typing import Final

from pyredis.protocol.doubles import LongDouble, add_long_doubles, format_double, parse_long_double

BITWISE: Final = {b"AND": operator.and_, b"OR": operator.or_, b"XOR": operator.xor}

_INLINE: Final = re.compile(rb"(0|-?[1-9][0-9]{0,18})|-?[0-9]{1,30}\.[0-9]{1,30}")
_INLINE_LIMIT: Final = 1 << 61
_INT64_MIN: Final = LongDouble(-1, 63)
_INT64_MAX: Final = LongDouble((1 << 63) - 1, 0)
_DIGITS: Final = 17


def inline_number(text: bytes) -> int | float | None:
    """Return the number as which Redis stores an element; None if it stores the text."""
    found = _INLINE.fullmatch(text)
    if found is None:
        return None
    if found[1]:
        return int(text) if -_INLINE_LIMIT <= int(text) < _INLINE_LIMIT else None
    number = float(text)
    has_free_bits = math.frexp(number)[0] * 2**51 % 1 == 0  # the last 2 of its 53 bits are zero
    return number if has_free_bits and float_text(number) == text else None


def float_text(number: float) -> bytes:
    """Return the element that a stored double stands for."""
    text = format_double(number)
    return text + b".0" if text.lstrip(b"-").isdigit() else text


def _numbers(texts: Iterable[bytes]) -> Iterator[tuple[LongDouble, bytes]]:
    """Yield each element that is a number, after its value."""
    for text in texts:
        number = inline_number(text)
        if number is not None:
            numerator, denominator = number.as_integer_ratio()
            yield LongDouble(numerator, 1 - denominator.bit_length()), text
            continue
        try:
            yield parse_long_double(text), text
        except ValueError:
            continue


def _exact(x: LongDouble) -> int | Fraction | float:
    if not x.finite:
        return math.inf * x.mantissa
    return x.mantissa << x.exponent if x.exponent >= 0 else Fraction(x.mantissa, 1 << -x.exponent)


def _format(number: int | Fraction | float, *, has_minus: bool) -> bytes:
    """Format a number as C's ``%.17Lg`` does. ``has_minus`` is the sign if the number is zero."""
    if isinstance(number, float):
        return b"%f" % number  # inf or nan
    if not number:
        return b"-0" if has_minus else b"0"
    context = Context(prec=_DIGITS)
    rounded = context.divide(number.numerator, number.denominator).normalize(context)
    exponent = rounded.adjusted()
    if -4 <= exponent < _DIGITS:
        return f"{rounded:f}".encode()
    return f"{rounded.scaleb(-exponent, context):f}e{exponent:+03d}".encode()


def total(texts: Iterable[bytes]) -> bytes | None:
    """Return the sum of the numeric elements, rounded after each addition; None without any."""
    result = LongDouble(0, 0)
    infinity = 0.0  # the sum once it is infinite or NaN
    has_numbers = False
    all_negative = True
    for number, text in _numbers(texts):
        has_numbers = True
        all_negative &= text.startswith(b"-")
        if not number.finite:
            infinity += math.inf * number.mantissa
        elif not infinity:
            try:
                result = add_long_doubles(result, number)
            except OverflowError:
                infinity = math.inf * number.mantissa
    return _format(infinity or _exact(result), has_minus=all_negative) if has_numbers else None


def extreme(texts: Iterable[bytes], *, is_max: bool) -> bytes | None:
    """Return the smallest or the largest numeric element; None without any."""
    best: LongDouble | None = None
    has_minus = False
    for number, text in _numbers(texts):
        if best is None or (number.exceeds(best) if is_max else best.exceeds(number)):
            best = number
            has_minus = text.startswith(b"-")
    return None if best is None else _format(_exact(best), has_minus=has_minus)


def bitwise(texts: Iterable[bytes], name: bytes) -> int | None:
    """Combine the integer parts of the numeric elements that fit in 64 bits; None without any."""
    integers = [
        _integer_part(number)
        for number, _ in _numbers(texts)
        if not (number.exceeds(_INT64_MAX) or _INT64_MIN.exceeds(number))
    ]
    return reduce(BITWISE[name], integers) if integers else None


def _integer_part(x: LongDouble) -> int:
    if x.exponent >= 0:
        return x.mantissa << x.exponent
    return x.mantissa >> -x.exponent if x.mantissa >= 0 else -(-x.mantissa >> -x.exponent)
