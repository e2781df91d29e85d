"""``Cache`` and ``AsyncCache``: the blocking and the asyncio interface to ``logic.py``."""

from collections.abc import Awaitable, Callable, Iterable
from typing import Any, Self, TypeVar, Unpack, overload

from pyredis.caching.logic import Loader, Logic, Writer
from pyredis.caching.policy import Options
from pyredis.caching.steps import TaskDriver, ThreadDriver

T = TypeVar("T")
BulkLoader = Callable[[list[str]], Any]
QueueWriter = Callable[[str, Any, int], Any]
ErrorHandler = Callable[[str, Any, Exception], Any]


class Cache(Logic[ThreadDriver]):
    """A cache in Redis, which threads may share. ``options`` override fields of its ``Policy``."""

    _new_driver = ThreadDriver
    _is_async = False

    @overload
    def get(self, key: str, loader: Callable[[], T], **options: Unpack[Options]) -> T: ...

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

        Without a loader, a miss returns ``default``. The result is always a deserialized copy.
        Works without Redis. Raises what the loader raises, OverloadError, or SerializationError.
        """
        return self._driver.run(self._get(key, loader, default, options))

    def get_many(
        self, keys: Iterable[str], loader: BulkLoader | None = None, **options: Unpack[Options]
    ) -> dict[str, Any]:
        """Return the values of several keys, by key. Without a loader, misses are left out.

        ``loader`` gets a list of the missing keys that nobody else is loading, and returns a dict.
        A key that it leaves out has the value None.
        """
        return self._driver.run(self._get_many(keys, loader, options))

    def set(self, key: str, value: Any, **options: Unpack[Options]) -> bool:
        """Cache a value. Return False if Redis did not confirm; the key is then deleted later."""
        return self._driver.run(self._write(key, value, None, options))

    def invalidate(self, key: str) -> bool:
        """Delete a value, and keep running loaders from storing theirs.

        Return False if Redis did not confirm; the deletion is then retried in the background.
        """
        return self._driver.run(self._invalidate(key))

    def invalidate_tag(self, tag: str) -> bool:
        """Like ``invalidate``, for all values with this tag. It takes one command."""
        return self._driver.run(self._invalidate_tag(tag))

    def clear(self, prefix: str = "") -> bool:
        """Like ``invalidate``, for all keys that begin with ``prefix``. Queued writes stay.

        It scans all keys of the server, and raises UnavailableError if it cannot.
        """
        return self._driver.run(self._clear(prefix))

    def write_through(
        self, key: str, value: Any, writer: Writer, **options: Unpack[Options]
    ) -> None:
        """Call ``writer(key, value)``, and cache the value if it succeeds. Works without Redis."""
        self._driver.run(self._write_through(key, value, writer, options))

    def write_behind(self, key: str, value: Any, **options: Unpack[Options]) -> None:
        """Queue a write for ``drain``, and cache the value. ``DELETED`` queues a deletion.

        Raises EvictableQueueError if the server could evict the queue, and UnavailableError if it
        or its replicas did not confirm; the write may then be queued or not.
        """
        self._driver.run(self._write_behind(key, value, options))

    def drain(
        self, writer: QueueWriter, limit: int = 1000, on_error: ErrorHandler | None = None
    ) -> int:
        """Call ``writer(key, value, token)`` for up to ``limit`` queued writes; return how many.

        Writes are applied in order, each at least once. Later writes have greater tokens, and the
        source should refuse one with a smaller token than it has seen. Returns 0 while another
        worker is active.

        If the writer raises, the write stays first in the queue, and ``drain`` raises too. With
        ``on_error``, ``on_error(key, value, error)`` is called instead, and the write is dropped
        unless that raises. Also raises UnavailableError and LostLeaseError.
        """
        return self._driver.run(self._drain(writer, limit, on_error))

    def backlog(self) -> int:
        """Return the number of queued writes. Raises UnavailableError."""
        return self._driver.run(self._queue.size())

    def close(self) -> None:
        """Wait for background refreshes, and stop the other background work."""
        self._driver.run(self._close())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()


class AsyncCache(Logic[TaskDriver]):
    """``Cache`` for one asyncio event loop. Loaders and writers may return awaitables."""

    _new_driver = TaskDriver
    _is_async = True

    @overload
    async def get(
        self, key: str, loader: Callable[[], Awaitable[T]], **options: Unpack[Options]
    ) -> T: ...

    @overload
    async def get(self, key: str, loader: Callable[[], T], **options: Unpack[Options]) -> T: ...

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
        return await self._driver.run(self._get(key, loader, default, options))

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
