"""Servers with a journal, for the tests of crashes, resets and restores."""

from pyredis.server.inmemory.disk import SimDisk
from tests.support.simserver import SimServer

JOURNAL = "dump.rdb.journal.rdb"
STAMP = "dump.rdb.journal.stamp.rdb"
DEFAULTS = {"appendonly": "no", "save": "3600 1"}


def start(before=None, **settings):
    """Return a new server; with ``before``, on its disk, after killing it."""
    if before is None:
        return SimServer(SimDisk(), **DEFAULTS | settings)
    before.disk.kill()
    server = SimServer(before.disk, before.clock, **DEFAULTS | settings)
    server.engine.rng.seed(server.disk.lives)
    return server


def saved_and_changed(**settings):
    server = start(**settings)
    server.feed(("SET", "a", "saved"), ("SAVE",), ("SET", "a", "later"))
    return server


def finish_child(server):
    server.children.finish()
    server.tick()


class FreeingDisk(SimDisk):
    def remove(self, name):
        size = self.size(name)
        super().remove(name)
        self.free_bytes = None if self.free_bytes is None else self.free_bytes + size
