"""``pyredis lab grade --seeds``: chosen runs of a client or an algorithm, without marks."""

import argparse
import shlex
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from functools import partial
from pathlib import Path

from pyredis.base.printing import echo
from pyredis.course.exercises.algorithms.exercise import Algorithm, last_events
from pyredis.course.exercises.clients import runs
from pyredis.course.exercises.clients.exercise import Client, Trial
from pyredis.course.exercises.clients.session import Session, loaded
from pyredis.course.exercises.exports import read_submission
from pyredis.course.exercises.marks import load_locally
from pyredis.course.exercises.submission import Module
from pyredis.lab.story.explanation import overview
from pyredis.lab.story.format import Story
from pyredis.lab.web.page import render_page
from pyredis.tools.lab.arguments import LabError
from pyredis.tools.lab.files import write_file
from pyredis.tools.lab.marking import chosen_exercise

Load = Callable[[str], AbstractContextManager[Module]]
"""Loads the student's file, given the source of the module ``lab``."""


def run_seeds(options: argparse.Namespace) -> int:
    """Implement ``--seeds``. Raises LabError, ExerciseError or SubmissionError."""
    if (options.server and not options.real) or (options.html and options.real):
        raise LabError("--server requires --real, and --html a simulated run")
    exercise = chosen_exercise(options)
    if not isinstance(exercise, Client | Algorithm):
        raise LabError(f"--seeds: {options.name} is not an exercise on a client or an algorithm")
    load = partial(load_locally, read_submission(options.file), options.file.name)
    levels = list(exercise.graded_levels())
    if isinstance(exercise, Algorithm):
        return _run_algorithm(exercise, load, levels, options)
    return _run_client(exercise, load, levels, options)


def _run_algorithm(
    exercise: Algorithm, load: Load, levels: Sequence[int], options: argparse.Namespace
) -> int:
    """Run each level with each seed, up to the first failure. Return the exit status."""
    if options.real:
        raise LabError("--real is for clients; 'pyredis up raft --rules FILE' runs a Raft")
    with exercise.loaded(load) as modules:
        for number in levels:
            level = exercise.level[number - 1]
            for seed in options.seeds:
                has_failed = bool(exercise.run(level, seed, modules).problem)
                if has_failed:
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
                echo(*(result.details or last_events(stories[0])), sep="\n")
                if result.hint:
                    echo("Hint:", " ".join(result.hint.split()))
            _write_page(options.html, stories)
    return 1 if has_failed else 0


def _write_page(path: Path | None, stories: list[Story]) -> None:
    if path is not None:
        write_file(path, render_page(stories).encode())
        print(f"Open in a browser: {path.resolve().as_uri()}")


def _run_client(
    exercise: Client, load: Load, levels: Sequence[int], options: argparse.Namespace
) -> int:
    """Run each level with each seed, up to the first failure. Return the exit status."""
    first = exercise.trial(exercise.level[0], 1)
    with loaded(load, first, runs.addresses(first)) as modules:
        search = runs.FaultSearch(exercise, modules)
        for number in levels:
            level = exercise.level[number - 1]
            scores = []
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
            _, story = runs.explain(session, modules)
            _write_page(options.html, [story])
    return 0 if session.finding is None else 1


def _run_real(trial: Trial, load: Load, server: str | None) -> Session:
    from pyredis.local import StartError
    from pyredis.testbed.client_run import RealClientRun
    from pyredis.testbed.run import SimulationOnlyError

    try:
        return RealClientRun(trial, load, shlex.split(server or "")).judge()
    except (SimulationOnlyError, StartError, OSError, ValueError) as error:
        raise LabError(f"--real: {error}") from error
