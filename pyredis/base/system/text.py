"""Text files as people save them: with or without a BOM, as UTF-8 or UTF-16, with any line ends.

Every format that a user writes is read through this module. A file that is too large, or is in
another encoding, raises OSError like any other that cannot be read, with the cause in ``strerror``.
"""

import codecs
import errno
import glob
import io
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO, Final, cast

SIZE_MAX: Final = 100_000_000  # bytes
_CHUNK_BYTES: Final = 1 << 16


@contextmanager
def open_text(
    file: BinaryIO, errors: str = "surrogateescape", newline: str | None = "\n"
) -> Iterator[io.TextIOWrapper]:
    """Decode a stream within a ``with`` block. The arguments are those of ``open``.

    By default, a password or a value keeps its bytes: ``as_bytes`` restores them. Raises OSError.
    """
    buffered = io.BufferedReader(cast(io.RawIOBase, file)) if isinstance(file, io.BytesIO) else file
    encoding = _encoding_of(cast(io.BufferedReader, buffered).peek(4))
    text = io.TextIOWrapper(buffered, encoding, errors, newline)
    try:
        yield text
    except UnicodeDecodeError as error:
        raise OSError(errno.EILSEQ, _wrong_encoding(error)) from error
    finally:
        text.detach()  # The stream belongs to the caller.


def _encoding_of(start: bytes) -> str:
    """Return the encoding of a text that begins with these bytes."""
    if start.startswith((codecs.BOM_UTF32_LE, codecs.BOM_UTF32_BE)):
        return "utf-32"
    if start.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return "utf-16"
    if start[1:4:2] == b"\0\0":  # two ASCII characters, without a BOM
        return "utf-16-le"
    if start[0:4:2] == b"\0\0":
        return "utf-16-be"
    return "utf-8-sig" if start.startswith(codecs.BOM_UTF8) else "utf-8"


def read_text(
    source: str | Path | BinaryIO,
    errors: str = "strict",
    newline: str | None = None,
    size_max: int = SIZE_MAX,
) -> str:
    """Return the text of a file or a stream. By default, its lines end in LF. Raises OSError."""
    with open_text(io.BytesIO(read_bytes(source, size_max)), errors, newline) as text:
        return text.read()


def read_utf8(source: str | Path | BinaryIO) -> bytes:
    """Return a text as UTF-8, in which values and line ends keep their bytes. Raises OSError."""
    return as_bytes(read_text(source, "surrogateescape", "\n"))


def as_bytes(text: str) -> bytes:
    """Encode a text as UTF-8, and restore the bytes that could not be decoded."""
    return text.encode("utf-8", "surrogateescape")


def read_bytes(source: str | Path | BinaryIO, size_max: int = SIZE_MAX) -> bytes:
    """Return the content of a file or a stream, unless it is too large. Raises OSError."""
    if isinstance(source, str | os.PathLike):
        with open(source, "rb") as file:
            return read_bytes(file, size_max)
    data = bytearray()
    while chunk := source.read(_CHUNK_BYTES):
        data += chunk
        if len(data) > size_max:
            limit = f"{size_max // 10**6} MB" if size_max >= 10**6 else f"{size_max // 1024} kB"
            raise OSError(errno.EFBIG, f"it is larger than {limit}")
    return bytes(data)


def _wrong_encoding(error: UnicodeDecodeError) -> str:
    if error.encoding != "utf-8":
        return f"it is not valid {error.encoding.upper()}; save it as UTF-8"
    line = len(error.object[: error.end].splitlines())
    return f"line {line} is not valid UTF-8; save the file as UTF-8"


def has_suffix(name: str, suffix: str) -> bool:
    """Return whether a file's name ends in a suffix such as ``.md``, in upper or lower case."""
    return name.lower().endswith(suffix)


def is_hidden(name: str) -> bool:
    """Return whether a file or folder is one that a system or an editor leaves behind."""
    return name.startswith((".", "__", "~$")) or name.lower() in ("thumbs.db", "desktop.ini")


def files_matching(pattern: str) -> list[str]:
    """Return the sorted files that a glob names, or else the path itself, even if it is missing.

    The part of the path that exists is taken literally, since a folder's name may have brackets.
    """
    literal = pattern
    while not os.path.lexists(literal) and os.path.dirname(literal) != literal:
        literal = os.path.dirname(literal)
    rest = pattern[len(literal) :]
    if glob.escape(rest) == rest:
        return [pattern]
    return sorted(glob.glob(glob.escape(literal) + rest))


def files_in(folder: Path, suffix: str) -> list[Path]:
    """Return the sorted files of a folder that have a suffix and are not hidden."""
    visible = (path for path in folder.glob("*") if not is_hidden(path.name))
    return sorted(path for path in visible if has_suffix(path.name, suffix))
