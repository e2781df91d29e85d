"""Reading the arguments of the FT.* commands, which are long sequences of keywords and values."""

from collections.abc import Sequence

from pyredis.commands.args import INT64_MAX, double, integer, integer_in
from pyredis.protocol.resp import Error


def decode(data: bytes) -> str:
    """Decode UTF-8. Invalid bytes are preserved, so that ``encode`` restores them."""
    return data.decode("utf-8", "surrogateescape")


def encode(text: str) -> bytes:
    """Return the bytes from which ``decode`` made a text."""
    return text.encode("utf-8", "surrogateescape")


def left_out(feature: str) -> Error:
    """Return the error for a feature of Redis' search that this server does not have."""
    return Error(f"ERR {feature} is not supported by pyredis")


class Arguments:
    """The unread arguments of a request. True as long as there are any.

    The methods raise Error for a missing or invalid value; ``what`` names it in the message.
    """

    def __init__(self, words: Sequence[bytes]) -> None:
        self._words = words
        self.position = 0

    def __bool__(self) -> bool:
        return self.position < len(self._words)

    def peek(self) -> bytes:
        """Return the next argument in upper case without consuming it; ``b""`` at the end."""
        return self._words[self.position].upper() if self else b""

    def accept(self, keyword: bytes) -> bool:
        """Consume the next argument if it is this upper-case keyword; return whether it was."""
        if self.peek() != keyword:
            return False
        self.position += 1
        return True

    def take(self, what: str) -> bytes:
        """Consume and return the next argument. Raises Error if there is none."""
        if not self:
            raise Error(f"Bad arguments for {what}: Expected an argument, but none provided")
        self.position += 1
        return self._words[self.position - 1]

    def keyword(self) -> bytes:
        """Consume the next argument, and return it in upper case."""
        return self.take("keyword").upper()

    def integer(self, what: str, low: int = 0, high: int = INT64_MAX) -> int:
        """Consume an integer from ``low`` to ``high`` inclusive. Raises Error for anything else."""
        value = integer(self.take(what), _not_convertible(what))
        if not low <= value <= high:
            raise Error(f"Bad arguments for {what}: Value is outside acceptable bounds")
        return value

    def number(self, what: str) -> float:
        """Consume a floating-point number, which may be infinite but not NaN."""
        return double(self.take(what), _not_convertible(what))

    def limit(self, high: int = INT64_MAX) -> tuple[int, int]:
        """Consume the offset and the count that follow LIMIT, each at most ``high``.

        Raises Error if they are missing or invalid.
        """
        error = "LIMIT needs two numeric arguments"
        offset = integer_in(self.take("LIMIT"), 0, high, error)
        count = integer_in(self.take("LIMIT"), 0, high, error)
        if offset and not count:
            raise Error("The offset of LIMIT must be 0 when its count is 0")
        return offset, count

    def counted(self, what: str) -> list[bytes]:
        """Consume a count and that many arguments, and return these."""
        return [self.take(what) for _ in range(self.integer(what))]


def _not_convertible(what: str) -> str:
    return f"Bad arguments for {what}: Could not convert argument to expected type"
