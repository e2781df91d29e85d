"""The verdicts of ``python -m compat.switching``."""

import pytest

from compat.switching.__main__ import judge


@pytest.mark.parametrize(
    ("expected", "is_accepted"),
    [
        ("good", True),
        ("good bad", False),
        ("good skipped", False),
        ("good absent", False),
        ("", False),
    ],
)
def test_only_passes_of_all_expected_tests_count(expected: str, is_accepted: bool) -> None:
    found = {"good": ("passed", ""), "bad": ("failed", "why"), "skipped": ("skipped", "no server")}
    assert judge("suite", expected.split(), found) == is_accepted
