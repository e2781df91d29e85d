"""The job ``modules`` fails on a new failure, and on an expected failure that has gone."""

import pytest

from compat.modules import report


@pytest.mark.parametrize(
    ("name", "outcomes", "is_kept"),
    [
        ("test_new", ["passed", "failed"], False),
        ("test_uncompressed", ["passed", "failed"], True),
        ("test_uncompressed", ["passed", "passed"], False),
        ("test_get_latest", ["failed"], True),
        ("test_get_latest", ["skipped"], False),
    ],
)
def test_only_a_listed_test_fails_and_it_must(name, outcomes, is_kept):
    results = {f"test/test_timeseries.py::test_{number}": ("passed", "") for number in range(100)}
    for variant, outcome in enumerate(outcomes):
        results[f"test/test_timeseries.py::{name}[{variant}]"] = outcome, "why"
    assert report({"fakeredis": results}, ["timeseries"]) is is_kept
