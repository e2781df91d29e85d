"""What the tests of the fast path compare: command statistics and propagated bytes."""

from tests.support import EngineClient


def calls(client: EngineClient) -> dict[str, tuple[int, int, int]]:
    return {
        entry.name: (entry.calls, entry.failed, entry.rejected)
        for entry in client.engine.table.all()
        if entry.calls or entry.rejected
    }


class Recorder:
    """A stand-in for the AOF or a replica that records the propagated commands."""

    kind = "aof"

    def __init__(self) -> None:
        self.wire = b""

    def take(self, db_index: int, wire: bytes, *more: object) -> None:
        self.wire += wire
