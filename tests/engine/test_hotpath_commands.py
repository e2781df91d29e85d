"""Every command has the same effect on the hot path as on the general path, in every mode."""

import random

import pytest

from bench.cpu import commands, sweep
from pyredis.engine import general
from pyredis.engine.engine import Engine
from pyredis.protocol.resp import encode_command
from tests.engine.helpers import Recorder, calls
from tests.support import new_client

KEYS = [b"app:%d" % number for number in (1, 2, 1, 3, 1)]
UNCOMPARABLE = {"INFO", "MEMORY STATS", "CLIENT INFO", "CLIENT LIST", "ACL LOG"}
"""The cases whose replies show the sizes of buffers."""
MODES = {
    "plain": [],
    "acl": ["ACL SETUSER app on nopass ~app:[12]* %R~* &* +@all", "AUTH app x"],
    "acl changes": ["ACL SETUSER app on nopass ~* &* +@all", "AUTH app x"],
    "tracking": ["HELLO 3", "CLIENT TRACKING ON"],
    "notifications": ["HELLO 3", "CONFIG SET notify-keyspace-events KEAmn", "PSUBSCRIBE __key*"],
    "maxmemory": ["CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lfu"],
    "multi": [],
}


def outcomes(mode: str, is_general: bool) -> dict[str, object]:
    """Run each case as one pipeline, then again in pieces; return what can be observed."""
    client, feed, rng = new_client(), Recorder(), random.Random(1)
    engine = client.engine
    engine.feeds.append(feed)
    engine.update_observers()
    found: dict[str, object] = {}
    for case in sweep.STANDALONE:
        if case.title in UNCOMPARABLE:
            continue
        user = client.another()
        texts = ["FLUSHALL", *commands.SETUP, *MODES[mode]]
        before = sweep.expand(texts, [b""]) + sweep.expand(case.fill, dict.fromkeys(KEYS))
        timed = sweep.expand(case.timed, KEYS, 1)
        if mode == "multi":
            timed = [[b"MULTI"], *timed, [b"EXEC"]]
        elif mode == "acl changes":
            timed += [[b"ACL", b"SETUSER", b"app", b"resetkeys", b"~app:1*"], *timed]
        data = b"".join(map(encode_command, timed))
        cut = rng.randrange(len(data))
        before += sweep.expand(case.before, KEYS, 1)
        for piece in b"".join(map(encode_command, before)), data, data[:cut], data[cut:]:
            engine.begin_batch()
            (general.feed if is_general else Engine.feed)(engine, user.session, piece)
            engine.end_batch()

        found[case.title] = user.take(), feed.wire, calls(user), engine.ks.dirty, engine.ks.hits
        feed.wire = b""
        engine.disconnect(user.session)
    return found


@pytest.mark.slow
@pytest.mark.parametrize("mode", MODES)
def test_both_paths_agree(mode: str) -> None:
    hot, general = outcomes(mode, is_general=False), outcomes(mode, is_general=True)
    for title, outcome in hot.items():
        assert outcome == general[title], title
