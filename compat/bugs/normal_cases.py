"""The normal case of each program, which ``python -m compat.bugs`` gives to the fault search."""

import pytest

from compat.bugs.catalog import PROGRAMS
from compat.bugs.fixtures import url_of
from compat.bugs.libraries import LIBRARIES
from compat.bugs.program import Program, Site

_OF_ONE_SERVER = ("lost-reply", "dropped-connection", "restart")


@pytest.fixture
def site(request: pytest.FixtureRequest, program: Program) -> Site:
    """The program's simplest fixture, without injected faults."""
    return Site(url_of(request.getfixturevalue(f"pyredis_{program.home}")))


@pytest.mark.pyredis_fault_search
@pytest.mark.parametrize("fixed", [False, True], ids=["bug", "fixed"])
@pytest.mark.parametrize("program", PROGRAMS, ids=lambda each: each.name)
def test_program(site: Site, program: Program, fixed: bool) -> None:
    """Run the fault search on a program or its corrected version."""
    program.run(site, fixed)


@pytest.mark.parametrize(
    "delay",
    [
        pytest.param(each, marks=pytest.mark.pyredis_fault_search(faults="late-reply", delay=each))
        for each in (0.15, 1.1)  # just over the programs' timeout, and over what they tolerate
    ],
)
@pytest.mark.parametrize("fixed", [False, True], ids=["bug", "fixed"])
@pytest.mark.parametrize("program", PROGRAMS, ids=lambda each: each.name)
def test_late_reply(site: Site, program: Program, fixed: bool, delay: float) -> None:
    """Run the fault search with late replies, which have to be asked for."""
    program.run(site, fixed)


@pytest.mark.parametrize(
    "fault",
    [
        pytest.param(each, marks=pytest.mark.pyredis_fault_search(faults=each))
        for each in _OF_ONE_SERVER
    ],
)
@pytest.mark.parametrize("program", LIBRARIES, ids=lambda each: each.name)
def test_library(site: Site, program: Program, fault: str) -> None:
    """Try one fault at a time on a library, since a fault search ends at its first finding."""
    program.run(site, False)
