"""The generated reference pages of the manual."""

import re
import runpy
import sys
from collections.abc import Callable

import pytest

from compat.omissions import NOT_IN_REDIS
from pyredis.config.table import BY_NAME
from tests.support import ROOT

pytestmark = [pytest.mark.slow, pytest.mark.ci]

Pages = dict[str, Callable[[], str]]


@pytest.fixture
def pages(monkeypatch: pytest.MonkeyPatch) -> Pages:
    monkeypatch.setattr(sys, "path", [*sys.path])  # the module appends to it
    found: Pages = runpy.run_path(str(ROOT / "docs/site/reference.py"))["PAGES"]
    return found


def test_a_directive_that_redis_lacks_is_marked(pages: Pages) -> None:
    remarks = dict(re.findall(r"#### (.*)\n\n(.*)", pages["directives"]()))
    marked = {name for name, text in remarks.items() if "Not in Redis" in text}
    assert marked == remarks.keys() & " ".join(NOT_IN_REDIS.values()).split()
    for name in NOT_IN_REDIS["pyredis"].split():
        assert name in marked
        assert BY_NAME[name].note, f"Say what {name} means, in pyredis/config/table.py."


def test_help_covers_the_sentinel_and_has_no_local_path(pages: Pages) -> None:
    page = pages["command-line"]()
    assert "pyredis-sentinel /path/to/sentinel.conf" in page
    assert str(ROOT) not in page
