"""A sample of ``python -m tests.soak search``, and the proof that it notices faults."""

import pytest

from tests.soak.search.run import GROUPS, Disagreement, run

pytestmark = pytest.mark.slow

SEARCH = "pyredis.modules.search"
NEEDED = [
    "pyredis.data.keyspace.observers.Relay.changed",
    "pyredis.node.search.Search.saved",
    "pyredis.data.keyspace.observers.Relay.removed",
    f"{SEARCH}.catalog.Catalog.database_swapped",
    f"{SEARCH}.catalog.Catalog._scan",
    f"{SEARCH}.live_index.LiveIndex._set_deadline",
]


@pytest.mark.parametrize("kind", GROUPS)
def test_the_reference_agrees(kind: str) -> None:
    assert run(kind, seed=1, steps=500)["queries with hits"] > 20


@pytest.mark.parametrize("method", NEEDED, ids=lambda name: name.rpartition(".")[2])
def test_the_reference_notices_a_method_that_does_nothing(
    method: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(method, lambda *arguments: None)
    with pytest.raises(Disagreement):
        run("rdb", seed=1, steps=2500)


def test_the_reference_notices_numbers_that_are_not_indexed(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(f"{SEARCH}.indexes.ordered.OrderedIndex.add", lambda *arguments: iter(()))
    with pytest.raises(Disagreement):
        run("rdb", seed=1, steps=2500)
