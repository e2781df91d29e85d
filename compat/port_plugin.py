"""A pytest plugin that redirects the fixed port of fakeredis' test suite to ``COMPAT_PORT``."""

import os
from typing import Any, Final

import redis.connection

FIXED_PORT: Final = 6390


def pytest_configure() -> None:
    """Replace the port in each new synchronous connection."""
    original = redis.connection.Connection.__init__

    def redirected(self: Any, *args: Any, **options: Any) -> None:
        original(self, *args, **options)
        if self.port == FIXED_PORT:
            self.port = int(os.environ["COMPAT_PORT"])

    redis.connection.Connection.__init__ = redirected
