"""Active expiration of keys whose TTL was set by a client of a writable replica.

A replica normally leaves expiration to its primary. The primary does not know about writes to a
writable replica (``replica-read-only no``), so such keys would stay in memory forever, although
hidden from clients. The replica therefore tracks the TTLs that were set locally, and deletes those
keys itself. It checks the current TTL first, because the primary may have changed the key.

Each due key costs O(log n), and one cron run handles a bounded number of keys.

Model: Redis' ``rememberSlaveKeyWithExpire`` and ``expireSlaveKeys``. Redis samples the keys at
random; here a queue ordered by expiry time yields them directly.
"""

from typing import TYPE_CHECKING, Final

from pyredis.data.structures.deadlines import Deadlines

if TYPE_CHECKING:
    from pyredis.data.keyspace.database import Database
    from pyredis.engine.engine import Engine

_KEYS_PER_CYCLE: Final = 200  # keys deleted per database in one cron run


class LocalExpiry:
    """The keys whose TTL was set locally while this server is a writable replica."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._queues: dict[int, Deadlines[bytes]] = {}
        engine.ks.expire_locally = self._track
        engine.on_data_replaced.append(self.clear)
        engine.cron_jobs.append(self._expire_cycle)

    def __len__(self) -> int:
        """Return the number of tracked keys (``slave_expires_tracked_keys`` in INFO)."""
        return sum(map(len, self._queues.values()))

    def apply_settings(self) -> None:
        """Start or stop tracking TTLs, after a change of role or of ``replica-read-only``."""
        engine = self._engine
        writable = engine.role == "replica" and not engine.config.replica_read_only
        engine.ks.is_writable_replica = writable
        if engine.role == "master":
            self.clear()  # a primary expires all keys itself

    def clear(self) -> None:
        """Clear the tracked keys, after the dataset was replaced or the server became a primary."""
        self._queues.clear()

    def _expire_cycle(self) -> None:
        """Delete tracked keys that have expired, up to ``_KEYS_PER_CYCLE`` per database."""
        engine = self._engine
        if not self._queues or not engine.expire.enabled or engine.pause.active:
            return
        now_ms = engine.now_ms
        for index, queue in list(self._queues.items()):
            db = engine.ks.dbs[index]
            for key in queue.due(now_ms - 1, _KEYS_PER_CYCLE):
                when_ms = db.expires.get(key)
                if when_ms is None:
                    continue
                if when_ms >= now_ms:
                    queue.set(key, when_ms)
                    continue
                db.delete_expired(key)
                if engine.ks.work_pending:
                    engine.close_unit()
            if not queue:
                del self._queues[index]

    def _track(self, db: Database, key: bytes, when_ms: int) -> None:
        queue = self._queues.get(db.index)
        if queue is None:
            queue = self._queues[db.index] = Deadlines()
        queue.set(key, when_ms)
        if len(queue) > 2 * len(db.expires):
            # Most of the tracked keys have been deleted or evicted, or have lost their TTL.
            for gone in [key for key in queue.when if key not in db.expires]:
                queue.discard(gone)
