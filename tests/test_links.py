"""The links in the repository's Markdown lead to files, headings and definitions that exist."""

import ast
import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

from tests.support import ROOT

FOLDERS = "bench cluster compat deploy docs examples pyredis sentinel tests".split()
# The site's build generates these pages, and checks the links to their headings.
GENERATED = {
    ROOT / "docs" / "reference" / f"{name}.md"
    for name in ("commands", "command-matrix", "directives", "command-line")
}
FENCED_BLOCK = re.compile(r"(?ms)^ *(`{3,}).*?^ *\1$")
LINK = re.compile(r"\[((?:[^][]|\[[^][]*\])*)\]\((?!\w+:)([^()#\s]*)(?:#([^()\s]*))?\)")


def prose(page: Path) -> str:
    return FENCED_BLOCK.sub("", page.read_text("utf-8"))


@cache
def anchors(page: Path) -> set[str]:
    """Return the anchors that GitHub gives to the headings of a page."""
    headings = re.findall(r"(?m)^#+ (.*)", prose(page))
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}


def defines(source: Path, dotted_name: str) -> bool:
    body = ast.parse(source.read_text("utf-8")).body
    for name in dotted_name.split("."):
        found = (node for node in body if getattr(node, "name", "") == name)
        body = getattr(next(found, None), "body", [])
    return bool(body)


def broken_links(page: Path) -> Iterator[str]:
    """Yield the links to a missing file or heading, or to a definition that their file lacks."""
    for text, file, anchor in LINK.findall(prose(page)):
        target = (page.parent / file).resolve() if file else page
        if target in GENERATED:
            continue
        if not target.exists():
            yield file
        elif target.suffix == ".md" and anchor and anchor not in anchors(target):
            yield f"{file}#{anchor}"
        elif target.suffix == ".py" and re.fullmatch(r"`[\w.]+(?<!\.py)`", text):
            name = text.strip("`")
            is_module = name.partition(".")[0] in FOLDERS
            if not (is_module or defines(target, name)):
                yield f"{file}::{text}"


def pages() -> list[Path]:
    found = [*ROOT.glob("*.md"), *(page for top in FOLDERS for page in (ROOT / top).rglob("*.md"))]
    return [page for page in found if "node_modules" not in page.parts]


@pytest.mark.slow
@pytest.mark.ci
def test_links_lead_to_files_headings_and_definitions() -> None:
    broken = [
        f"{page.relative_to(ROOT)}: {link}" for page in pages() for link in broken_links(page)
    ]
    assert not broken, "\n".join(broken)


@pytest.mark.slow
@pytest.mark.ci
def test_no_link_leads_to_the_source_of_a_lesson() -> None:
    """The source shows the answers. Link to the lesson's heading in docs/lessons.md instead."""
    source = re.compile(r"(lessons|pitfalls)/.*\.md$")
    links = [(page, file) for page in pages() for _, file, _ in LINK.findall(prose(page))]
    assert not [f"{page.name}: {file}" for page, file in links if source.search(file)]


def test_broken_links_are_found(tmp_path: Path) -> None:
    (tmp_path / "setup.py").write_text("class A:\n    def f(self): ...")
    (tmp_path / "page.md").write_text(
        "# Redis' `x`: why?\n```sh\n# comment\n```\n"
        "[`A.f`](setup.py) [`setup.py`](setup.py) [`f`](setup.py) [b](b.py)"
        "[c](#redis-x-why) [d](page.md#comment) ![e](e.svg)"
    )
    broken = ["setup.py::`f`", "b.py", "page.md#comment", "e.svg"]
    assert [*broken_links(tmp_path / "page.md")] == broken
