"""``Cache`` and ``AsyncCache``: the blocking and the asyncio interface to ``logic.py``."""

from collections.abc import Awaitable, Callable
from typing import Any, Self, TypeVar, cast, overload

from pyredis.caching.logic import Loader, Logic, Writer
from pyredis.caching.steps import TaskDriver, ThreadDriver

T = TypeVar("T")


class Cache(Logic[ThreadDriver]):
    """A cache in Redis, which threads may share. ``options`` override fields of its ``Policy``."""

    _new_driver = ThreadDriver
    _is_async = False

    def get(self, key: str, loader: Callable[[], T], **options: float) -> T:
        """Return a key's value. On a miss, one caller runs ``loader()`` while the others wait.

        The result is always a deserialized copy, so it has the loader's type only if the serializer
        preserves that type: JSON turns a tuple into a list. Works without Redis. Raises what the
        loader raises, OverloadError, or SerializationError.
        """
        return cast("T", self._driver.run(self._get(key, loader, options)))

    def set(self, key: str, value: Any, **options: float) -> bool:
        """Cache a value. Return False if Redis did not confirm; the key is then deleted later."""
        return self._driver.run(self._set(key, value, options))

    def invalidate(self, key: str) -> bool:
        """Delete a value, and keep running loaders from storing theirs.

        Return False if Redis did not confirm; the deletion is then retried in the background.
        """
        return self._driver.run(self._invalidate(key))

    def write_through(self, key: str, value: Any, writer: Writer, **options: float) -> None:
        """Call ``writer(key, value)``, and cache the value if it succeeds. Works without Redis."""
        self._driver.run(self._write_through(key, value, writer, options))

    def write_behind(self, key: str, value: Any, **options: float) -> None:
        """Queue a write for ``drain``, and cache the value.

        Raises UnavailableError if Redis did not confirm. The write may then be queued or not.
        """
        self._driver.run(self._write(key, value, None, options))

    def drain(self, writer: Writer, limit: int = 1000) -> int:
        """Call ``writer(key, value)`` for up to ``limit`` queued writes, and return their number.

        Writes are applied in order, each at least once. Returns 0 while another worker is active.
        Raises UnavailableError or what the writer raises; the write then stays in the queue.
        """
        return self._driver.run(self._drain(writer, limit))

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
    async def get(self, key: str, loader: Callable[[], Awaitable[T]], **options: float) -> T: ...

    @overload
    async def get(self, key: str, loader: Callable[[], T], **options: float) -> T: ...

    async def get(self, key: str, loader: Loader, **options: float) -> Any:
        """See ``Cache.get``. If the loading caller is cancelled, a waiting one takes over."""
        return await self._driver.run(self._get(key, loader, options))

    async def set(self, key: str, value: Any, **options: float) -> bool:
        """See ``Cache.set``."""
        return await self._driver.run(self._set(key, value, options))

    async def invalidate(self, key: str) -> bool:
        """See ``Cache.invalidate``."""
        return await self._driver.run(self._invalidate(key))

    async def write_through(self, key: str, value: Any, writer: Writer, **options: float) -> None:
        """See ``Cache.write_through``."""
        await self._driver.run(self._write_through(key, value, writer, options))

    async def write_behind(self, key: str, value: Any, **options: float) -> None:
        """See ``Cache.write_behind``."""
        await self._driver.run(self._write(key, value, None, options))

    async def drain(self, writer: Writer, limit: int = 1000) -> int:
        """See ``Cache.drain``."""
        return await self._driver.run(self._drain(writer, limit))

    async def close(self) -> None:
        """See ``Cache.close``."""
        await self._driver.run(self._close())

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.close()
