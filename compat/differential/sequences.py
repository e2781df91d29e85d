"""Test sequences, which interleave the commands of several clients, and their text format.

A *step* is what one client sends at once. It is usually one command, or two if the first is only
usable with the second (a random pop, and the deletion that makes the servers equal again). A
*sequence* is a list of steps.

The text format has one command per line, quoted as in redis-cli. The prefix ``@2`` means that the
second client sends it, and a trailing ``&`` joins the next line to the same step. Blank lines
separate sequences, and ``#`` starts a comment.
"""

import re
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from pyredis.protocol.quoting import quote, split_args

Argv = list[bytes]
CLIENTS_MAX = 3
CORPUS = Path(__file__).parents[1] / "corpus"
_PLAIN = re.compile(rb"[!-%(-~]+\Z")


class Step(NamedTuple):
    """Commands that one client sends together."""

    client: int
    commands: list[Argv]


def _word(arg: bytes) -> bytes:
    plain = _PLAIN.match(arg) and b'"' not in arg and arg[:1] not in (b"#", b"@", b"&")
    return arg if plain else quote(arg)


def line(argv: Sequence[bytes]) -> str:
    """Format a command as one line, quoting arguments where necessary."""
    return b" ".join(map(_word, argv)).decode("latin-1")


def text(steps: Sequence[Step]) -> str:
    """Format a sequence in the text format, one command per line."""
    lines = []
    for client, commands in steps:
        mark = f"@{client + 1} " if client else ""
        lines += [f"{mark}{line(argv)} &" for argv in commands[:-1]]
        lines.append(mark + line(commands[-1]))
    return "\n".join(lines)


def read(source: str) -> list[list[Step]]:
    """Parse the sequences in a text. Raises ValueError for a malformed line."""
    sequences: list[list[Step]] = []
    steps: list[Step] = []
    tied = False
    for raw in [*source.split("\n"), ""]:
        content = raw.strip()
        if content.startswith("#"):
            continue
        if not content:
            if steps:
                sequences.append(steps)
            steps, tied = [], False
            continue
        client = 0
        found = re.match(r"@(\d+) ", content)
        if found:
            client, content = int(found[1]) - 1, content[found.end() :]
        tie_next = content.endswith(" &")
        argv = split_args(content.removesuffix(" &").encode("latin-1"))
        if tied and steps[-1].client == client:
            steps[-1].commands.append(argv)
        else:
            steps.append(Step(client, [argv]))
        tied = tie_next
    return sequences


def corpus(folder: Path) -> list[tuple[str, list[Step]]]:
    """Return (file name, sequence) for every sequence in a folder's .txt files."""
    return [
        (path.name, steps)
        for path in sorted(folder.glob("*.txt"))
        for steps in read(path.read_text(encoding="latin-1"))
    ]
