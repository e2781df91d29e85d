"""Parsers for replies that consist of named fields, such as those of INFO and SENTINEL MASTER."""

from __future__ import annotations

from collections.abc import Sequence


def parse_info(reply: bytes | str) -> dict[str, str]:
    """Return the ``name:value`` lines of an INFO or CLUSTER INFO reply as a dict.

    Section headers and lines without a colon are skipped, so this function accepts any input.

    >>> parse_info(b"# Replication\\r\\nrole:master\\r\\nconnected_slaves:0\\r\\n")
    {'role': 'master', 'connected_slaves': '0'}
    """
    text = reply if isinstance(reply, str) else reply.decode("utf-8", "surrogateescape")
    lines = text.replace("\r\n", "\n").split("\n")
    return dict(line.split(":", 1) for line in lines if ":" in line and line[0] != "#")


def parse_pairs(reply: Sequence[bytes]) -> dict[str, str]:
    """Return a flat array of alternating names and values as a dict.

    This is the RESP2 reply of CONFIG GET and SENTINEL MASTER. Raises ValueError for an odd length.
    """
    words = [word.decode("utf-8", "surrogateescape") for word in reply]
    return dict(zip(words[::2], words[1::2], strict=True))
