"""Files and payloads are exchanged with the system's redis-server, which is usually older."""

import pytest

from tests.support import RedisProcess


@pytest.fixture(scope="package")
def real_redis(system_redis: RedisProcess) -> RedisProcess:
    return system_redis
