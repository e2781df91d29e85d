"""Changes of entries that must not be lost: invalidations, and the release of leases.

An old value stays until its TTL ends if its deletion fails, or is lost in a failover because the
new primary had not received it. So a deletion that failed is repeated until Redis confirms it, and
one that Redis has confirmed is checked again later.
"""

import threading
from collections import OrderedDict
from collections.abc import Callable
from functools import partial
from typing import Any

from pyredis.caching import scripts
from pyredis.caching.backend import Backend
from pyredis.caching.errors import UnavailableError
from pyredis.caching.steps import POLL, Driver, Scheduler, Steps, log
from pyredis.caching.tier import LocalTier

_MAX_PENDING = 100_000  # keys; limits the memory that a long outage takes
# Seconds. Redis' Sentinels demote a former primary within 20 of them, and a replica that hears
# nothing disconnects after 60.
_CHECK_AFTER = (1, 8, 16, 24, 64)


class _FailedDeletion:
    """A deletion to repeat. Each is a new object, so that a later one can be told apart."""


_Pending = _FailedDeletion | int
"""What a key awaits: a deletion, or the check of one that Redis confirmed at this time, in µs."""


class Changes:
    """Deletes entries, and does in the background what could not be done at once."""

    def __init__(self, backend: Backend, driver: Driver, tier: LocalTier) -> None:
        self.outdated: OrderedDict[bytes, _Pending] = OrderedDict()
        self._backend = backend
        self._tier = tier
        self._scheduler = Scheduler(driver)
        self._lock = threading.Lock()
        self._leases: dict[str, bytes] = {}  # the keys of leases still to be released, by owner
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
            # Without waiting for the next probe, since the program may end before it.
            for key in {self._backend.node_of(key): key for key in keys}.values():
                yield from self._backend.retry_now(key)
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
        marks = [self.outdated.get(key) for key in keys]
        replies = yield from self._backend.run_each(script, [([key], arguments) for key in keys])
        for key, mark, reply in zip(keys, marks, replies, strict=True):
            if not isinstance(reply, UnavailableError):
                self._forget(key, mark)
            if isinstance(reply, int) and len(self._scheduler) < _MAX_PENDING:  # the time
                for seconds in _CHECK_AFTER:
                    self._scheduler.later(seconds, partial(self._check, key, reply))
        return replies

    def _forget(self, key: bytes, mark: _Pending | None) -> None:
        with self._lock:
            if self.outdated.get(key) is mark:  # no other change has failed in the meantime
                self.outdated.pop(key, None)

    def _check(self, key: bytes, deleted_at: int) -> Steps[None]:
        try:
            yield from self._backend.run(scripts.DELETE_OLDER, [key], deleted_at)
        except UnavailableError:  # perhaps the very failover that has lost the deletion
            with self._lock:
                mark = self.outdated.get(key, 0)
                if not isinstance(mark, _FailedDeletion):
                    self.outdated[key] = max(mark, deleted_at)
            self._repair_after(0)

    def catch_up(self, key: bytes) -> Steps[bool]:
        """Make the deletion or the check that a key awaits. Return whether Redis confirmed it."""
        mark = self.outdated.get(key)
        if mark is None:
            return True
        if isinstance(mark, _FailedDeletion):
            (reply,) = yield from self._delete([key])
            return not isinstance(reply, UnavailableError)
        try:
            yield from self._backend.run(scripts.DELETE_OLDER, [key], mark)
        except UnavailableError:
            return False
        self._forget(key, mark)
        return True

    # These three do not block, so a caller that is being cancelled can use them.

    def delete_later(self, key: bytes) -> None:
        """Delete an entry as soon as possible. Until then, this process does not read it."""
        with self._lock:
            self.outdated[key] = _FailedDeletion()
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

    def release_later(self, key: bytes, owner: str) -> None:
        """Release a lease as soon as possible, if ``owner`` holds it."""
        with self._lock:
            if len(self._leases) < _MAX_PENDING:  # a lease also expires by itself
                self._leases[owner] = key
        self._repair_after(0)

    def _repair_after(self, seconds: float) -> None:
        with self._lock:
            if (self.outdated or self._leases) and not self._is_repairing:
                self._is_repairing = True
                self._scheduler.later(seconds, self._repair)

    def _repair(self) -> Steps[None]:
        """Try all pending releases and deletions, but skip a node after its first failure."""
        tasks: list[tuple[bytes, Callable[[bytes], Steps[bool]]]]
        with self._lock:
            tasks = [
                (key, partial(self._release, owner=owner)) for owner, key in self._leases.items()
            ]
            tasks += [(key, self.catch_up) for key in self.outdated]
        failed_nodes = set()
        try:
            yield from self._backend.settle()
            for key, attempt in tasks:
                node = self._backend.node_of(key)
                if node not in failed_nodes and not (yield from attempt(key)):
                    failed_nodes.add(node)
        finally:
            self._is_repairing = False
        self._repair_after(max(self._backend.retry_after, POLL) if failed_nodes else 0)

    def _release(self, key: bytes, owner: str) -> Steps[bool]:
        """Release a lease. Return whether Redis confirmed it."""
        try:
            yield from self._backend.run(scripts.RELEASE, [key], owner, "interrupted", 0)
        except UnavailableError:
            return False
        with self._lock:
            self._leases.pop(owner, None)
        return True

    def stop(self) -> None:
        """End the background work; ``flush`` should follow."""
        self._scheduler.close()

    def flush(self) -> Steps[None]:
        """Make a last attempt at what is pending."""
        yield from self._repair()
        if self.outdated:
            log.warning("%d outdated keys stay in Redis until they expire.", len(self.outdated))
