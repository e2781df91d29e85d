"""The plugin that fails a test if a server in its process has logged an unexpected exception.

A server survives its own bugs. So a test which expects that nothing happens would also pass if the
timer or rule in question had crashed. A test that causes such an exception has the marker
``plants_defect``. Slow tests and those of the packages above the server are not watched: most of
them use other processes, or the simulator, which has this check itself.
"""

from collections.abc import Generator, Iterator
from contextlib import contextmanager

import pytest

from pyredis.base.bug_log import BugLog
from tests.tiers import BUILT_ON_THE_SERVER


@contextmanager
def forbidding_defects() -> Iterator[None]:
    """Fail the test at the end of this block if a server has logged a bug within it."""
    reported: list[str] = []
    log_bug = BugLog.log_bug

    def record(bug_log: BugLog, *lines: str, error: BaseException | None = None) -> None:
        reported.extend(lines)
        log_bug(bug_log, *lines, error=error)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(BugLog, "log_bug", record)
        yield
    if reported:
        pytest.fail("A server has logged a bug: " + "\n".join(reported), pytrace=False)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None]:
    is_exempt = item.get_closest_marker("plants_defect") or item.get_closest_marker("slow")
    if is_exempt or item.nodeid.startswith(BUILT_ON_THE_SERVER):
        return (yield)
    with forbidding_defects():
        return (yield)
