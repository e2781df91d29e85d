"""Parsers for replies that consist of named fields, such as those of INFO and SENTINEL MASTER."""

import re
from collections.abc import Sequence
from typing import Final


def select_fields(names: str) -> re.Pattern[str]:
    """Return a selector for ``parse_info``: the fields whose names match a regular expression."""
    return re.compile(rf"\n({names}):([^\r\n]*)")


_ALL_FIELDS: Final = select_fields(r"[^#:\r\n][^:\r\n]*")


def parse_info(reply: bytes | str, selector: re.Pattern[str] = _ALL_FIELDS) -> dict[str, str]:
    """Return the ``name:value`` lines of an INFO or CLUSTER INFO reply as a dict.

    A caller that polls often can pass a ``selector``; skipping the other fields is much faster.
    Section headers and lines without a colon are skipped, so this function accepts any input.

    >>> parse_info(b"# Replication\\r\\nrole:master\\r\\nconnected_slaves:0\\r\\n")
    {'role': 'master', 'connected_slaves': '0'}
    """
    text = reply if isinstance(reply, str) else reply.decode("utf-8", "surrogateescape")
    return dict(selector.findall("\n" + text))


def parse_pairs(reply: Sequence[bytes]) -> dict[str, str]:
    """Return a flat array of alternating names and values as a dict.

    This is the RESP2 reply of CONFIG GET and SENTINEL MASTER. Raises ValueError for an odd length.
    """
    words = [word.decode("utf-8", "surrogateescape") for word in reply]
    return dict(zip(words[::2], words[1::2], strict=True))
