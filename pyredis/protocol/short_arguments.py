r"""A faster form of the loop in ``requests.py``, for requests with many short arguments.

After a single split at CRLF, headers and arguments alternate:

    $1\r\na\r\n$2\r\nbc\r\n$3\r    gives    [b"$1", b"a", b"$2", b"bc", b"$3\r"]

An argument that contains CRLF is cut in two by this split, but its first part is then shorter than
its header says. So the result is right for as long as each header matches the length after it.
"""

from typing import Final

from pyredis.protocol.fast_replies import SMALL

COUNT_MIN: Final = 16  # with fewer arguments, the plain loop is faster
LIMIT_BYTES: Final = SMALL  # an argument is short if it has fewer bytes
_HEADERS: Final = tuple(b"$%d" % size for size in range(LIMIT_BYTES))
_LINE_ENDS_BYTES: Final = 4  # a CRLF after the header, and one after the argument


def split(data: bytes, count: int) -> tuple[list[bytes], int, int]:
    """Parse up to ``count`` arguments, and stop before a long, unusual or incomplete one.

    Return the arguments, their total size, and the number of bytes of ``data`` that were consumed.
    """
    lines = data.split(b"\r\n", 2 * count)
    lines.pop()  # No CRLF follows the last part.
    args = lines[1::2]
    headers = lines[0 : 2 * len(args) : 2]
    sizes = [len(arg) for arg in args]
    # Usually all headers are valid, and one comparison of two lists shows that.
    if args and (max(sizes) >= LIMIT_BYTES or headers != [_HEADERS[size] for size in sizes]):
        valid = 0
        for header, size in zip(headers, sizes, strict=True):
            if size >= LIMIT_BYTES or header != _HEADERS[size]:
                break
            valid += 1
        del args[valid:], headers[valid:], sizes[valid:]
    args_bytes = sum(sizes)
    framing_bytes = sum(map(len, headers)) + _LINE_ENDS_BYTES * len(args)
    return args, args_bytes, args_bytes + framing_bytes
