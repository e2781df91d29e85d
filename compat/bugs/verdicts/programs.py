"""Generates programs and their tests from random parts. Nothing here uses ``pyredis.testing``.

- There are one or two operations, idempotent or not, in a fixed or a changing order.
- The client retries, or its caller does, or neither.
- Errors are raised, swallowed or wrapped.
- The code runs in the main thread, a worker, an executor, asyncio, or a task that nobody awaits.
- The assertions are in the test, a subtest, a teardown or a plugin.
"""

import asyncio
import contextlib
import random
import threading
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from enum import Enum, auto
from typing import Any

import redis
import redis.asyncio
from redis.backoff import NoBackoff

from compat.bugs.verdicts.operations import FRAGILE, IDEMPOTENT, Operation, queue_of


class Retries(Enum):
    """Who tries again after a connection error."""

    NOBODY = auto()
    CLIENT = auto()
    CALLER = auto()


class Errors(Enum):
    """What the program does with a connection error."""

    RAISED = auto()
    SWALLOWED = auto()
    WRAPPED = auto()


class Place(Enum):
    """Where an operation runs."""

    MAIN_THREAD = auto()
    WORKER = auto()  # a thread whose exception does not reach the test
    EXECUTOR = auto()
    ASYNCIO = auto()
    TASK = auto()  # which the test cancels at the end, without asking for its result
    LOOP_EXECUTOR = auto()  # ``run_in_executor``, whose result nobody asks for


class Assertions(Enum):
    """Where the test states what must hold."""

    TEST = auto()
    SUBTEST = auto()
    TEARDOWN = auto()
    PLUGIN = auto()  # which raises nothing, and changes pytest's report


class Reader(Enum):
    """The client with which the assertions read the data."""

    EXEMPT = auto()  # it meets no faults
    RETRYING = auto()
    SAME = auto()  # the blocking client of the operation


class UnavailableError(Exception):
    """The program's own word for a connection error."""


@dataclass(frozen=True)
class Step:
    """An operation on a key, and how the program calls it."""

    key: str
    operation: Operation
    retries: Retries
    errors: Errors
    place: Place

    def __str__(self) -> str:
        return f"{self.operation}({self.retries}, {self.errors}, {self.place})"

    async def perform(self, client: Any) -> None:
        """Perform the operation once, and handle its connection error."""
        try:
            await self.operation.perform(client, self.key)
        except redis.ConnectionError as error:
            if self.errors is Errors.RAISED:
                raise
            if self.errors is Errors.WRAPPED:
                raise UnavailableError from error

    def perform_blocking(self, client: redis.Redis) -> None:
        """Like ``perform``, without an event loop."""
        with contextlib.suppress(StopIteration):
            self.perform(client).send(None)


@dataclass(frozen=True)
class Program:
    """One or two steps, and the test of their effects."""

    seed: int
    steps: tuple[Step, ...]
    has_fixed_order: bool  # otherwise it differs from run to run, as that of threads does
    assertions: Assertions
    reader: Reader

    @classmethod
    def draw(cls, seed: int) -> Program:
        """Return the program of a seed."""
        rng = random.Random(seed)
        steps = tuple(
            Step(
                key,
                rng.choice(rng.choice([IDEMPOTENT, IDEMPOTENT, FRAGILE])),
                rng.choice(list(Retries)),
                rng.choice(list(Errors)),
                rng.choice(list(Place)),
            )
            for key in ("ada", "bob")[: rng.randint(1, 2)]
        )
        has_fixed_order = len(steps) == 1 or rng.random() < 0.6
        assertions = rng.choice(list(Assertions))
        reader = Reader.EXEMPT if assertions is Assertions.TEARDOWN else rng.choice(list(Reader))
        return cls(seed, steps, has_fixed_order, assertions, reader)

    def __str__(self) -> str:
        steps = (" then " if self.has_fixed_order else " and ").join(map(str, self.steps))
        return f"seed {self.seed}: {steps}; {self.assertions}, {self.reader}"

    @property
    def orders(self) -> list[tuple[Step, ...]]:
        """The orders in which the steps can run."""
        return [self.steps] if self.has_fixed_order else [self.steps, self.steps[::-1]]

    def in_fixed_orders(self) -> list[Program]:
        """Return a program for each order of the steps."""
        return [replace(self, steps=steps, has_fixed_order=True) for steps in self.orders]


@dataclass(frozen=True)
class Harness:
    """What Redis' side and the fault search's side each provide in their own way."""

    connect: Callable[..., Any]  # takes ``redis`` or ``redis.asyncio``, and a client's options
    retried: Callable[..., Any]
    no_faults: Callable[[], contextlib.AbstractContextManager[object]]


class Execution:
    """One run of a program. Blocking steps with the same kind of retries share a client."""

    def __init__(self, program: Program, harness: Harness) -> None:
        self._program = program
        self._harness = harness
        self.step_errors: list[Exception] = []  # also those that do not reach the test
        self._clients = {retries: self._connect(redis, retries) for retries in Retries}
        self._inspector = self._connect(redis, Retries.CLIENT)
        with harness.no_faults():
            for step in program.steps:
                self._inspector.rpush(queue_of(step.key), "job")

    def _connect(self, library: Any, retries: Retries) -> Any:
        retry = library.retry.Retry(NoBackoff(), 3 if retries is Retries.CLIENT else 0)
        # Without ``driver_info``, each connection would read the package's metadata from disk.
        return self._harness.connect(library, retry=retry, max_connections=1, driver_info=None)

    def close(self) -> None:
        """Close the clients."""
        for client in (*self._clients.values(), self._inspector):
            client.close()

    def perform(self, steps: Sequence[Step]) -> None:
        """Perform the steps one after the other, each in its place."""
        for step in steps:
            match step.place:
                case Place.MAIN_THREAD:
                    self._perform_blocking(step)
                case Place.WORKER:
                    worker = threading.Thread(target=self._perform_blocking, args=[step])
                    worker.start()
                    worker.join()
                case Place.EXECUTOR:
                    with ThreadPoolExecutor() as executor:
                        executor.submit(self._perform_blocking, step).result()
                case Place.ASYNCIO:
                    asyncio.run(self._perform_async(step))
                case Place.TASK:
                    asyncio.run(self._perform_in_task(step))
                case Place.LOOP_EXECUTOR:
                    asyncio.run(self._perform_in_loop_executor(step))

    def _perform_blocking(self, step: Step) -> None:
        with self._noting_errors():
            self._call(step, step.perform_blocking, self._clients[step.retries])

    async def _perform_async(self, step: Step) -> None:
        async with self._connect(redis.asyncio, step.retries) as client:
            with self._noting_errors():
                await self._call(step, step.perform, client)

    async def _perform_in_task(self, step: Step) -> None:
        task = asyncio.create_task(self._perform_async(step))
        await asyncio.wait([task])
        task.cancel()

    async def _perform_in_loop_executor(self, step: Step) -> None:
        loop = asyncio.get_running_loop()
        loop.set_exception_handler(lambda loop, context: None)  # it would log the step's error
        await asyncio.wait([loop.run_in_executor(None, self._perform_blocking, step)])

    @contextlib.contextmanager
    def _noting_errors(self) -> Iterator[None]:
        try:
            yield
        except Exception as error:
            self.step_errors.append(error)
            raise

    def _call(self, step: Step, function: Callable[..., Any], *args: object) -> Any:
        if step.retries is Retries.CALLER:
            return self._harness.retried(function, *args)
        return function(*args)

    def has_effects(self) -> bool:
        """Read the data, and return whether each step has had its effect."""
        return all(map(self._has_effect, self._program.steps))

    def _has_effect(self, step: Step) -> bool:
        has_effect = step.operation.has_effect
        match self._program.reader:
            case Reader.EXEMPT:
                with self._harness.no_faults():
                    return has_effect(self._inspector, step.key)
            case Reader.RETRYING:
                return has_effect(self._inspector, step.key)
            case Reader.SAME:
                return bool(self._call(step, has_effect, self._clients[step.retries], step.key))
