"""The trial of one fault."""

from __future__ import annotations

from tests.soak.mutation.copies import Copy
from tests.soak.mutation.faults import Fault, plant

_FAILURES = ("failed", "endless")


def try_fault(
    copy: Copy, fault: Fault, tier: str, tests: dict[str, float], limit: float
) -> tuple[bool, str]:
    """Return whether one of ``tests`` catches a fault, and which one, or why none does.

    A test that fails must then, each time alone in a new process, pass without the fault and fail
    with it again. So neither the load of the machine nor an earlier test decides the verdict.
    """
    tree = plant(copy.read(fault.path), fault)
    waiting, passed, unreliable = dict(tests), 0, []
    while waiting:
        with copy.changed(fault.path, tree):
            outcomes = dict(copy.run(tier=tier, tests=waiting, limit=limit))
        passed += sum(outcome == "passed" for outcome in outcomes.values())
        waiting = {
            test: tests[test] for test in waiting if outcomes.get(test, "waiting") == "waiting"
        }
        suspect = next((test for test in outcomes if outcomes[test] in _FAILURES), None)
        if suspect is None:
            break
        alone = {"tier": tier, "tests": {suspect: tests[suspect]}, "limit": limit}
        if dict(copy.run(**alone)).get(suspect) == "passed":
            with copy.changed(fault.path, tree):
                outcome = dict(copy.run(**alone)).get(suspect)
            if outcome in _FAILURES:
                return True, suspect + (" does not end" if outcome == "endless" else "")
        unreliable.append(suspect)
        limit -= 2 + sum(tests[test] for test in outcomes)
        if limit <= 0:
            break
    if not tests:
        return False, "no test reaches it"
    detail = f"{passed} of {len(tests)} tests pass"
    if waiting:
        detail += ", and the time is up"
    return False, detail + "".join(f"; unreliable: {test}" for test in unreliable)
