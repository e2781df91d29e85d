"""Prints untrusted text, so that it cannot control the terminal."""

import re
from typing import Final, TextIO

_CONTROL: Final = re.compile(r"[\0-\x08\x0b-\x1f\x7f-\x9f\ud800-\udfff]")  # also non-UTF-8 bytes


def escaped(text: str) -> str:
    """Return a text without the control characters by which a file could drive a terminal."""
    return _CONTROL.sub(lambda c: ascii(c[0])[1:-1], text)


def echo(*parts: object, sep: str = " ", end: str = "\n", file: TextIO | None = None) -> None:
    """Print text from a file or a server, with its control characters escaped."""
    print(escaped(sep.join(map(str, parts))), end=end, file=file)
