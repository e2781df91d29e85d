"""Decoding Redis' compressed chunks, a variant of Gorilla.

The first sample is in the chunk's header. Each further one follows in a stream of bits, in which
every number begins with its lowest bit:

    timestamp   0: the same interval as before. Otherwise one to six 1s, ended by a 0 if fewer
                than six, and the change of the interval, in 5, 8, 11, 15, 32 or 64 bits
    value       0: the same value. Otherwise the XOR with the previous one, as a *block* of bits:
                1 0 block: at the same position as the last block
                1 1, leading zeros (5 bits), length - 1 (6 bits), block
"""

from array import array
from typing import Final

from pyredis.data.codec.module_data import require
from pyredis.modules.timeseries.samples import TIME_MAX, Run

_WIDTHS: Final = (0, 5, 8, 11, 15, 32, 64)
_SAMPLE_BYTES_MAX: Final = 20  # 70 bits of timestamp and 77 of value, from any bit of a byte


def decode(data: bytes, size_bits: int, count: int, time_ms: int, word: int) -> Run:
    """Return ``count`` samples; the first has ``time_ms``, and a value with the bits ``word``.

    Raises ValueError unless they take exactly ``size_bits``.
    """
    require(2 * (count - 1) <= size_bits <= 8 * len(data) and time_ms <= TIME_MAX, "chunk")
    times = array("q", [time_ms])
    words = array("Q", [word])
    at = 0  # the position in ``data``, in bits
    interval = 0
    length = shift = 0  # the length and shift of the last block
    while len(times) < count:
        bits = int.from_bytes(data[at >> 3 : (at >> 3) + _SAMPLE_BYTES_MAX], "little") >> (at & 7)
        if not bits & 0xFFFF and interval > 0 and time_ms + 64 * interval <= TIME_MAX:
            # A series of equal values at equal intervals is all zeros: two for each sample.
            repeats = min(((bits & -bits).bit_length() - 1) // 2 if bits else 64, 64)
            repeats = min(repeats, count - len(times))
            times.extend(range(time_ms + interval, time_ms + repeats * interval + 1, interval))
            words.extend(words[-1:] * repeats)
            time_ms = times[-1]
            at = at + 2 * repeats
            continue
        used = 1
        if bits & 1:
            lowest_zero = ~bits & (bits + 1)
            ones = min(lowest_zero.bit_length() - 1, 6)
            used = min(ones + 1, 6)
            width = _WIDTHS[ones]
            change = (bits >> used) & ((1 << width) - 1)
            if change >> (width - 1):  # It is negative, in two's complement.
                change -= 1 << width
            interval += change
            used += width
        time_ms += interval
        bits >>= used
        at += used + 1
        if bits & 1:
            if bits & 2:
                length = (bits >> 7 & 63) + 1
                shift = 64 - (bits >> 2 & 31) - length
                require(shift >= 0, "block of a value")
                bits >>= 11
                at += 11
            word ^= ((bits >> 2) & ((1 << length) - 1)) << shift
            at += 1 + length
        if interval <= 0 or time_ms > TIME_MAX:
            raise ValueError("invalid order of samples")
        times.append(time_ms)
        words.append(word)
    require(at == size_bits, "length of a chunk")
    return Run(times, array("d", words.tobytes()))
