"""No code of the product decides by searching a message's prose.

A message may be reworded at any time. Code that needs one of its facts reads a type, a code or a
field. Where another program offers only a text, that text is a named constant, as in
``protocol/client/error_texts.py``, or is searched in one of the functions listed here.

The check finds searches for a literal phrase, searches in the text of an exception, and regular
expressions with a word next to a space. Only for the last does it follow a module's constants.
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
TABLES = (ast.Tuple, ast.List, ast.Dict)
REGEX_COMMENT = re.compile(r"  # .*")
REGEX_WORD = re.compile(r"[a-z]{2}\)?( |\\s)|( |\\s)[*+]?[a-z]{2}")
WORD = re.compile(r"[A-Za-z]{3}")
MESSAGE = re.compile(r"(.*[._])?(error|reason|message|summary|remark|problem|msg)")
EXCEPTION_TEXT = re.compile(r"str\((error|refusal|failure|problem|exception)\)")

FOREIGN_TEXTS = {
    "pyredis/base/system/shortage.py:system_failure",  # threading
    "pyredis/caching/keys.py:_ADDRESS_IN_REPR",  # Python's repr
    "pyredis/caching/clients.py:is_pool_full",  # redis-py
    "pyredis/course/exercises/batch.py:_FOREIGN_CHARACTER",  # Python's compiler
    "pyredis/course/exercises/clients/library.py:_is_missing_loop",  # asyncio
    "pyredis/local/foreign.py:_redis_version",  # redis-server --version
    "pyredis/modules/json/text.py:_syntax_problem",  # json
    "pyredis/lab/scenario/conditions.py:_require_cluster_event",  # Redis' log
    "pyredis/testbed/logs.py:_FOLLOWS",  # Redis' log
    "pyredis/testbed/logs.py:_LINK_UP",  # Redis' log
    "pyredis/testbed/logs.py:_LINK_DOWN",  # Redis' log
    "pyredis/testbed/logs.py:_MONITORS",  # Redis' log
    "pyredis/testbed/logs.py:_PROMOTED",  # Redis' log
    "pyredis/testbed/logs.py:LogReader",  # Redis' log
}
GRAMMARS = {
    "pyredis/course/document.py:_HEADER",  # lessons
    "pyredis/course/experiments.py:_EVENT_CONDITION",  # lessons
    "pyredis/course/sweep.py:_RANGE",  # lessons
    "pyredis/course/exercises/exports.py:_is_untouched",  # answer files
    "pyredis/course/exercises/typed.py:_STUDENT_LINE",  # answer files
    "pyredis/course/exercises/rules.py:Rule",  # Python
    "pyredis/lab/cluster/safeguards.py:omit_epochs",  # nodes.conf
    "pyredis/lab/cluster/safeguards.py:omit_last_vote",  # nodes.conf
    "pyredis/lab/scenario/actions/targets.py:_PRIMARY_IN_SET",  # scenarios
    "pyredis/lab/scenario/scope.py:_MONITOR",  # sentinel.conf
    "pyredis/lab/story/inference.py:_SHUTDOWN",  # scenarios
    "pyredis/lab/web/page.py:_modules",  # JavaScript
    "pyredis/tools/doctor/sentinel.py:_SENTINEL_CLIENT",  # CLIENT LIST
    "pyredis/tools/up/actions.py:_PRIMARY",  # scenarios
    "pyredis/tools/up/companions.py:Companions",  # haproxy.cfg
    "pyredis/tools/up/events.py:_INSTANCE",  # Sentinel's events
    "pyredis/tools/up/options.py:_STOCK_LINE",  # redis.conf
}
"""Regular expressions whose words are the keywords of a language or a format."""
KEYWORDS = {
    "no one",
    "cluster-enabled yes",
    "tls-cluster yes",
    "time of ",
    "sentinel leader-epoch",
    "sentinel config-epoch",
    "SCRIPT EXISTS",
    "SENTINEL CONFIG",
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


def constants_of(module: ast.Module) -> dict[str, ast.expr]:
    """Return the value of each name that the module assigns at its top level."""
    constants = {}
    for statement in module.body:
        match statement:
            case ast.Assign([ast.Name(name)], value) | ast.AnnAssign(ast.Name(name), _, value):
                if value is not None:
                    constants[name] = value
    return constants


def pattern_texts(pattern: ast.expr, constants: dict[str, ast.expr]) -> Iterator[str]:
    """Yield the literals in an expression, and in the constants that it names."""
    for node in ast.walk(pattern):
        if isinstance(node, ast.Constant):
            yield from literals(node)
        elif isinstance(node, ast.Name) and node.id in constants:
            yield from pattern_texts(constants[node.id], constants)


def is_prose_regex(node: ast.AST, constants: dict[str, ast.expr]) -> bool:
    match node:
        case ast.Call(ast.Attribute(ast.Name("re"), name), [pattern, *_]) if name != "escape":
            sources = [pattern]
        case _:
            return False
    if isinstance(pattern, ast.Name | ast.Attribute) and ast.unparse(pattern) not in constants:
        # A pattern in a variable may come from any table of the module.
        sources = [each for each in constants.values() if isinstance(each, TABLES)]
    texts = (text for source in sources for text in pattern_texts(source, constants))
    return any(REGEX_WORD.search(REGEX_COMMENT.sub("", text)) for text in texts)


def prose_decisions(module: ast.Module) -> Iterator[str]:
    """Yield the name of each function, class or constant that searches prose."""
    constants = constants_of(module)
    names = {value: name for name, value in constants.items()}
    for statement in module.body:
        nodes = ast.walk(statement)
        if any(decides_by_prose(node) or is_prose_regex(node, constants) for node in nodes):
            constant = names.get(getattr(statement, "value", None))
            yield constant or getattr(statement, "name", str(statement.lineno))


def test_the_product_searches_only_the_messages_of_other_programs() -> None:
    found = set()
    for package in PACKAGES:
        for path in (ROOT / package).rglob("*.py"):
            for name in prose_decisions(ast.parse(path.read_bytes())):
                found.add(f"{path.relative_to(ROOT).as_posix()}:{name}")
    assert found == FOREIGN_TEXTS | GRAMMARS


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
        're.match("not needed yet", line)',
        r're.compile(r"\d+ of ")',
        r're.search(r"is\s+down", line)',
        'LEADS = ".* leads term"; re.match(f"(?!{LEADS})", line)',
        'TABLE = [("state", "it is down")]; [re.match(each, line) for _, each in TABLE]',
    ],
)
def test_a_search_of_prose_is_found(source: str) -> None:
    assert any(prose_decisions(ast.parse(source)))


@pytest.mark.parametrize(
    "source",
    [
        'error.startswith(("MOVED ", "ASK "))',
        "error_texts.UNKNOWN_NODE in error.reply",
        'denial.reason == "command"',
        '"handshake" in line.flags',
        r're.fullmatch(r"db\d+ (\w+)", line)',
        're.escape("not needed yet")',
        r'str(error).split("\n")',
    ],
)
def test_codes_fields_and_named_texts_are_allowed(source: str) -> None:
    assert not any(prose_decisions(ast.parse(source)))
