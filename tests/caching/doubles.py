"""A clock and a driver that let a test of ``pyredis.caching`` decide when things happen."""

from pyredis.caching.steps import ThreadDriver

NOW_MS = 1_800_000_000_250


class Clock:
    """Replaces the module ``time``."""

    def __init__(self):
        self.now = 0.0

    def monotonic(self):
        return self.now


class ManualDriver(ThreadDriver):
    """Keeps background work until ``join``. A sleep moves the clock, and calls ``on_sleep``."""

    def __init__(self, clock):
        super().__init__()
        self.clock = clock
        self.background = []
        self.sleeps = []
        self.on_sleep = lambda: None

    def sleep(self, seconds):
        assert len(self.sleeps) < 1000, "the wait does not end"
        self.sleeps.append(seconds)
        self.clock.now += seconds
        self.on_sleep()

    def spawn(self, steps):
        self.background.append(steps)

    def join(self):
        while self.background:
            self.run(self.background.pop(0))
