"""Makes file names independent of the locale.

Settings, manifests and clients give file names as bytes, which the code holds as UTF-8 text with
surrogate escapes. Python encodes file names with the locale's encoding. In a locale other than
UTF-8, the server would look for the wrong files, find none, and start empty. Python's UTF-8 mode
ignores the locale, but must be enabled when the interpreter starts.

This module runs first, so it imports almost nothing.
"""

from __future__ import annotations

import os
import sys


def ignore_locale() -> None:
    """Re-execute the program in UTF-8 mode if the file system encoding is not UTF-8."""
    if sys.getfilesystemencoding() != "utf-8" and sys.executable:
        os.execv(sys.executable, [sys.executable, "-X", "utf8", *sys.orig_argv[1:]])
