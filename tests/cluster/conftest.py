"""The fixtures that the tests of atomic slot migration share."""

import pytest

from tests.cluster.migration_group import Shards


@pytest.fixture
def shards() -> Shards:
    return Shards()


@pytest.fixture
def replicated() -> Shards:
    return Shards(replicas=True)
