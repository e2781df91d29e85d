"""Text in and out of the process: encodings, standard output and syslog.

Every program imports this module first, so it imports almost nothing.
"""

import io
import os
import sys
from collections.abc import Callable


def ignore_locale() -> None:
    """Use UTF-8 for file names, and on Windows for redirected input and output. Call this first.

    Settings, manifests and clients give file names as bytes, which the code holds as UTF-8 text
    with surrogate escapes. On Unix, Python encodes file names with the locale's encoding. In a
    locale other than UTF-8, the server would look for the wrong files, find none, and start empty.
    Python's UTF-8 mode ignores the locale, but must be enabled when the interpreter starts, so the
    program is executed again.

    On Windows, file names and the console are Unicode. But pipes and files get a legacy code page
    and CRLF line endings, which would corrupt the output of ``pyredis cli`` and ``pyredis rdb``.
    """
    if sys.platform == "win32":
        for stream in (sys.stdin, sys.stdout, sys.stderr):
            if isinstance(stream, io.TextIOWrapper):
                stream.reconfigure(encoding="utf-8", errors="surrogateescape")
                if stream.writable() and not stream.isatty():
                    stream.reconfigure(newline="\n")
    elif sys.getfilesystemencoding() != "utf-8" and sys.executable:
        os.execv(sys.executable, [sys.executable, "-X", "utf8", *sys.orig_argv[1:]])


def write_output(data: bytes) -> None:
    """Write UTF-8 text to standard output, unbuffered. Raises OSError."""
    if sys.platform == "win32" and os.isatty(1):
        sys.stdout.buffer.write(data)  # a console would decode a plain write with its code page
        sys.stdout.buffer.flush()
    else:
        os.write(1, data)


if sys.platform == "win32":

    def open_syslog(ident: str, facility: str) -> Callable[[str, str], None]:
        """Raise OSError, because Windows has no syslog."""
        raise OSError("Windows has no syslog")

else:

    def open_syslog(ident: str, facility: str) -> Callable[[str, str], None]:
        """Return a function that sends a text to syslog, given a ``loglevel`` name and the text."""
        import syslog

        priorities = {
            "debug": syslog.LOG_DEBUG,
            "verbose": syslog.LOG_INFO,
            "notice": syslog.LOG_NOTICE,
            "warning": syslog.LOG_WARNING,
        }
        number = getattr(syslog, f"LOG_{facility.upper()}", syslog.LOG_LOCAL0)
        syslog.openlog(ident, syslog.LOG_PID, number)
        return lambda level, text: syslog.syslog(priorities[level], text)
