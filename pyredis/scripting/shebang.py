"""Parses the shebang of a script or library, such as ``#!lua flags=no-writes,allow-oom``.

A script without a shebang runs in compatibility mode: each command is checked when it is called.
With a shebang, the script is assumed to do everything that its flags do not rule out (for example,
to write unless it has ``no-writes``), and is refused before it starts if that is not allowed.
"""

import re
from typing import Final

from pyredis.protocol.quoting import split_args
from pyredis.protocol.resp import Error

FLAGS: Final = ("no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys")
BAD_NAME: Final = (
    "Library names can only contain letters, numbers, or underscores(_) "
    "and must be at least one character long"
)
_NAME: Final = re.compile(rb"[A-Za-z0-9_]+\Z")


def is_name(name: bytes) -> bool:
    """Return whether ``name`` is a valid library or function name."""
    return _NAME.match(name) is not None


def parse_flags(names: list[bytes]) -> frozenset[str] | None:
    """Return the flag names as a lower-case set, or None if any of them is unknown."""
    texts = frozenset([name.decode("latin-1").lower() for name in names])
    return texts if texts.issubset(FLAGS) else None


def _first_line(text: bytes, problem: str) -> tuple[list[bytes], bytes]:
    """Return the words of the first line, and the rest including the line break. Raises Error."""
    end = text.find(b"\n")
    if end < 0:
        raise Error(problem)
    try:
        words = split_args(text[:end])
    except ValueError:
        raise Error(problem) from None
    return words, text[end:]


def read_script(text: bytes) -> tuple[frozenset[str] | None, bytes]:
    """Return (flags, code) of a script. The flags are None if it has no shebang.

    The shebang line is left blank in the code, to preserve line numbers. Raises Error for an
    invalid shebang.
    """
    if not text.startswith(b"#!"):
        return None, text
    words, code = _first_line(text, "ERR Invalid script shebang")
    if words[0] != b"#!lua":
        raise Error(b"ERR Unexpected engine in script shebang: " + words[0])
    flags: frozenset[str] = frozenset()
    for word in words[1:]:
        if not word.startswith(b"flags="):
            raise Error(b"ERR Unknown lua shebang option: " + word)
        for name in word.removeprefix(b"flags=").split(b","):
            if not name:
                continue
            if name.decode("latin-1") not in FLAGS:
                raise Error(b"ERR Unexpected flag in script shebang: " + name)
            flags |= {name.decode("latin-1")}
    return flags, code


def read_library(text: bytes) -> tuple[bytes, bytes]:
    """Return (name, code) of a function library. Raises Error for an invalid shebang."""
    if not text.startswith(b"#!"):
        raise Error("ERR Missing library metadata")
    words, code = _first_line(text, "ERR Invalid library metadata")
    engine = words[0][2:]
    name = None
    for word in words[1:]:
        if word[:5].lower() != b"name=":
            raise Error(b"ERR Invalid metadata value given: " + word)
        if name is not None:
            raise Error("ERR Invalid metadata value, name argument was given multiple times")
        name = word[5:]
    if name is None:
        raise Error("ERR Library name was not given")
    if not is_name(name):
        raise Error("ERR " + BAD_NAME)
    if engine.lower() != b"lua":
        raise Error(b"ERR Engine '%b' not found" % engine)
    return name, code
