"""A clock and a runtime that let a test of ``pyredis.caching`` decide when things happen."""

from pyredis.caching.runtime import Scheduler, ThreadFuture, Threads, run

NOW_MS = 1_800_000_000_250


class Clock:
    """Replaces the module ``time``."""

    def __init__(self):
        self.now = self.cpu = 0.0

    def monotonic(self):
        return self.now

    def process_time(self):
        return self.cpu


class ManualRuntime(Threads):
    """Runs commands at once, and scheduled jobs only in ``advance``.

    A sleep moves the clock, and calls ``on_sleep``.
    """

    def __init__(self, clock):
        self.clock = clock
        self.schedulers = {}
        self.sleeps = []
        self.on_sleep = lambda: None

    async def sleep(self, seconds):
        assert len(self.sleeps) < 1000, "the wait does not end"
        self.sleeps.append(seconds)
        self.clock.now += seconds
        self.on_sleep()

    async def send_until(self, command, period, is_overdue):
        return command()

    def start(self, job, context):
        future = ThreadFuture()
        if isinstance(owner := getattr(getattr(job, "func", None), "__self__", None), Scheduler):
            self.schedulers[owner] = None
            future.set_result(None)
            return future
        try:
            future.set_result(context.run(run, job()))
        except BaseException as error:
            future.set_result(None, error)
        return future

    def advance(self, seconds=0):
        """Move the clock, and run the scheduled jobs that are due."""
        self.clock.now += seconds
        for scheduler in list(self.schedulers):
            while run(scheduler.run_next()):
                pass
