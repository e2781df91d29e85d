"""Every difference from Redis in the README names tests, and those tests exist."""

from __future__ import annotations

import re

from tests.support import ROOT


def test_each_difference_names_a_test_that_exists() -> None:
    text = (ROOT / "sentinel" / "README.md").read_text()
    table = text[text.index("| what differs |") :].split("\n\n")[0]
    rows = [row for row in table.splitlines()[2:] if not row.endswith("| | | |")]
    assert len(rows) > 20
    for row in rows:
        *texts, tests = row.strip("|").split(" | ")
        named = re.findall(r"`([\w./]+)::(\w+)`", tests)
        assert len(texts) == 3, row
        assert len(named) == len(tests.split(",")), row
        for path, name in named:
            assert f"\ndef {name}(" in (ROOT / "tests" / "sentinel" / path).read_text(), name
