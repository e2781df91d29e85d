"""``Cache`` and ``AsyncCache``: the blocking and the asyncio interface to the patterns."""

from collections.abc import Awaitable, Callable, Iterable
from typing import Any, Self, Unpack, overload

import redis.asyncio

from pyredis.caching.policy import Options
from pyredis.caching.reading import BulkLoader, Loader, Reading
from pyredis.caching.steps import TaskDriver, ThreadDriver
from pyredis.caching.writing import Writer, Writing

QueueWriter = Callable[[str, Any, int], Any]
ErrorHandler = Callable[[str, Any, Exception], Any]


class Cache(Reading[ThreadDriver], Writing[ThreadDriver]):
    """A cache in Redis, which threads may share."""

    _new_driver = ThreadDriver
    _package = redis

    @overload
    def get[T](self, key: str, loader: Callable[[], T], **options: Unpack[Options]) -> T: ...

    @overload
    def get(self, key: str, *, default: Any = None) -> Any: ...

    def get(
        self,
        key: str,
        loader: Loader | None = None,
        *,
        default: Any = None,
        **options: Unpack[Options],
    ) -> Any:
        """Return a key's value. On a miss, one caller runs ``loader()`` while the others wait.

        The result is always a deserialized copy. If Redis is unavailable, the loader is called.

        Args:
            key: The key, without the namespace.
            loader: A function without arguments that returns the value from its source.
            default: What a miss returns if there is no loader.
            **options: Fields of ``Policy`` for this call.

        Raises:
            OverloadError: ``max_misses`` is reached, or another caller's loader takes longer than
                ``wait``.
            SerializationError: The loaded value cannot be serialized and read back.
            TypeError: An argument has the wrong type, or an option is unknown.
            ValueError: The key begins with ``{#``, which is reserved, or an option is out of range.
            Exception: Whatever the loader raises, unless ``stale_if_error`` supplies a value.
        """
        request = self._request(key, self._terms(options))
        return self._driver.run(self._get(request, loader, default))

    def get_many(
        self, keys: Iterable[str], loader: BulkLoader | None = None, **options: Unpack[Options]
    ) -> dict[str, Any]:
        """Return the values of several keys, by key. Without a loader, misses are left out.

        Args:
            keys: The keys, without the namespace.
            loader: A function that gets a list of the missing keys that nobody else is loading, and
                returns a dict. A key that it leaves out has the value None.
            **options: Fields of ``Policy`` for this call.

        Raises:
            OverloadError: ``max_misses`` is reached, or another caller's loader takes longer than
                ``wait``.
            SerializationError: A loaded value cannot be serialized and read back.
            TypeError: An argument has the wrong type, an option is unknown, or the loader returns a
                key that is not a string.
            ValueError: A key begins with ``{#``, which is reserved, or an option is out of range.
            Exception: Whatever the loader raises, unless ``stale_if_error`` supplies all values.
        """
        return self._driver.run(self._get_many(keys, loader, options))

    def set(self, key: str, value: Any, **options: Unpack[Options]) -> bool:
        """Replace a key's value. Return False if Redis has not stored the new one.

        Args:
            key: The key, without the namespace.
            value: The new value.
            **options: Fields of ``Policy`` for this call.

        Raises:
            UnavailableError: The old value may still be cached, as for ``invalidate``.
            SerializationError: The value cannot be serialized. Nothing has been changed.
            TypeError: An argument has the wrong type, or an option is unknown.
            ValueError: The key begins with ``{#``, which is reserved, or an option is out of range.
        """
        return self._driver.run(self._write(key, value, None, options))

    def invalidate(self, key: str) -> bool:
        """Delete a value, and keep running loaders from storing theirs. Return True.

        Args:
            key: The key, without the namespace.

        Raises:
            UnavailableError: Redis did not confirm. The deletion is retried in the background for
                as long as this process runs.
            TypeError: The key is not a string.
            ValueError: The key begins with ``{#``, which is reserved.
        """
        return self._driver.run(self._invalidate(key))

    def invalidate_tag(self, tag: str) -> bool:
        """Like ``invalidate``, for all values with this tag. It takes one command.

        Args:
            tag: A name that was given in ``tags``.

        Raises:
            UnavailableError: Redis did not confirm, as for ``invalidate``.
            TypeError: The tag is not a string.
        """
        return self._driver.run(self._invalidate_tag(tag))

    def clear(self, prefix: str = "") -> bool:
        """Like ``invalidate``, for all keys that begin with ``prefix``. Queued writes stay.

        It scans all keys of the server, and those of a cluster twice, so that slots may move.

        Args:
            prefix: The start of the keys, without the namespace. By default all keys match.

        Raises:
            UnavailableError: The scan has failed, or Redis did not confirm a deletion.
            TypeError: The prefix is not a string.
            ValueError: The prefix begins with ``{#``, which is reserved.
        """
        return self._driver.run(self._clear(prefix))

    def write_through(
        self, key: str, value: Any, writer: Writer, **options: Unpack[Options]
    ) -> None:
        """Write a value to its source, and cache it if that succeeds.

        If an older write of the key is queued, this one is also queued, so that it comes last.

        Args:
            key: The key, without the namespace.
            value: The new value.
            writer: The function that changes the source. It is called as ``writer(key, value)``.
            **options: Fields of ``Policy`` for this call.

        Raises:
            UnavailableError: The source has the value, but Redis has failed. The old value may
                still be cached, as for ``invalidate``, or a queued write may overwrite the new one.
            EvictableQueueError: The source has the value, but a queued write will overwrite it.
            SerializationError: The value cannot be serialized. Nothing has been changed.
            TypeError: An argument has the wrong type, or an option is unknown.
            ValueError: The key begins with ``{#``, which is reserved, or an option is out of range.
            Exception: Whatever the writer raises. The key is then invalidated.
        """
        self._driver.run(self._write_through(key, value, writer, options))

    def write_behind(self, key: str, value: Any, **options: Unpack[Options]) -> None:
        """Queue a write for ``drain``, and cache the value.

        Args:
            key: The key, without the namespace.
            value: The new value, or ``DELETED`` to queue a deletion.
            **options: Fields of ``Policy`` for this call.

        Raises:
            EvictableQueueError: The server could evict the queue, so the write was not queued.
            UnavailableError: The server or its replicas did not confirm. The write may be queued or
                not.
            SerializationError: The value cannot be serialized. Nothing has been changed.
            TypeError: An argument has the wrong type, or an option is unknown.
            ValueError: The key begins with ``{#``, which is reserved, or an option is out of range.
        """
        self._driver.run(self._write_behind(key, value, options))

    def drain(
        self, writer: QueueWriter, limit: int = 1000, on_error: ErrorHandler | None = None
    ) -> int:
        """Apply queued writes to the source, and return how many have left the queue.

        Writes are applied in order, each at least once. Later writes have greater tokens, and the
        source should accept only a token that is greater than all it has seen. Returns 0 while
        another worker is active.

        Args:
            writer: The function that changes the source. It is called as
                ``writer(key, value, token)``; for a deletion, the value is ``DELETED``.
            limit: The most writes to apply.
            on_error: Is called as ``on_error(key, value, error)`` if a write fails. The write is
                then dropped, unless this function raises an exception.

        Raises:
            UnavailableError: Redis has failed. The last write may be applied again.
            LostLeaseError: Another worker has taken over during a write.
            SerializationError: A queued value cannot be deserialized, and there is no ``on_error``.
            TypeError: The writer is not callable, or a call would not run its body.
            ValueError: ``limit`` is out of range.
            Exception: Whatever ``on_error`` raises, or without it the writer. The write stays first
                in the queue.
        """
        return self._driver.run(self._drain(writer, limit, on_error))

    def backlog(self) -> int:
        """Return the number of queued writes.

        Raises:
            UnavailableError: Redis cannot be reached, or replies with an error.
        """
        return self._driver.run(self._queue.size())

    def close(self) -> None:
        """Stop the background work, after a last attempt at the pending invalidations."""
        self._driver.run(self._close())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()


class AsyncCache(Reading[TaskDriver], Writing[TaskDriver]):
    """``Cache`` for one asyncio event loop. Loaders and writers may return awaitables."""

    _new_driver = TaskDriver
    _package = redis.asyncio

    @overload
    async def get[T](
        self, key: str, loader: Callable[[], Awaitable[T]], **options: Unpack[Options]
    ) -> T: ...

    @overload
    async def get[T](self, key: str, loader: Callable[[], T], **options: Unpack[Options]) -> T: ...

    @overload
    async def get(self, key: str, *, default: Any = None) -> Any: ...

    async def get(
        self,
        key: str,
        loader: Loader | None = None,
        *,
        default: Any = None,
        **options: Unpack[Options],
    ) -> Any:
        """See ``Cache.get``. If the loading caller is cancelled, a waiting one takes over."""
        request = self._request(key, self._terms(options))
        return await self._driver.run(self._get(request, loader, default))

    async def get_many(
        self, keys: Iterable[str], loader: BulkLoader | None = None, **options: Unpack[Options]
    ) -> dict[str, Any]:
        """See ``Cache.get_many``."""
        return await self._driver.run(self._get_many(keys, loader, options))

    async def set(self, key: str, value: Any, **options: Unpack[Options]) -> bool:
        """See ``Cache.set``."""
        return await self._driver.run(self._write(key, value, None, options))

    async def invalidate(self, key: str) -> bool:
        """See ``Cache.invalidate``."""
        return await self._driver.run(self._invalidate(key))

    async def invalidate_tag(self, tag: str) -> bool:
        """See ``Cache.invalidate_tag``."""
        return await self._driver.run(self._invalidate_tag(tag))

    async def clear(self, prefix: str = "") -> bool:
        """See ``Cache.clear``."""
        return await self._driver.run(self._clear(prefix))

    async def write_through(
        self, key: str, value: Any, writer: Writer, **options: Unpack[Options]
    ) -> None:
        """See ``Cache.write_through``."""
        await self._driver.run(self._write_through(key, value, writer, options))

    async def write_behind(self, key: str, value: Any, **options: Unpack[Options]) -> None:
        """See ``Cache.write_behind``."""
        await self._driver.run(self._write_behind(key, value, options))

    async def drain(
        self, writer: QueueWriter, limit: int = 1000, on_error: ErrorHandler | None = None
    ) -> int:
        """See ``Cache.drain``."""
        return await self._driver.run(self._drain(writer, limit, on_error))

    async def backlog(self) -> int:
        """See ``Cache.backlog``."""
        return await self._driver.run(self._queue.size())

    async def close(self) -> None:
        """See ``Cache.close``."""
        await self._driver.run(self._close())

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.close()
