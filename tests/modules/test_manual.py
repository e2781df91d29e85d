"""The examples in docs/modules.md run as they are printed."""

import re

from tests.support import ROOT


def test_the_examples_pass() -> None:
    blocks = re.findall(r"(?ms)^```python\n(.*?)^```", (ROOT / "docs/modules.md").read_text())
    assert blocks
    exec("\n".join(blocks), {})
