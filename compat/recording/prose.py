"""Removes Redis' documentation from its recorded replies.

The tester compares only the facts in COMMAND DOCS, COMMAND INFO and HELP (``compat/specs.py``). The
sentences around them belong to Redis' authors, so the recording does not keep them.

``tests/compat/test_own_words.py`` checks that neither the recording nor pyredis' COMMAND DOCS and
HELP share ten consecutive words with Redis' documentation.
"""

import re
from typing import Final

from compat.specs import FORMULA

_TEXT: Final = rb"\$\d+\r\n(?P<text>[^\r]*)\r\n"
_DESCRIPTION: Final = re.compile(rb"(?P<label>\$\d\r\n(?:summary|notes)\r\n)" + _TEXT)
_HISTORY_ENTRY: Final = re.compile(rb"(?P<label>\*2\r\n\$\d\r\n\d+\.\d+\.\d+\r\n)" + _TEXT)
_COMPLEXITY: Final = re.compile(rb"(?P<label>\$10\r\ncomplexity\r\n)" + _TEXT)
_HELP: Final = re.compile(
    rb"\*\d+\r\n(?P<title>\+\w+ <subcommand>[^\r]*\r\n)"
    rb"(?:\+[^\r]*\r\n)*?"
    rb"\+HELP\r\n\+[^\r]*\r\n"  # HELP describes itself last.
)


def without_prose(replies: bytes) -> bytes:
    """Return encoded replies with empty descriptions, and with only the first line of a HELP."""
    for pattern in (_DESCRIPTION, _HISTORY_ENTRY):
        replies = pattern.sub(rb"\g<label>$0\r\n\r\n", replies)
    replies = _COMPLEXITY.sub(_only_formulas, replies)
    return _HELP.sub(rb"*1\r\n\g<title>", replies)


def _only_formulas(field: re.Match[bytes]) -> bytes:
    formulas = b" ".join(FORMULA.findall(field["text"]))
    return b"%b$%d\r\n%b\r\n" % (field["label"], len(formulas), formulas)
