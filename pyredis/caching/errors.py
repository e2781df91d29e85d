"""The errors of a cache. An exception from a loader or a writer reaches the caller unchanged."""


class CacheError(Exception):
    """The base class of the cache's own errors."""


class UnavailableError(CacheError):
    """An operation that requires Redis failed, or its outcome is unknown."""


class EvictableQueueError(CacheError):
    """A write was not queued, because the server may evict the queue, or does not say."""


class LostLeaseError(CacheError):
    """Another worker took over while a write was applied, and may have applied later ones first."""


class OverloadError(CacheError):
    """There is no value: the limit on misses was reached, or another loader took too long."""


class SerializationError(CacheError):
    """A value cannot be serialized, or bytes cannot be deserialized.

    Args:
        message: The reason.
        value: The value or the bytes. It is kept in the attribute of the same name.
    """

    def __init__(self, message: str, value: object = None) -> None:
        super().__init__(message)
        self.value = value
