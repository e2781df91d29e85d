"""``python -m tests.layers``: draw the packages in ARCHITECTURE.md again.

The boxes are the layers of the import contract, and the texts are the packages' docstrings.
"""

import ast
import re
import tomllib
from pathlib import Path

ROOT = Path(__file__).parent.parent
ARCHITECTURE = ROOT / "ARCHITECTURE.md"


def layers() -> list[list[str]]:
    """Return the packages of each layer, from the top."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))
    contract = project["tool"]["importlinter"]["contracts"][0]
    return [layer.split(" | ") for layer in contract["layers"] if layer != "__main__"]


def folder_of(package: str) -> Path:
    """Return a package's own folder, which for Sentinel and the cluster is not in pyredis/."""
    return ROOT / package if package in ("sentinel", "cluster") else ROOT / "pyredis" / package


def picture() -> str:
    """Return one box for each layer, with the first sentence of each package's docstring."""
    boxes = [[f"{package:13}{_summary(package)}" for package in layer] for layer in layers()]
    width = max(len(line) for box in boxes for line in box)
    top_of_server = next(index for index, layer in enumerate(layers()) if "sentinel" in layer)
    upper = _stack(boxes[:top_of_server], width)
    lower = _stack(boxes[top_of_server:], width)
    return f"Built on the server\n{upper}\n\nThe server\n{lower}"


def redrawn(document: str) -> str:
    """Return a document with its picture replaced by the current one."""
    return re.sub(r"(?s)Built on the server\n┌.*┘", picture(), document)


def _stack(boxes: list[list[str]], width: int) -> str:
    rule = "─" * (width + 2)
    drawn = ("".join(f"│ {line:{width}} │\n" for line in box) for box in boxes)
    return f"┌{rule}┐\n" + f"├{rule}┤\n".join(drawn) + f"└{rule}┘"


def _summary(package: str) -> str:
    source = (folder_of(package) / "__init__.py").read_text("utf-8")
    return re.split(r"\.(?:\s|$)", ast.get_docstring(ast.parse(source)) or "")[0]


if __name__ == "__main__":
    ARCHITECTURE.write_text(redrawn(ARCHITECTURE.read_text("utf-8")), "utf-8")
