"""The replies, events and limits of the commands that the reference has no modules for.

A line in ``dialogs/`` is ``REQUEST -> REPLY``, followed by ``! EVENT ...`` if it changes a key. The
request is split at spaces, and ``{3:a# b}`` stands for ``a0 b a1 b a2 b``. In a reply, ``...`` is
any text, and ``-TEXT`` is an error that contains the text. An empty line starts a new server.
"""

import re
from pathlib import Path
from typing import Any

import pytest

from tests.support import Listener, ReplyError, new_client

DIALOGS = {
    f"{path.stem}-{number}": dialog
    for path in sorted(Path(__file__).with_name("dialogs").glob("*.txt"))
    for number, dialog in enumerate(path.read_text("utf-8").split("\n\n"), 1)
}


def expand(request: str) -> list[str]:
    def repeat(found: re.Match[str]) -> str:
        return " ".join(found[2].replace("#", str(number)) for number in range(int(found[1])))

    return re.sub(r"\{(\d+):([^}]*)\}", repeat, request).split()


def shown(reply: Any) -> str:
    if isinstance(reply, tuple):  # a type of RESP3 with its content, or a pair of a map
        return shown(reply[1]) if isinstance(reply[0], str) else ":".join(map(shown, reply))
    if isinstance(reply, list):
        return f"[{' '.join(map(shown, reply))}]"
    if isinstance(reply, bytes):
        return "-" * isinstance(reply, ReplyError) + reply.decode(errors="replace")
    return "nil" if reply is None else str(reply)


@pytest.mark.parametrize("dialog", DIALOGS.values(), ids=DIALOGS)
def test_dialog(dialog: str) -> None:
    client, replica = new_client(notify_keyspace_events="EA"), new_client()
    subscriber = client.another()
    subscriber("PSUBSCRIBE", "__keyevent*")
    propagated: list[tuple[int, tuple[bytes, ...]]] = []
    client.engine.feeds.append(Listener(propagated.extend))
    client.engine.update_observers()
    for line in dialog.splitlines():
        if line.startswith("#"):
            continue
        request, _, outcome = line.partition(" -> ")
        expected, _, events = outcome.partition(" ! ")
        reply = client(*expand(request))
        if isinstance(reply, ReplyError):
            assert expected.startswith("-"), f"{line}: {reply}"
            assert expected[1:] in shown(reply), line
        else:
            pattern = ".*".join(map(re.escape, expected.split("...")))
            assert re.fullmatch(pattern, shown(reply), re.DOTALL), f"{line}: {shown(reply)}"
        seen = [message[2].partition(b"__:")[2].decode() for message in subscriber.replies()]
        assert seen == events.split(), line
        has_created_index = request.startswith("FT.CREATE") and expected == "OK"
        assert bool(propagated) == (bool(events) or has_created_index), line
        for _db, argv in propagated:
            assert not isinstance(replica(*argv), ReplyError), line
        propagated.clear()
    for key in client("KEYS", "*"):
        assert replica("DUMP", key) == client("DUMP", key)
