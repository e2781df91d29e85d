"""``pyredis lab grade --seeds``: chosen runs of a client or an algorithm, without marks."""

from __future__ import annotations

import argparse
import shlex
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from pyredis.lab.display import echo
from pyredis.lab.story.explanation import overview
from pyredis.lab.web.page import render_page
from pyredis.tools.lab.arguments import LabError, positive_int, seed_count_or_range
from pyredis.tools.lab.files import write_file

if TYPE_CHECKING:
    from contextlib import AbstractContextManager

    from pyredis.lab.exercises.algorithms.exercise import Algorithm
    from pyredis.lab.exercises.clients.exercise import Client, Trial
    from pyredis.lab.exercises.clients.session import Session
    from pyredis.lab.exercises.submission import Module
    from pyredis.lab.story.format import Story

    Load = Callable[[str], AbstractContextManager[Module]]


def add_options(tried: argparse._ArgumentGroup) -> None:
    """Add the options of this module to those of ``grade``."""
    tried.add_argument(
        "--seeds",
        type=seed_count_or_range,
        metavar="N|A..B",
        help="run these seeds; the file then runs with all your rights",
    )
    tried.add_argument("--level", type=positive_int, help="only this level (default: all)")
    tried.add_argument("--verbose", action="store_true", help="print every call or event")
    tried.add_argument(
        "--html", type=Path, metavar="OUT", help="write the page of the failure, or of the last run"
    )
    tried.add_argument("--real", action="store_true", help="use real processes, in real time")
    tried.add_argument("--server", metavar="PROGRAM", help="with --real: such as redis-server")


def try_client(options: argparse.Namespace) -> int:
    """Implement ``--seeds``. Raises LabError, ExerciseError or SubmissionError."""
    from pyredis.lab.exercises.algorithms.exercise import Algorithm
    from pyredis.lab.exercises.batch import read_submission
    from pyredis.lab.exercises.clients.exercise import Client
    from pyredis.lab.exercises.library import find_exercise
    from pyredis.lab.exercises.marks import load_locally

    if options.html if options.real else options.server:
        raise LabError("--server requires --real, and --html a simulated run")
    exercise = find_exercise(options.name)
    if not isinstance(exercise, Client | Algorithm):
        raise LabError(f"--seeds: {options.name} is not an exercise on a client or an algorithm")
    if (options.level or 0) > len(exercise.level):
        raise LabError(f"--level: {options.name} has {len(exercise.level)} levels")
    load = partial(load_locally, read_submission(options.file), options.file.name)
    if isinstance(exercise, Algorithm):
        return _run_algorithm(exercise, load, options)
    return _run_levels(exercise, load, options)


def _run_algorithm(exercise: Algorithm, load: Load, options: argparse.Namespace) -> int:
    """Run each level with each seed, up to the first failure. Return the exit status."""
    from pyredis.lab.exercises.algorithms.exercise import last_events

    if options.real:
        raise LabError("--real is for clients; 'pyredis up raft --rules FILE' runs a Raft")
    with exercise.loaded(load) as modules:
        for number in [options.level] if options.level else range(1, len(exercise.level) + 1):
            level = exercise.level[number - 1]
            for seed in options.seeds:
                if has_failed := bool(exercise.run(level, seed, modules).problem):
                    break
            if has_failed:
                break
            print(f"ok      level {number}: seeds {options.seeds[0]}..{seed}", flush=True)
        if has_failed or options.verbose or options.html:
            result, stories = exercise.explain(level, seed, modules)
            if options.verbose:
                echo(*overview(stories[0], is_complete=True), sep="\n")
            if has_failed:
                echo(f"FAILED  level {number}, seed {seed}: {result.problem}")
                echo(*last_events(stories[0]), sep="\n")
                if result.hint:
                    echo(" ".join(("Hint:", *result.hint.split())))
            _write_page(options.html, stories)
    return int(has_failed)


def _write_page(path: Path | None, stories: list[Story]) -> None:
    if path is not None:
        write_file(path, render_page(stories).encode())
        print(f"Open in a browser: {path.resolve().as_uri()}")


def _run_levels(exercise: Client, load: Load, options: argparse.Namespace) -> int:
    """Run each level with each seed, up to the first failure. Return the exit status."""
    from pyredis.lab.exercises.clients import runs
    from pyredis.lab.exercises.clients.session import loaded

    first = exercise.trial(exercise.level[0], 1)
    with loaded(load, first, runs.addresses(first)) as modules:
        search = runs.FaultSearch(exercise, modules)
        for number in [options.level] if options.level else range(1, len(exercise.level) + 1):
            level, scores = exercise.level[number - 1], []
            for seed in options.seeds:
                if options.real:
                    session = _run_real(exercise.trial(level, seed), load, options.server)
                else:
                    session = runs.simulate(search.trial(level, seed), modules)
                if options.verbose:
                    echo(*session.details(session.application.calls), sep="\n")
                if session.finding is not None:
                    echo(f"FAILED  level {number}, seed {seed}: {session.finding.text}")
                    echo(*session.details(session.finding.calls), sep="\n")
                    break
                scores.append(session.score)
            if session.finding is not None:
                break
            print(f"ok      level {number}: {runs.total(scores)}", flush=True)
        if options.html is not None:
            _write_page(options.html, [runs.explain(session, modules)[1]])
    return int(session.finding is not None)


def _run_real(trial: Trial, load: Load, server: str | None) -> Session:
    from pyredis.local import StartError
    from pyredis.testbed.client_run import RealClientRun
    from pyredis.testbed.run import SimulationOnlyError

    try:
        return RealClientRun(trial, load, shlex.split(server or "")).judge()
    except (SimulationOnlyError, StartError, OSError, ValueError) as error:
        raise LabError(f"--real: {error}") from error
