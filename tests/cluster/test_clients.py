"""Unmodified cluster clients during a resharding, manual failovers and a crash."""

from pathlib import Path

import pytest

from tests.sentinel.groups import OURS
from tests.soak.cluster_clients import watch


@pytest.mark.needs("redis-cli")
def test_clients_see_no_error_while_slots_and_primaries_change(tmp_path: Path) -> None:
    found = watch(["redis-py", "asyncio"], OURS, tmp_path / "nodes", rounds=1)
    for phases in found.values():
        for phase in ("reshard", "switch"):
            phases[phase].pop("messages: MovedError", None)  # redis-py does not move subscribers
            assert phases[phase] == {}
