"""Changes of entries that must not be lost: invalidations, and the release of leases.

An old value stays until its TTL ends if its deletion fails, or is lost in a failover because the
new primary had not received it. So a deletion that failed is repeated until Redis confirms it, and
one that Redis has confirmed is checked again later.
"""

import math
import threading
from collections import OrderedDict
from functools import partial
from typing import Any

from pyredis.caching import clock, scripts
from pyredis.caching.backend import Backend
from pyredis.caching.errors import UnavailableError
from pyredis.caching.steps import POLL, Driver, Origin, Scheduler, Steps, log
from pyredis.caching.tier import LocalTier

_MAX_PENDING = 100_000  # keys; limits the memory that a long outage takes
_MAX_TASKS = 1000  # of one key; a client that is not plain has a new one in each call
# Seconds. Redis' Sentinels demote a former primary within 20 of them, and a replica that hears
# nothing disconnects after 60.
_CHECK_AFTER = (1, 8, 16, 24, 64)


class _Task:
    """A deletion to repeat, or the release of an ``owner``'s lease."""

    def __init__(self, origin: Origin, confirmed_at: float = math.inf, owner: str = "") -> None:
        self.origin = origin
        self.owner = owner
        self.name = origin, owner  # A later task of this name replaces it.
        # In microseconds on the server's clock. If the clock is turned back, newer entries must
        # not look older than this, so the time is turned back with it.
        self.time = confirmed_at + clock.rewound * 1e6


class Changes:
    """Deletes entries, and does in the background what could not be done at once."""

    def __init__(self, backend: Backend, driver: Driver, tier: LocalTier) -> None:
        self.outdated: OrderedDict[bytes, dict[tuple[Origin, str], _Task]] = OrderedDict()
        self._backend = backend
        self._tier = tier
        self._scheduler = Scheduler(driver, backend.origin)
        self._lock = threading.Lock()
        self._has_overflowed = self._is_repairing = False

    def delete(
        self, key: bytes, script: scripts.Script = scripts.DELETE, *arguments: object
    ) -> Steps[Any]:
        """Return the reply of a script that begins by deleting an entry. See ``delete_all``."""
        return (yield from self.delete_all([key], script, *arguments))[0]

    def delete_all(
        self, keys: list[bytes], script: scripts.Script = scripts.DELETE, *arguments: object
    ) -> Steps[list[Any]]:
        """Delete entries. Raises UnavailableError, and goes on trying in the background."""
        unconfirmed = dict.fromkeys(keys)
        try:
            # Although no probe is due, since the program may end before it.
            for key in {self._backend.node_of(key): key for key in keys}.values():
                yield from self._backend.probe(key, is_urgent=True)
            replies = yield from self._delete(keys, script, *arguments)
            unconfirmed = {
                key: reply
                for key, reply in zip(keys, replies, strict=True)
                if isinstance(reply, UnavailableError)
            }
        finally:
            for key in unconfirmed:
                self.delete_later(key)
            self._tier.discard(keys)
        for key, error in unconfirmed.items():
            raise UnavailableError(
                f"{key.decode(errors='replace')!r} may keep its old value. {error}"
            ) from error
        return replies

    def _delete(
        self, keys: list[bytes], script: scripts.Script = scripts.DELETE, *arguments: object
    ) -> Steps[list[Any]]:
        origin = self._backend.origin()
        pending = [self.outdated.get(key, {}).get((origin, "")) for key in keys]
        replies = yield from self._backend.run_each(script, [([key], arguments) for key in keys])
        clock.now()  # notes a jump that has come before these deletions
        for key, task, reply in zip(keys, pending, replies, strict=True):
            if task and not isinstance(reply, UnavailableError):
                self._forget(key, task)
            if isinstance(reply, int) and len(self._scheduler) < _MAX_PENDING:  # the time
                check = partial(self._check, key, _Task(origin, confirmed_at=reply))
                for seconds in _CHECK_AFTER:
                    self._scheduler.later(seconds, check)
        return replies

    def _forget(self, key: bytes, task: _Task) -> None:
        with self._lock:
            tasks = self.outdated.get(key, {})
            if tasks.get(task.name) is task:  # no other change has failed in the meantime
                del tasks[task.name]
                if not tasks:
                    del self.outdated[key]

    def _check(self, key: bytes, task: _Task) -> Steps[None]:
        if not (yield from self._attempt(key, task)):  # perhaps in the failover that has lost it
            self._add(key, task)

    def _attempt(self, key: bytes, task: _Task) -> Steps[bool]:
        """Return whether Redis has confirmed the task."""
        try:
            if task.owner:
                yield from self._backend.run(scripts.RELEASE, [key], task.owner, "interrupted", 0)
            elif task.time < math.inf:
                time = round(task.time - clock.rewound * 1e6)
                yield from self._backend.run(scripts.DELETE_OLDER, [key], time)
            else:
                return not isinstance((yield from self._delete([key]))[0], UnavailableError)
        except UnavailableError:
            return False
        except Exception:  # Another attempt would fail too, and with it each read of this key.
            log.exception("The client has failed in the background, so %r may be outdated.", key)
        return True

    def catch_up(self, key: bytes) -> Steps[bool]:
        """Do the tasks that a key awaits. Return whether Redis has confirmed them."""
        for task in list(self.outdated.get(key, {}).values()):
            yield from self._backend.settle()
            if not (yield from task.origin(self._attempt(key, task))):
                return False
            self._forget(key, task)
        return True

    def keep_time(self) -> Steps[None]:
        """Wait for what would have been done by now, if the clock had not jumped."""
        return self._scheduler.catch_up(self._backend.timeout)

    # These do not block, so a caller that is being cancelled can use them.

    def delete_later(self, key: bytes) -> None:
        """Delete an entry as soon as possible. Until then, this process does not read it."""
        self._add(key, _Task(self._backend.origin()))

    def release_later(self, key: bytes, owner: str) -> None:
        """Release a lease as soon as possible, if ``owner`` holds it."""
        if owner:
            self._add(key, _Task(self._backend.origin(), owner=owner))

    def _add(self, key: bytes, task: _Task) -> None:
        with self._lock:
            tasks = self.outdated.setdefault(key, {})
            if task.time >= tasks.get(task.name, task).time:
                tasks[task.name] = task
            if len(tasks) > _MAX_TASKS:  # A lease also ends by itself, so its release goes first.
                del tasks[max(tasks.values(), key=lambda each: bool(each.owner)).name]
            self.outdated.move_to_end(key)
            overflows = len(self.outdated) > _MAX_PENDING
            if overflows:
                self.outdated.popitem(last=False)  # the most likely one to have expired
            is_first = overflows and not self._has_overflowed
            self._has_overflowed = overflows
        if is_first:
            log.warning("Too many keys await deletion. The oldest stay until they expire.")
        self._tier.discard([key])
        self._repair_after(0)

    def delete_again(self, key: bytes, seconds: float) -> None:
        """Call ``delete_later`` after a time."""

        def delete() -> Steps[None]:
            yield from ()  # A job must be a generator.
            self.delete_later(key)

        if len(self._scheduler) < _MAX_PENDING:
            self._scheduler.later(seconds, delete)

    def _repair_after(self, seconds: float) -> None:
        with self._lock:
            if self.outdated and not self._is_repairing:
                self._is_repairing = True
                self._scheduler.later(seconds, self._repair)

    def _repair(self) -> Steps[None]:
        """Try all pending tasks, but skip a node after its first failure."""
        with self._lock:
            keys = list(self.outdated)
        failed_nodes = set()
        try:
            for key in keys:
                node = self._backend.node_of(key)
                if node not in failed_nodes and not (yield from self.catch_up(key)):
                    failed_nodes.add(node)
        finally:
            self._is_repairing = False
        self._repair_after(max(self._backend.retry_after, POLL) if failed_nodes else 0)

    def stop(self) -> None:
        """End the background work; ``flush`` should follow."""
        self._scheduler.close()

    def flush(self) -> Steps[None]:
        """Make a last attempt at what is pending."""
        yield from self._repair()
        tasks = list(self.outdated.values())
        if count := sum(any(not owner for _, owner in each) for each in tasks):
            log.warning("%d outdated keys stay in Redis until they expire.", count)
