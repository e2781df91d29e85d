"""No code of the product decides by searching a message's prose.

A message may be reworded at any time. Code that needs one of its facts reads a type, a code or a
field. Where another program offers only a text, that text is a named constant, as in
``protocol/client/error_texts.py``, or is searched in one of the functions listed here.

The check finds searches for a literal phrase, and searches in the text of an exception. It does not
follow variables, and does not read regular expressions.
"""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
PACKAGES = ("pyredis", "sentinel", "cluster")
SEARCH_METHODS = {
    "startswith",
    "endswith",
    "removeprefix",
    "removesuffix",
    "partition",
    "rpartition",
    "split",
    "rsplit",
    "replace",
    "find",
    "index",
}
PHRASE = re.compile(r"[A-Za-z]{2} [A-Za-z]{2}")
WORD = re.compile(r"[A-Za-z]{3}")
MESSAGE = re.compile(r"(.*[._])?(error|reason|message|summary|remark|problem|msg)")
EXCEPTION_TEXT = re.compile(r"str\((error|refusal|failure|problem|exception)\)")

FOREIGN_TEXTS = {
    "pyredis/caching/backend.py:_is_pool_full",  # redis-py
    "pyredis/course/exercises/clients/library.py:_is_missing_loop",  # asyncio
    "pyredis/modules/json/text.py:_syntax_problem",  # json
}
KEYWORDS = {
    "no one",
    "time of ",
    "sentinel leader-epoch",
    "sentinel config-epoch",
    "SCRIPT EXISTS",
    "RAFT CALL",
    "RAFT ALIVE",
}
"""Phrases that belong to the syntax of a command or a file."""


def literals(node: ast.expr) -> Iterator[str]:
    """Yield the text of a literal, or those of a collection of literals."""
    match node:
        case ast.Constant(str(text)):
            yield text
        case ast.Constant(bytes(data)):
            yield data.decode("latin-1")
        case ast.Tuple(items) | ast.List(items) | ast.Set(items) | ast.JoinedStr(items):
            for item in items:
                yield from literals(item)


def has_phrase(node: ast.expr) -> bool:
    return any(PHRASE.search(text) for text in literals(node) if text not in KEYWORDS)


def is_exception_text(node: ast.expr) -> bool:
    return isinstance(node, ast.Call) and bool(EXCEPTION_TEXT.fullmatch(ast.unparse(node)))


def is_prose_search(subject: ast.expr, wanted: ast.expr) -> bool:
    """Return whether searching ``subject`` for ``wanted`` depends on the wording of a message."""
    texts = list(literals(wanted))
    if is_exception_text(subject):
        return texts != ["\n"]  # A log takes a message line by line.
    # One word in capitals is an error code of the protocol.
    has_word = any(WORD.search(text) and not text.isupper() for text in texts)
    return has_phrase(wanted) or (has_word and bool(MESSAGE.fullmatch(ast.unparse(subject))))


def decides_by_prose(node: ast.AST) -> bool:
    match node:
        case ast.Compare(left, [ast.In() | ast.NotIn()], [right]):
            return is_prose_search(right, left) or is_exception_text(left) or has_phrase(right)
        case ast.Compare(left, [ast.Eq() | ast.NotEq()], [right]):
            return is_exception_text(left) or has_phrase(right)
        case ast.Call(ast.Attribute(subject, method), [wanted, *_]) if method in SEARCH_METHODS:
            return is_prose_search(subject, wanted)
    return False


def has_prose_decision(tree: ast.AST) -> bool:
    return any(map(decides_by_prose, ast.walk(tree)))


def test_the_product_searches_only_the_messages_of_other_programs() -> None:
    found = set()
    for package in PACKAGES:
        for path in (ROOT / package).rglob("*.py"):
            module = ast.parse(path.read_bytes())
            for statement in filter(has_prose_decision, module.body):
                name = getattr(statement, "name", statement.lineno)
                found.add(f"{path.relative_to(ROOT).as_posix()}:{name}")
    assert found == FOREIGN_TEXTS


@pytest.mark.parametrize(
    "source",
    [
        '"checksum" in reason',
        '"No such" in reply',
        '"SENTINEL FAILOVER" in text',
        '"not needed yet" in text',
        '"TRYAGAIN" not in str(refusal)',
        'text.replace("none is known", "no leader is known")',
        'remark.startswith("refused at ")',
        'title == "Seed of pyredis"',
        "str(error) == UNKNOWN_COMMAND",
        'str(error).partition(": ")[2]',
    ],
)
def test_a_search_of_prose_is_found(source: str) -> None:
    assert has_prose_decision(ast.parse(source))


@pytest.mark.parametrize(
    "source",
    [
        'error.startswith(("MOVED ", "ASK "))',
        "error_texts.UNKNOWN_NODE in error.reply",
        'denial.reason == "command"',
        '"handshake" in line.flags',
        r'str(error).split("\n")',
    ],
)
def test_codes_fields_and_named_texts_are_allowed(source: str) -> None:
    assert not has_prose_decision(ast.parse(source))
