"""The arguments of FT.SEARCH that follow the query."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from pyredis.config.config import Config
from pyredis.modules.search.arguments import Arguments, decode
from pyredis.modules.search.query import tree
from pyredis.modules.search.query.options import QueryOptions
from pyredis.protocol.resp import Error

_FLAGS: Final = {
    b"NOCONTENT": "omits_content",
    b"WITHSCORES": "with_scores",
    b"WITHPAYLOADS": "with_payloads",
    b"WITHSORTKEYS": "with_sort_keys",
}


class Column(NamedTuple):
    """An entry of RETURN: the name of a field or a distance, or a path; and its name in replies."""

    source: bytes
    title: bytes


@dataclass
class SearchRequest:
    """Which hits to return, and what about them. ``columns`` is empty for whole documents."""

    options: QueryOptions
    offset: int = 0
    count: int = 10
    sort_by: bytes | None = None
    is_descending: bool = False
    columns: list[Column] = field(default_factory=list)
    omits_content: bool = False
    with_scores: bool = False
    with_payloads: bool = False
    with_sort_keys: bool = False

    @classmethod
    def parse(cls, words: Sequence[bytes], config: Config) -> SearchRequest:
        """Parse the arguments. Raises Error."""
        results_max = config.search_max_search_results
        request = cls(QueryOptions.defaults(config), count=min(cls.count, results_max))
        arguments = Arguments(words)
        while arguments:
            if not request.options.read(arguments):
                request._read(arguments)
        if request.count > results_max:
            raise Error(f"LIMIT exceeds maximum of {results_max}")
        if request.offset > results_max:
            raise Error(f"OFFSET exceeds maximum of {results_max}")
        return request

    def _read(self, arguments: Arguments) -> None:
        word = arguments.take("FT.SEARCH")
        match word.upper():
            case b"LIMIT":
                self.offset, self.count = arguments.limit()
            case b"SORTBY":
                self._read_order(arguments)
            case b"RETURN":
                columns = _columns(Arguments(arguments.counted("RETURN")))
                self.omits_content |= not columns
                self.columns += columns
            case b"FILTER":
                name = tree.FieldName(arguments.take("FILTER"))
                self.options.filters.append(tree.Range(name, _bound(arguments), _bound(arguments)))
            case b"GEOFILTER":
                name = tree.FieldName(arguments.take("GEOFILTER"))
                operands = [decode(arguments.take("GEOFILTER")) for _ in range(4)]
                self.options.filters.append(tree.Circle(name, *operands))
            case b"WITHCOUNT" | b"WITHOUTCOUNT":
                pass  # The latter permits an inexact total, but it is always exact here.
            case keyword if keyword in _FLAGS:
                setattr(self, _FLAGS[keyword], True)
            case _:
                message = b"Unknown argument `%b` at position %d for <main>"
                raise Error(message % (word, arguments.position))

    def _read_order(self, arguments: Arguments) -> None:
        if self.sort_by is not None:
            raise Error("Multiple SORTBY steps are not allowed")
        self.sort_by = arguments.take("SORTBY")
        if arguments.peek() in (b"ASC", b"DESC"):
            self.is_descending = arguments.keyword() == b"DESC"


def _columns(arguments: Arguments) -> list[Column]:
    columns = []
    while arguments:
        source = arguments.take("RETURN")
        columns.append(Column(source, arguments.take("AS") if arguments.accept(b"AS") else source))
    return columns


def _bound(arguments: Arguments) -> tree.Bound:
    text = decode(arguments.take("FILTER"))
    return tree.Bound(text.removeprefix("("), is_exclusive=text.startswith("("))
