"""JSONPath queries with wildcards, slices, unions, descendants or filters.

python-jsonpath parses them, with its own extensions of the syntax off and those of Redis on.
``selectors.py`` evaluates the result.
"""

import re
from functools import lru_cache
from json import dumps
from typing import Final

from jsonpath import JSONPath, JSONPathEnvironment, JSONPathError
from jsonpath.filter import BaseExpression, FloatLiteral, IntegerLiteral
from jsonpath.parse import Parser
from jsonpath.stream import TokenStream

from pyredis.base.starting import importing
from pyredis.modules.json.budget import Budget
from pyredis.modules.json.document import Document, Location
from pyredis.modules.json.paths import NAME, QUOTED
from pyredis.modules.json.selectors import Scope, Selector, translate
from pyredis.protocol.resp import Error

_LENGTH_MAX: Final = 4096  # Unclosed quotes make the time for parsing quadratic.
_NESTING_MAX: Final = 32
_TOKEN: Final = re.compile(rf"{QUOTED}|\.\.?{NAME}|\.\.?\[|[\[\]()]", re.DOTALL)
_FILTER_NAME: Final = r"""(\.\.?)([^\s.\[\]*?()'",=!<>&|]++)"""  # an operator ends it, too
_FILTER_NAMES: Final = re.compile(rf"{QUOTED}|(?<=[@$\]*])(?:{_FILTER_NAME})++", re.DOTALL)


class _Parser(Parser):
    def parse_integer_literal(self, stream: TokenStream) -> BaseExpression:
        # The library converts through a float, so a 64-bit ID would select one of its neighbors.
        text = stream.next().value
        if "e" in text.lower():
            return FloatLiteral(value=float(text))
        return IntegerLiteral(value=int(text))

    def parse_regex(self, stream: TokenStream) -> BaseExpression:
        raise ValueError("a regular expression must be in quotes")


class _Environment(JSONPathEnvironment):
    parser_class = _Parser
    # No path contains NUL, so these extensions cannot be written.
    pseudo_root_token = "\0a"
    filter_context_token = "\0b"
    key_token = "\0c"
    keys_selector_token = "\0d"
    keys_filter_token = "\0e"
    union_token = "\0f"
    intersection_token = "\0g"

    def setup_function_extensions(self) -> None:
        pass


_ENVIRONMENT: Final = _Environment(filter_caching=False, well_typed=False)


def _bracketed(dots: str, name: str) -> str:
    return f"{'..' if dots == '..' else ''}[{dumps(name, ensure_ascii=False)}]"


def _rewrite_in_filter(found: re.Match[str]) -> str:
    if found[0][0] != ".":
        return found[0]
    return "".join(_bracketed(*step) for step in re.findall(_FILTER_NAME, found[0]))


def _standard_syntax(text: str) -> str:
    """Rewrite ``.[0]`` as ``[0]``, and ``.name`` as ``["name"]``."""
    depth = 0

    def rewrite(found: re.Match[str]) -> str:
        nonlocal depth
        token = found[0]
        if token[0] in "'\"":
            return token
        if token[-1] in "[(":
            depth += 1
        elif token in "])":
            depth -= 1
        if depth > _NESTING_MAX:
            raise Error("ERR the path is nested too deeply")
        if token == ".[":
            return "["
        return _bracketed(token[:2], token.lstrip(".")) if token[0] == "." and not depth else token

    return _FILTER_NAMES.sub(_rewrite_in_filter, _TOKEN.sub(rewrite, text))


@lru_cache(maxsize=256)
def _compile(text: str) -> Selector:
    try:
        with importing(only=("json", "re")):  # A test may have mocked what the library calls.
            query = _ENVIRONMENT.compile(_standard_syntax(text))
        assert isinstance(query, JSONPath)
        return translate(query)
    except (JSONPathError, ValueError, OverflowError, re.error) as error:
        reason = str(error.args[0])[:100]
        raise Error(f"ERR invalid JSONPath '{text[:100]}': {reason}") from None


def select(text: str, document: Document, budget: Budget) -> list[Location]:
    """Return the matches of a query. Raises Error if it is invalid or exhausts the budget."""
    if len(text) > _LENGTH_MAX or "\0" in text:
        raise Error(f"ERR a JSONPath query can have {_LENGTH_MAX} characters, and no NUL")
    try:
        nodes = _compile(text)([Location(document.root)], Scope(document.root, budget, {}))
    except RecursionError:
        raise Error("ERR the path is nested too deeply") from None
    budget.spend(len(nodes))  # for their part of the reply
    return nodes
