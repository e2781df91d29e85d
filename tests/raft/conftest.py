"""The fixture of the tests on a simulated group."""

from collections.abc import Iterator

import pytest

from tests.raft.rig import Rig


@pytest.fixture
def rig() -> Iterator[Rig]:
    group = Rig()
    yield group
    assert not group.violations
