"""Changing values: invalidation, write-through and write-behind.

Each change begins by removing the old value. If Redis does not confirm that, other processes could
go on reading it, and nothing can record the change for them, so the caller gets an exception.
"""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, Final

from pyredis.caching import scripts
from pyredis.caching.errors import UnavailableError
from pyredis.caching.logic import Logic
from pyredis.caching.policy import Options, check_number, check_writer, milliseconds, override
from pyredis.caching.request import Request, new_token
from pyredis.caching.steps import FAILURES, Driver, Steps

Writer = Callable[[str, Any], Any]


class _Deleted:
    def __repr__(self) -> str:
        return "DELETED"


DELETED: Final = _Deleted()
"""The value that the writer of ``drain`` gets for a queued deletion."""

_WRITTEN = -1  # the cost of a value that no loader produced


class Writing[D: Driver](Logic[D]):
    """The methods of a cache that change values."""

    def _invalidate(self, key: str) -> Steps[bool]:
        yield from self._changes.delete(self._key(key))
        return True

    def _invalidate_tag(self, tag: str) -> Steps[bool]:
        yield from self._changes.delete(self._tags.key(tag))
        return True

    def _clear(self, prefix: str) -> Steps[bool]:
        found = yield from self._backend.scan(self._key(prefix))
        self._tier.discard(None)  # after a flush, its message may still be on its way
        yield from self._changes.delete_all(
            [key for key in found if not key.startswith(self._own_keys)]
        )
        return True

    def _write(
        self, key: str, value: Any, write: Callable[[bytes], Steps[None]] | None, options: Options
    ) -> Steps[bool]:
        """Remove a key's value, pass the new data to ``write``, if given, and then cache it."""
        request = self._request(key, self._terms(options))
        request.token = new_token()
        data = self._encode(value)
        lifetimes = request.policy.lifetimes_ms(value)
        reply = None
        try:
            with self._leased([request]):
                with suppress(UnavailableError):
                    yield from self._begin_write(request)
                if write is not None:
                    yield from write(data)
                if request.generation:
                    role = "loader" if write is None else "writer"
                    arguments = role, request.generation, data, request.tags, "", _WRITTEN
                    with suppress(UnavailableError):
                        reply = yield from self._backend.run(
                            scripts.STORE, [request.key], *arguments, *lifetimes
                        )
        except FAILURES:
            self._changes.delete_later(request.key)  # the source may or may not have changed
            raise
        finally:
            self._tier.discard([request.key])
        if reply is None:
            yield from self._changes.delete(request.key)
        elif reply == scripts.FOREIGN:
            self._log_foreign(request.key)
        return reply not in (None, scripts.FOREIGN)

    def _begin_write(self, request: Request) -> Steps[None]:
        """Remove the value and take the lease. Afterwards the request may store a new one."""
        lease_ms = milliseconds(request.policy.lease)
        began_at = yield from self._changes.delete(
            request.key, scripts.BEGIN_WRITE, request.token, lease_ms
        )
        yield from self._backend.check_origin(request.key, request.token)
        versions = yield from self._tags.versions(request.policy.tags)
        if (tags := versions.record(request.policy.tags)) is not None:
            request.tags = tags
            request.generation = f"{request.token}{began_at}".encode()

    def _write_through(self, key: str, value: Any, writer: Writer, options: Options) -> Steps[bool]:
        policy = override(self.policy, options)

        def write(data: bytes) -> Steps[None]:
            queued = None
            with suppress(UnavailableError):
                queued = yield from self._queue.latest([key])
            try:
                yield partial(writer, key, value)
            except FAILURES:
                # The source may still commit, as after a timeout, or in the thread of a cancelled
                # task. What others load until then is the old value.
                for delay in (policy.lease, 10 * policy.lease):
                    self._changes.delete_again(self._key(key), delay)
                raise
            if queued is None and (yield from self._queue.has_been_used()):
                raise UnavailableError(f"A queued write of {key!r} may overwrite this one.")
            # A worker may be applying the older write right now, so it cannot be taken back.
            if queued:
                yield from self._queue.append(key, data, policy.replicas)

        check_writer(writer)
        return self._write(key, value, write, options)

    def _write_behind(self, key: str, value: Any, options: Options) -> Steps[bool]:
        def append(data: bytes) -> Steps[None]:
            replicas = options.get("replicas", self.policy.replicas)
            return self._queue.append(key, None if value is DELETED else data, replicas)

        return self._write(key, None if value is DELETED else value, append, options)

    def _drain(
        self, writer: Callable[..., Any], limit: int, on_error: Callable[..., Any] | None
    ) -> Steps[int]:
        def apply(key: str, data: bytes | None, token: int) -> Steps[None]:
            value: Any = data
            try:
                value = DELETED if data is None else self._decode(data)
                yield partial(writer, key, value, token)
            except Exception as error:
                if on_error is None:
                    raise
                yield partial(on_error, key, value, error)
                dropped.append(self._key(key))
            yield from self._backend.run(scripts.DELETE_LOADED, [self._key(key)], is_vital=True)
            self._tier.discard([self._key(key)])

        check_writer(writer)
        check_number("limit", limit, 1)
        dropped: list[bytes] = []
        # The dropped values are deleted last, since until then a loader finds them in the queue.
        try:
            count = yield from self._queue.drain(apply, limit, self.policy.lease)
        except FAILURES:
            for key in dropped:
                self._changes.delete_later(key)
            raise
        yield from self._changes.delete_all(dropped)
        return count
