"""pyredis answers as Redis 8.12 did in the recording; see compat/README.md."""

import ast
import re
import sys
from collections.abc import Hashable

import pytest

from compat.differential.sequences import read
from compat.differential.tester import Difference
from compat.recording import reach, tape
from compat.recording.tape import Case, Tape
from compat.servers import NoReplyError

SHARES = 24
QUICK_SHARES = 6  # The tier `ci` replays the others.
# The last bit of a distance, and Lua's reading of a damaged number, come from the C library.
OF_THE_C_LIBRARY = re.compile("STOREDIST|0xfz")


@pytest.fixture(scope="module")
def tapes() -> list[Tape]:
    return [each for part in tape.load().values() for each in part]


@pytest.mark.parametrize(
    "share",
    [
        share if share < QUICK_SHARES else pytest.param(share, marks=pytest.mark.ci)
        for share in range(SHARES)
    ],
)
def test_pyredis_answers_as_recorded(tapes: list[Tape], share: int) -> None:
    assert len(tapes) > 500
    for each in tapes[share::SHARES]:
        if sys.platform != "linux" and OF_THE_C_LIBRARY.search(each.sequence):
            continue
        try:
            tape.replay(each)
        except (Difference, NoReplyError) as difference:
            limits = "small" if each.small else "usual"
            hint = "# If the harness has changed, record again: python -m compat.recording"
            pytest.fail(f"# {difference}\n{hint}\n# With {limits} limits:\n{each.sequence}", False)


@pytest.mark.parametrize(
    ("where", "field", "old", "new"),
    [
        ("reply", "received", ":3", ":4"),
        ("event", "received", "__:rpush", "__:lpush"),
        ("dataset", "received", "+list", "+zset"),
        ("stream", "propagated", "RPUSH", "LPUSH"),
        ("statistics", "statistics", "[", "[1"),
    ],
)
def test_a_replay_compares_all_observations(
    tapes: list[Tape], where: str, field: str, old: str, new: str
) -> None:
    found = next(each for each in tapes if each.sequence.startswith("@2 BLPOP list:1 0\n@3 BLPOP"))
    changed = ast.literal_eval(repr(getattr(found, field)).replace(old, new))
    with pytest.raises(Difference) as raised:
        tape.replay(found._replace(**{field: changed}))
    assert raised.value.where == where


@pytest.mark.usefixtures("reference_server")
def test_a_new_recording_can_be_replayed() -> None:
    (steps,) = read("@2 BLPOP l 0\nRPUSH l a b\nEXPIRE l 100\nCONFIG SET hz 5\n@3 QUIT")
    (recorded,) = tape.record([Case(steps)])
    assert recorded.case == Case(steps)
    tape.replay(recorded)


@pytest.mark.usefixtures("reference_server")
def test_a_new_recording_keeps_the_formulas_but_no_prose() -> None:
    (steps,) = read("HELLO 3\nCOMMAND DOCS lpush\nOBJECT HELP\nPING")
    (recorded,) = tape.record([Case(steps)])
    received = "".join(recorded.received)
    assert "summary\r\n$0\r\n" in received
    assert "\r\nO(1) O(N)\r\n" in received
    assert "Subcommands are:\r\n+PONG" in received


def test_the_cases_that_add_most_for_their_cost_are_chosen() -> None:
    reached: list[set[Hashable]] = [{1, 2, 3}, {1, 2}, {4}, {1, 2, 3, 4, 5}]
    assert reach.choose(reached, [1, 1, 1, 10], budget=2) == [0, 2]
