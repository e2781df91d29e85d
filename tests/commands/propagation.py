"""A primary and its replica in one process, which are compared after each request."""

from typing import Any

import pytest

from compat.differential.propagation import NO_DATABASE, FeedTap
from compat.wire import ReplyError
from pyredis.data.keyspace.fingerprint import fingerprint
from tests.support import EngineClient, new_client

REPLICA_LAG_MS = 1500
LIBRARY = "#!lua name=library\nredis.register_function('f', function() end)"


class Pair:
    """A primary, and a replica that runs what the primary propagates."""

    def __init__(self) -> None:
        self.primary = new_client()
        self.tap = FeedTap()
        self.primary.engine.feeds.append(self.tap)
        self.primary.engine.update_observers()
        self.replica = new_client()
        self.replica.engine.rng.seed("replica")
        self.replica.clock.advance(REPLICA_LAG_MS)
        self.replica.session.must_obey = True
        self.replica.engine.ks.ignore_expiry = True
        self.has_propagated = False  # whether the latest request has propagated anything

    def run(self, *request: Any) -> Any:
        """Run a request, assert that both servers have the same data, and return the reply."""
        self.primary.send(*request)
        replies = self.primary.replies()
        if not replies:  # The client is blocked.
            self.primary.engine.disconnect(self.primary.session)
            self.primary = self.primary.another()
        propagated = self.tap.commands()
        self.has_propagated = bool(propagated)
        for db, argv in propagated:
            if db != NO_DATABASE:
                reply = self.replica(*argv)
                assert not isinstance(reply, ReplyError), f"A replica refuses {argv}: {reply}"
        if state(self.replica) != state(self.primary):
            pytest.fail(
                f"A replica has other data than its primary after {list(request)}.\n"
                f"It was sent {[argv for _, argv in propagated]}.\n"
                "Report each change with ctx.db.changed. If the effect depends on chance or on the "
                "clock, also call ctx.propagate with a command that does not, such as a SET of the "
                'result. See "Add a command" in CONTRIBUTING.md.'
            )
        return replies[0] if replies else None

    def run_script(self, script: str) -> None:
        reply = None
        for request in script.split(";"):
            chunk = reply if isinstance(reply, list) else [reply]
            placeholders = {"CHUNK": chunk, "LIBRARY": [LIBRARY]}
            words = []
            for word in request.split():
                words += placeholders.get(word, [word])
            reply = self.run(*words)
            assert not isinstance(reply, ReplyError), request


def state(client: EngineClient) -> tuple[str, int]:
    return fingerprint(client.engine.ks.dbs), client.node.scripting.number_of_functions
