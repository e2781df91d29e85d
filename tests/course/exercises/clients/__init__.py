"""Solutions of the client exercises, and typical mistakes. Each exercise has a TOML file here.

``[correct]`` has the code of each design. A ``[[mistake]]`` has ``code`` of its own, or changes the
design ``of`` by the pairs of old and new text in ``replace``. It fails ``level``, with a
message that contains ``says``.
"""

import tomllib
from pathlib import Path
from typing import NamedTuple


class Mistake(NamedTuple):
    exercise: str
    name: str
    code: str
    level: int
    says: str
    has_hint: bool  # An exception explains itself, and gets none.


CORRECT: dict[tuple[str, str], str] = {}
"""The code of each solution, by exercise and design."""
MISTAKES: list[Mistake] = []

for path in sorted(Path(__file__).parent.glob("*.toml")):
    table = tomllib.loads(path.read_text("utf-8"))
    CORRECT |= {(path.stem, design): code for design, code in table["correct"].items()}
    for each in table["mistake"]:
        code, texts = each.get("code") or table["correct"][each["of"]], each.get("replace", [])
        for old, new in zip(texts[::2], texts[1::2], strict=True):
            assert code.count(old) == 1, f"{each['name']}: {old}"
            code = code.replace(old, new)
        MISTAKES.append(
            Mistake(
                path.stem,
                each["name"],
                code,
                each["level"],
                each["says"],
                each.get("has_hint", True),
            )
        )
