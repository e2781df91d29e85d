"""A clock and a driver that let a test of ``pyredis.caching`` decide when things happen."""

from pyredis.caching.steps import ThreadDriver, ThreadFuture

NOW_MS = 1_800_000_000_250


class Clock:
    """Replaces the module ``time``."""

    def __init__(self):
        self.now = self.cpu = 0.0

    def monotonic(self):
        return self.now

    def process_time(self):
        return self.cpu


class ManualDriver(ThreadDriver):
    """Keeps background work until ``join``. A sleep moves the clock, and calls ``on_sleep``.

    Commands run at once, and scheduled jobs only in ``advance``.
    """

    def __init__(self, clock):
        super().__init__()
        self.clock = clock
        self.background = []
        self.schedulers = []
        self.sleeps = []
        self.on_sleep = lambda: None

    def sleep(self, seconds):
        assert len(self.sleeps) < 1000, "the wait does not end"
        self.sleeps.append(seconds)
        self.clock.now += seconds
        self.on_sleep()

    def start(self, function):
        call = ThreadFuture()
        try:
            call.set_result(function())
        except BaseException as error:
            call.set_result(None, error)
        return call

    def spawn(self, steps):
        is_scheduler = steps.__qualname__.startswith("Scheduler")
        (self.schedulers if is_scheduler else self.background).append(steps)

    def advance(self, seconds=0):
        """Move the clock, and run the scheduled jobs that are due."""
        self.clock.now += seconds
        for steps in self.schedulers:
            self.run(self._until_idle(steps))

    def _until_idle(self, steps):
        resume, outcome = steps.send, None
        while True:
            try:
                step = resume(outcome)
            except StopIteration:
                return
            is_alarm = step.func == self.wait and steps.gi_yieldfrom is None
            if is_alarm and step.args[1] and not step.args[0].done():
                return
            try:
                resume, outcome = steps.send, (yield step)
            except Exception as error:
                resume, outcome = steps.throw, error

    def join(self):
        while self.background:
            yield from self.background.pop(0)
