"""Records the keyspace events and the propagated commands of a server."""

from typing import Any

from pyredis.data.keyspace.unit import Argv
from tests.support import EngineClient, Listener


class Observer:
    """Records the events and propagated commands of a client's engine from now on."""

    def __init__(self, client: EngineClient) -> None:
        self.client = client
        engine = client.engine
        engine.config.set([("notify-keyspace-events", "KEAnm")])
        self.listener = client.another()
        engine.pubsub.psubscribe(self.listener.session, b"__keyspace@*")
        self.commands: list[tuple[int, Argv]] = []
        engine.feeds.append(Listener(self.commands.extend))
        engine.update_observers()

    def events(self) -> list[str]:
        """Return the events since the last call, as ``"0:key event"``."""
        found = []
        for _, _, channel, event in self.listener.replies():
            db, _, key = channel.removeprefix(b"__keyspace@").partition(b"__:")
            found.append(f"{db.decode()}:{key.decode()} {event.decode()}")
        return found

    def propagated(self) -> list[str]:
        """Return the commands propagated since the last call, as ``"0:DEL key"``."""
        found = [f"{db}:{b' '.join(argv).decode()}" for db, argv in self.commands]
        self.commands.clear()
        return found

    def after(self, *args: Any) -> tuple[list[str], list[str]]:
        """Run a command, and return its events and the propagated commands."""
        self.events(), self.propagated()
        self.client(*args)
        return self.events(), self.propagated()
