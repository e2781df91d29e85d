"""For generated calls, changes and faults, a cached function returns what the plain one would.

The model is a table of rows, each with the history of its values. A read may return a value that
was current within the staleness that the read asked for, but none from before a change that the
cache has confirmed.
"""

import datetime
import http
import random
import threading
from contextlib import suppress
from decimal import Decimal

import pytest
import redis

from pyredis.caching import UnavailableError, cached

NOON = datetime.datetime(2000, 1, 1, 12, tzinfo=datetime.UTC)
EQUAL_ARGUMENTS = [
    [7, 7.0, Decimal(7), Decimal("7.00")],
    [0.0, -0.0, 0],
    [NOON, NOON.astimezone(datetime.timezone(datetime.timedelta(hours=13)))],
    [{"a": 1, "b": 2}, {"b": 2, "a": 1}],
    [[{1}], [frozenset([1])], [{1.0}]],
    ["GET", http.HTTPMethod.GET],
    [200, http.HTTPStatus.OK, 200.0],
]
ROWS = ["a", "b"]
FAILURE = "ERR injected failure"


class Model:
    """Two processes in front of one table, and a network that can fail or repeat commands."""

    def __init__(self, seed, server, manual):
        self.random, self.server, self.now = random.Random(seed), server, 0
        self.arguments = self.random.choice(EQUAL_ARGUMENTS)
        self.table = dict.fromkeys(ROWS, 0)
        self.last_value = 0
        # For each row, the values that a read may return, and when each was replaced.
        self.allowed = {row: {0: None} for row in ROWS}
        self.final = {row: {0} for row in ROWS}  # what the table may hold once the queue is empty
        self.local = threading.local()
        self.local.language = "de"
        self.sent, self.raw = [], server.client(retry=None)
        self.manual = manual
        self.processes = [self.new_process(), self.new_process()]

    def new_process(self):
        client = self.server.client(retry=None)
        execute = client.execute_command

        def record(*command, **options):
            reply = execute(*command, **options)
            self.sent.append(command)
            return reply

        client.execute_command = record
        return self.manual(client, retry_after=0, lease=0.001, wait=0.05)

    @property
    def cache(self):
        return self.random.choice(self.processes)[0]

    def pass_time(self, seconds):
        self.now += seconds
        self.server.time.advance(seconds=seconds)

    def new_value(self, row):
        self.last_value += 1
        self.allowed[row][self.last_value] = None
        return self.last_value

    def check(self, row, value, staleness):
        assert value in self.allowed[row], "a value from before a confirmed change"
        replaced_at = self.allowed[row][value]
        assert replaced_at is None or self.now - replaced_at <= staleness, "older than asked for"

    def confirm(self, row, value):
        self.allowed[row] = {value: None}

    def read_table(self, row):
        value = self.table[row]
        if self.random.random() < 0.2:  # while the loader runs
            self.change(row)
            self.repeat_old_command()
        return value

    def options(self):
        stale = self.random.choice([0, 0, 30])
        return {"ttl": self.random.choice([5, 300]), "stale_while_revalidate": stale}

    def run_background(self):
        for _, runtime in self.processes:
            runtime.advance()

    def repeat_old_command(self):
        """Deliver a command again: the client has retried it, and the first copy was delayed."""
        self.pass_time(0.002)
        for command in self.random.sample(self.sent[-20:], min(len(self.sent), 4)):
            with suppress(redis.ResponseError):
                self.raw.execute_command(*command, NEVER_DECODE=True)

    def fail(self):
        times = self.random.randint(1, 3)
        self.server.faults.fail_next(FAILURE, command="EVALSHA", times=times, optional=True)

    def wait(self):
        self.pass_time(self.random.choice([1, 7, 7, 7, 40, 101]))

    def restart_process(self):
        """Replace a process by one that knows nothing of its pending invalidations."""
        self.processes[self.random.randrange(2)] = self.new_process()


class Functions(Model):
    """A cached function of a row and one more argument. The program changes the table itself."""

    def function(self, cache, **options):
        @cached(cache, name="f", **options)
        def plain(row, argument):
            return [self.read_table(row), repr(argument), getattr(self.local, "language", "en")]

        return plain

    def call(self, tags=None):
        row = self.random.choice(ROWS)
        # Mostly the same argument, or there would hardly be a hit.
        argument = self.random.choice(self.arguments + self.arguments[:1] * 20)
        options, before = self.options(), dict(self.allowed[row])
        tags = [row] if tags is None else tags
        value, text, language = self.function(self.cache, tags=tags, **options)(row, argument)
        assert (text, language) == (repr(argument), "de")
        if tags and value not in self.allowed[row]:  # unless it was replaced during the call
            assert value in before, "a value from before a confirmed change"
            assert before[value] is None or self.now - before[value] <= sum(options.values()) + 1
        elif tags:
            self.check(row, value, sum(options.values()) + 1)

    def call_without_tags(self):
        self.call(tags=[])

    def change(self, row=None):
        row = row or self.random.choice(ROWS)
        self.allowed[row][self.table[row]] = self.now
        self.table[row] = self.new_value(row)
        with suppress(UnavailableError):
            match self.random.randrange(3):
                case 0:
                    self.cache.invalidate_tag(row)
                case 1:
                    self.function(self.cache).invalidate(row, self.random.choice(self.arguments))
                case 2:
                    return  # only the TTL limits the staleness
            self.confirm(row, self.table[row])

    def steps(self):
        return [self.call] * 6 + [self.call_without_tags, self.change] * 3 + [self.wait] * 2

    def finish(self):
        pass


class Writes(Model):
    """Rows that change only through the cache, directly or by its queue."""

    def read_table(self, row):
        return self.table[row]

    def write(self):
        row = self.random.choice(ROWS)
        value = self.new_value(row)
        self.final[row].add(value)
        with suppress(UnavailableError):
            if self.random.random() < 0.5:
                self.cache.write_through(row, value, self.table.__setitem__)
            else:
                self.cache.write_behind(row, value)
            self.confirm(row, value)
            self.final[row] = {value}

    def drain(self, limit=2):
        with suppress(UnavailableError):
            self.cache.drain(lambda row, value, _: self.table.update({row: value}), limit)

    def read(self):
        if self.random.random() < 0.5:
            found = self.cache.get_many(ROWS, lambda rows: {row: self.table[row] for row in rows})
        else:
            found = {row: self.cache.get(row, lambda row=row: self.table[row]) for row in ROWS}
        for row, value in found.items():
            if value != self.table[row]:  # the plain function's, which may lack a queued write
                self.check(row, value, 0)

    def steps(self):
        return [self.write] * 4 + [self.read] * 3 + [self.drain, self.wait, self.repeat_old_command]

    def finish(self):
        for _ in range(100):  # until the injected failures are used up
            self.pass_time(1)
            self.drain(1000)
            with suppress(UnavailableError):
                if not self.cache.backlog():
                    break
        assert all(self.table[row] in self.final[row] for row in ROWS), "a write was overwritten"


@pytest.mark.sample(6)
@pytest.mark.parametrize("kind", [Functions, Writes])
@pytest.mark.parametrize("seed", range(20))
def test_a_cached_function_returns_what_the_plain_one_would(stopped_server, manual, kind, seed):
    model = kind(seed, stopped_server, manual)
    faults = [model.fail, model.repeat_old_command, model.restart_process, model.run_background]
    for _ in range(150):
        model.random.choice(model.steps() + faults)()
        model.pass_time(0.002)  # so that an abandoned lease ends
    model.finish()
