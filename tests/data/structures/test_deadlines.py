"""Deadlines, compared with a model: a dict with linear search."""

from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, rule

from pyredis.data.structures.deadlines import Deadlines

names = st.integers(0, 12).map(lambda number: b"n%d" % number)
times = st.integers(0, 30)


class DeadlinesModel(RuleBasedStateMachine):
    """A Hypothesis state machine that compares every method of ``Deadlines`` with a dict."""

    def __init__(self) -> None:
        super().__init__()
        self.deadlines = Deadlines()
        self.model: dict[bytes, int] = {}

    @rule(name=names, when_ms=times)
    def set(self, name: bytes, when_ms: int) -> None:
        self.deadlines.set(name, when_ms)
        self.model[name] = when_ms

    @rule(name=names)
    def discard(self, name: bytes) -> None:
        assert self.deadlines.discard(name) == (self.model.pop(name, None) is not None)

    @rule(now_ms=times, count=st.integers(0, 5))
    def due(self, now_ms: int, count: int) -> None:
        found = self.deadlines.due(now_ms, count)
        gone = sorted(when_ms for when_ms in self.model.values() if when_ms <= now_ms)
        assert [self.model.pop(name) for name in found] == gone[:count]

    @rule()
    def copy(self) -> None:
        self.deadlines, old = self.deadlines.copy(), self.deadlines
        old.set(b"another", 1)

    @invariant()
    def holds(self) -> None:
        self.deadlines._check()
        assert self.deadlines.when == self.model
        assert len(self.deadlines) == len(self.model)
        assert self.deadlines.next_ms() == min(self.model.values(), default=None)


DeadlinesModel.TestCase.settings = settings(
    max_examples=60, stateful_step_count=30, deadline=None, derandomize=True
)
TestDeadlinesModel = DeadlinesModel.TestCase


def test_frequently_changed_deadline_leaves_few_stale_entries() -> None:
    deadlines = Deadlines()
    for when_ms in range(10_000):
        deadlines.set(b"a", when_ms)
    deadlines._check()
    assert deadlines.due(10_000, 5) == [b"a"]
    assert deadlines.next_ms() is None
