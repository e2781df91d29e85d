"""Files and payloads are exchanged with the system's redis-server, which is usually older."""

from __future__ import annotations

import pytest

from tests.support import RealRedis


@pytest.fixture(scope="package")
def real_redis(system_redis: RealRedis) -> RealRedis:
    return system_redis
