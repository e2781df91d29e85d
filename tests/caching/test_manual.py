"""The examples of the guide and of the reference page run as they are printed."""

import pytest

from tests.support import ROOT
from tests.support.transcripts import code_blocks, run_page


@pytest.mark.slow
@pytest.mark.unix("the page's commands run in bash")
def test_the_guide(tmp_path):
    pytest.importorskip("fastapi")
    page = (ROOT / "docs/caching.md").read_text("utf-8")
    after_the_installation = page[page.index("\n## ") :]
    assert run_page(after_the_installation, tmp_path) == 2


def test_the_reference(pyredis_server):
    [(_, source)] = code_blocks((ROOT / "docs/reference/caching.md").read_text("utf-8"))
    exec(source.replace("redis://localhost:6379", pyredis_server.url), {"__name__": "manual"})
