"""All lessons, pitfalls and exercises as one JSON value, from which the course's page is built.

Markdown is parsed here into *trees*: lists whose items are strings or ``[tag, attributes, tree]``.
The page creates elements from them, and never parses HTML. HTML in the source is ordinary text.
"""

import re
from collections.abc import Mapping
from typing import Any, Final

from markdown_it import MarkdownIt
from markdown_it.tree import SyntaxTreeNode

from pyredis.course.captions import Caption
from pyredis.course.document import Block, Document, Prediction, Reference
from pyredis.course.exercises.library import all_exercises
from pyredis.course.library import Kind, find_code, installed, repository_path
from pyredis.lab.glossary import SCHEME
from pyredis.lab.web.api import Json

Tree = list[Any]

_KINDS: Final[tuple[Kind, ...]] = ("lesson", "pitfall")
_PARSER: Final = MarkdownIt("commonmark", {"html": False}).enable("table")
_LINK: Final = re.compile(r"https?://|#(lesson|pitfall|exercise)/")


def catalog() -> Json:
    """Return the items of the course by kind. Raises CourseError or ExerciseError."""
    documents = {kind: installed(kind) for kind in _KINDS}
    exercises = all_exercises()
    links = {
        f"pyredis lab start {each.name}": (f"#exercise/{each.name}", each.title)
        for each in exercises
    }
    for kind in _KINDS:
        for number, each in enumerate(documents[kind], 1):
            for name in (number, each["name"]):
                links[f"pyredis lab {kind} {name}"] = f"#{kind}/{name}", each["title"]
    converter = _Converter(links)
    items = {
        kind: [converter.document(each, number) for number, each in enumerate(documents[kind], 1)]
        for kind in _KINDS
    }
    tasks = [
        {
            "name": each.name,
            "title": each.title,
            "type": each.kind,
            "lesson": each.lesson,
            "task": converter.prose(each.full_task()),
            "template": each.template(),
            "file": each.name + each.suffix,
            "is_personal": bool(getattr(each, "parameter", ())),
        }
        for each in exercises
    ]
    return {"lesson": items["lesson"], "pitfall": items["pitfall"], "exercise": tasks}


class _Converter:
    """Converts Markdown to trees. A command that opens a part of the course becomes a link."""

    def __init__(self, links: Mapping[str, tuple[str, str]]) -> None:
        self._links = links  # the fragment and the title, by command

    def document(self, document: Document, number: int) -> Json:
        """Return a lesson or pitfall with trees in place of its Markdown."""
        return {
            **document,
            "number": number,
            "summary": self._phrase(document["summary"]),
            "blocks": [{**block, **self._converted(block)} for block in document["blocks"]],
        }

    def prose(self, markdown: str) -> Tree:
        """Return the tree of a text that has paragraphs."""
        return self._tree(SyntaxTreeNode(_PARSER.parse(markdown)))

    def _phrase(self, markdown: str) -> Tree:
        return self._tree(SyntaxTreeNode(_PARSER.parseInline(markdown)))

    def _converted(self, block: Block) -> Json:
        """Return the values of a block that the page needs in another form."""
        if block["type"] == "text":
            return {"markdown": self.prose(block["markdown"])}
        if block["type"] == "predict":
            return self._prediction(block)
        if block["type"] == "watch":
            return {"captions": list(map(self._caption, block["captions"]))}
        if block["type"] == "task":
            return {
                "question": self._phrase(block["question"]),
                "hint": self._phrase(block["hint"]),
            }
        if block["type"] == "reading":
            docs = [
                {"target": each["target"], "note": self._phrase(each["note"])}
                for each in block["docs"]
                if _LINK.match(each["target"])
            ]
            return {"code": list(map(self._code, block["code"])), "docs": docs}
        return {}

    def _caption(self, caption: Caption) -> Json:
        return {
            "text": self._phrase(caption["text"]),
            "subjects": caption["subjects"],
            "has_code": caption["code"] is not None,
        }

    def _prediction(self, block: Prediction) -> Json:
        return {
            "question": self._caption(block["question"]),
            "choices": [
                {"text": self._phrase(each["text"]), "why": self._phrase(each["why"])}
                for each in block["choices"]
            ],
            "mistakes": [{**each, "why": self._phrase(each["why"])} for each in block["mistakes"]],
        }

    def _code(self, reference: Reference) -> Json:
        code = find_code(reference["target"])
        file, _, name = reference["target"].partition("::")
        return {
            **code,
            "file": repository_path(file),
            "name": name,
            "note": self._phrase(reference["note"]),
        }

    def _tree(self, parent: SyntaxTreeNode) -> Tree:
        return [item for node in parent.children for item in self._items(node)]

    def _items(self, node: SyntaxTreeNode) -> Tree:
        target = str(node.attrs.get("href", ""))
        match node.type:
            case "text" | "text_special":
                return [node.content]
            case "softbreak":
                return [" "]
            case "fence" | "code_block":
                return [["pre", {}, [node.content.rstrip()]]]
            case "code_inline" if node.content in self._links:
                fragment, title = self._links[node.content]
                return [["a", {"href": fragment}, [title]]]
            case "code_inline":
                return [["code", {}, [node.content]]]
            case "link" if _LINK.match(target):
                return [["a", {"href": target}, self._tree(node)]]
            case "link" if target.startswith(SCHEME):
                return [["term", {"anchor": target.removeprefix(SCHEME)}, self._tree(node)]]
            case "inline" | "link" | "image":  # the page loads no images, so their text remains
                return self._tree(node)
        return [[node.tag, {}, self._tree(node)]]
