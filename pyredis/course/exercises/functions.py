"""The grader of "write" exercises.

The comparison with the specification decides whether a function is right. The runs, in which the
servers call it, then show what harm a wrong one does.
"""

from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from typing import Final

from pyredis.course.exercises.marks import Feedback, Sheet, failure_of, limited_trace
from pyredis.course.exercises.model import Case, ExerciseError, Write
from pyredis.course.exercises.rules import RULES, Replacement
from pyredis.course.exercises.specification import difference
from pyredis.course.exercises.submission import SubmissionError
from pyredis.lab.checks.outcome import Outcome
from pyredis.lab.run.shrink import Shrinker
from pyredis.lab.scenario.model import Scenario
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.simulator import Runner

# Event budgets for shrinking one failure. A targeted scenario is nearly minimal already.
_SHRINK_TARGETED_EVENTS: Final = 15_000
_SHRINK_RANDOM_EVENTS: Final = 40_000
_SHRINK_RUNS_MAX: Final = 40


def mark_function(exercise: Write, text: str, sheet: Sheet) -> Iterator[None]:
    """Compare a function with its specification, and run the cases with it inside the servers."""
    name = exercise.function
    with sheet.load(text) as module:
        if name not in module.names:
            raise SubmissionError(f"{sheet.filename} does not define the function {name}")
        own = Replacement(module, [RULES[name]])
        mistake = ""
        if exercise.is_specified or exercise.boundary:
            mistake, hint = _compare(exercise, own)
            sheet.add(mistake, hint, calls=own.calls[name])
            own.calls.clear()  # From here on, the servers' calls are counted.
            yield
        runs = exercise.runs(sheet.secret)
        first_failure: tuple[Case, Outcome] | None = None
        for case, seed in runs:
            calls_before = own.calls[name]
            try:
                outcome = _run_case(exercise, case, seed, own, is_wrong=bool(mistake))
            except SubmissionError as error:
                feedback = Feedback(str(error))  # The hint of the case is about a wrong result.
            else:
                feedback = failure_of(outcome, exercise.text_of(case), case.hint)
                if first_failure is None and not outcome.succeeded:
                    first_failure = case, outcome
            sheet.add(feedback.message, feedback.hint, calls=own.calls[name] - calls_before)
            yield
        # The explanation comes last, so that its calls cannot use up the limits of the checks.
        if first_failure is not None:
            case, outcome = first_failure
            with suppress(SubmissionError):
                _explain(exercise, case, outcome, own, sheet, mistake)
        elif not sheet.failed_checks:
            calls = own.calls[name]
            if not calls:
                raise ExerciseError(f"{exercise.name}: no case calls {name}")
            sheet.conclude(f"The servers called {name} {calls:,} times in {len(runs)} runs.")


def _compare(exercise: Write, own: Replacement) -> Feedback:
    """Call the function directly. A boundary case is reported first, since it has its own hint."""
    name = exercise.function
    try:
        problem = difference(exercise, own) if exercise.is_specified else ""
        for boundary in exercise.boundary:
            own.recent.clear()
            if not boundary.holds(name, partial(own.call, name)):
                return Feedback(f"This is wrong: {' and '.join(own.recent)}.", boundary.hint)
    except SubmissionError as error:
        return Feedback(str(error))
    return Feedback(problem, "Apply the task to these arguments by hand.")


def _run_case(
    exercise: Write, case: Case, seed: int, own: Replacement, *, is_wrong: bool
) -> Outcome:
    """Run a case. A failure counts only if the built-in rule passes the same run.

    ``is_wrong`` says that the function is known to be wrong. Raises SubmissionError, ExerciseError.
    """
    name = exercise.function
    calls_before = own.calls[name]
    outcome = _run_with(own, parse_scenario(exercise.text_of(case), exercise.name), seed)
    if own.calls[name] == calls_before and not case.random:
        raise ExerciseError(f"{exercise.name}: the case {case.name!r} never calls {name}")
    if outcome.succeeded:
        return outcome
    if case.random:
        # A random seed may draw faults that no rule survives. Such a run counts as passed.
        if exercise.variant:  # There is no reference run, so only the specification can tell.
            is_impossible = exercise.is_specified and not is_wrong
        else:
            is_impossible = not _built_in_passes(outcome.scenario, seed)
        return Outcome(seed, outcome.scenario) if is_impossible else outcome
    if is_wrong or exercise.variant or _built_in_passes(outcome.scenario, seed):
        return outcome
    raise ExerciseError(
        f"{exercise.name}: the built-in rule fails the case {case.name!r} too; "
        "if that is intended, set variant = true"
    )


def _built_in_passes(scenario: Scenario, seed: int) -> bool:
    return Runner().run(scenario, seed).succeeded


def _explain(
    exercise: Write, case: Case, outcome: Outcome, own: Replacement, sheet: Sheet, mistake: str
) -> None:
    """Report a failed run, if possible shrunk and compared with a run of the built-in rule."""
    scenario = outcome.scenario
    seed = outcome.seed
    if sheet.explains and not exercise.variant:
        budget = _SHRINK_RANDOM_EVENTS if case.random else _SHRINK_TARGETED_EVENTS
        scenario = _shrink(own, outcome, budget)
    if sheet.explains:
        outcome = _run_with(own, scenario, seed)
        sheet.set_lead_up(own.recent)
    harm, hint = failure_of(outcome, exercise.text_of(case), case.hint)
    place = f"{mistake} The harm shows in the run" if mistake else "The first failed run is"
    sheet.conclude(f"{place} '{case.name}'. {harm}", hint)
    sheet.set_scenario(scenario, seed)
    with own.installed():
        sheet.record(f"Your {exercise.function}: {case.name}", scenario, seed)
    if not exercise.variant:
        sheet.record("The built-in rule", scenario, seed)


def _run_with(own: Replacement, scenario: Scenario, seed: int) -> Outcome:
    own.recent.clear()
    with own.installed():
        return Runner().run(scenario, seed, limited_trace())


def _shrink(own: Replacement, failed: Outcome, events_max: int) -> Scenario:
    """Return a smaller scenario that the function fails in the same way.

    The built-in rule must still pass it. Otherwise the faults would simply be removed: "b is
    promoted" also fails if the primary never crashes.
    """
    seed = failed.seed
    events = 0

    def run(scenario: Scenario) -> Outcome:
        nonlocal events
        if scenario == failed.scenario:
            return failed
        if events < events_max:
            # The verdict is known, so a candidate that cannot run is simply skipped.
            with suppress(SubmissionError, Exception):
                outcome = _run_with(own, scenario, seed)
                runs = 1 if outcome.succeeded else 2  # A failure needs the reference run too.
                events += runs * outcome.counters["events"]
                if outcome.succeeded or _built_in_passes(scenario, seed):
                    return outcome
        return Outcome(seed, scenario)

    return Shrinker(failed.scenario, seed, run, _SHRINK_RUNS_MAX).shrink()
