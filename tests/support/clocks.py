"""A clock for code that limits its own running time."""

from pyredis.base.interfaces.system import ManualClock


class TickingClock(ManualClock):
    """A clock whose monotonic time also advances by ``step_us`` on every read."""

    def __init__(self, step_us: int = 1000) -> None:
        super().__init__()
        self.step_us = step_us
        self.spent_us = 0

    def monotonic_ns(self) -> int:
        self.spent_us += self.step_us
        return super().monotonic_ns() + self.spent_us * 1000
