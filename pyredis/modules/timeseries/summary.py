"""Running totals of consecutive samples, from which every aggregator can be computed in O(1)."""

import struct
import sys
from dataclasses import dataclass
from typing import Final

_PACKED: Final = struct.Struct("<qqddddqdqdd")
_LARGEST: Final = sys.float_info.max


@dataclass(slots=True)
class Summary:
    """The totals of ``length`` samples. All other fields ignore those that are NaN."""

    length: int = 0
    count: int = 0
    total: float = 0.0
    squares: float = 0.0
    low: float = _LARGEST
    high: float = -_LARGEST
    first_ms: int = 0
    first: float = 0.0
    last_ms: int = 0
    last: float = 0.0
    area: float = 0.0  # under the line through the samples

    def add(self, time_ms: int, value: float) -> None:
        """Include a later sample."""
        self.length += 1
        if value != value:  # NaN
            return
        self._reach(time_ms, value)
        self.count += 1
        self.total += value
        self.squares += value * value
        if value < self.low:
            self.low = value
        if value > self.high:
            self.high = value

    def extend(self, later: Summary) -> None:
        """Include the later samples of another summary."""
        self.length += later.length
        if later.count:
            self._reach(later.first_ms, later.first)
            self.count += later.count
            self.total += later.total
            self.squares += later.squares
            self.low = min(self.low, later.low)
            self.high = max(self.high, later.high)
            self.last_ms = later.last_ms
            self.last = later.last
            self.area = self.area + later.area

    def _reach(self, time_ms: int, value: float) -> None:
        """Continue the line to a point."""
        if self.count:
            self.area += (self.last + value) * (time_ms - self.last_ms) / 2
        else:
            self.first_ms = time_ms
            self.first = value
        self.last_ms = time_ms
        self.last = value

    def packed(self) -> bytes:
        """Return the fields in little memory."""
        return _PACKED.pack(*(getattr(self, name) for name in self.__slots__))

    @classmethod
    def unpacked(cls, data: bytes) -> Summary:
        """Invert ``packed``."""
        return cls(*_PACKED.unpack(data))
