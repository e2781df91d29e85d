"""docs/lessons.md has each lesson's title and opening question. ``make rewrite`` updates it."""

import re
import textwrap
from pathlib import Path

from pyredis.course import library
from tests.support import ROOT
from tests.support.transcripts import compare

PAGE = ROOT / "docs/lessons.md"


def entry(path: Path, heading: str, argument: str) -> str:
    title, question, *_ = path.read_text("utf-8").split("\n\n")
    question = re.sub(r"\[([^]]*)\]\(term:[^)]*\)", r"\1", " ".join(question.split()))
    text = textwrap.fill(f"**{title.removeprefix('# ')}.** {question}", 120, break_on_hyphens=False)
    return f"\n### {heading}\n\n{text}\n\n`pyredis lab lesson {argument}`\n"


def test_the_page_lists_all_lessons_and_pitfalls() -> None:
    introduction, _, _ = PAGE.read_text("utf-8").partition("## Lessons\n")
    course = Path(library.__file__).parent
    text = introduction + "## Lessons\n"
    for number, path in enumerate(sorted(course.glob("lessons/*.md")), 1):
        text += entry(path, f"Lesson {number}: {path.stem[3:]}", str(number))
    text += "\n## Pitfalls\n"
    for path in sorted(course.glob("pitfalls/*.md")):
        text += entry(path, f"Pitfall: {path.stem[3:]}", f"pitfall/{path.stem[3:]}")
    compare(PAGE, text)
