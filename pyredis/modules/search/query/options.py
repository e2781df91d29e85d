"""The options that decide which documents a query finds, and their scores.

FT.SEARCH and FT.AGGREGATE have these in common.
"""

from dataclasses import dataclass, field
from typing import Final

from pyredis.commands.args import integer_in
from pyredis.config.config import Config
from pyredis.modules.search.analysis import language_named
from pyredis.modules.search.arguments import Arguments, decode, left_out
from pyredis.modules.search.query import tree
from pyredis.modules.search.query.scoring import SCORERS
from pyredis.protocol.resp import Error

_BAD_DIALECT: Final = "DIALECT requires a non negative integer >=1 and <= 4"
_LEFT_OUT: Final = (
    b"SUMMARIZE",
    b"HIGHLIGHT",
    b"EXPLAINSCORE",
    b"EXPANDER",
    b"BM25STD_TANH_FACTOR",
)


@dataclass(kw_only=True)
class QueryOptions:
    """The options of one request. None means that an option was not given."""

    dialect: int
    timeout_ms: int
    scorer: str
    affix_length_min: int
    expansions_max: int
    """How many terms a pattern or a fuzzy word may stand for."""
    parameters: dict[bytes, bytes] = field(default_factory=dict)
    language: str | None = None
    is_verbatim: bool = False
    """Whether words are searched without their stems."""
    keeps_stop_words: bool = False
    slop: int | None = None
    """How many other words may be between the words of the query."""
    is_in_order: bool = False
    keys: list[bytes] | None = None
    text_fields: list[bytes] | None = None
    filters: list[tree.Filter] = field(default_factory=list)
    """Further conditions, from FILTER and GEOFILTER of FT.SEARCH."""
    payload: bytes = b""

    @classmethod
    def defaults(cls, config: Config) -> QueryOptions:
        """Return the options of a request that has none."""
        return cls(
            dialect=config.search_default_dialect,
            timeout_ms=config.search_timeout,
            scorer=config.search_default_scorer,
            affix_length_min=config.search_min_prefix,
            expansions_max=config.search_max_prefix_expansions,
        )

    def read(self, arguments: Arguments) -> bool:  # noqa: C901
        """Consume the next option if it is one of these; return whether it was. Raises Error."""
        if arguments.accept(b"PARAMS"):
            self._read_parameters(arguments)
        elif arguments.accept(b"DIALECT"):
            self.dialect = integer_in(arguments.take("DIALECT"), 1, 4, _BAD_DIALECT)
        elif arguments.accept(b"TIMEOUT"):
            self.timeout_ms = arguments.integer("TIMEOUT")
        elif arguments.accept(b"SCORER"):
            self.scorer = decode(arguments.take("SCORER"))
            if self.scorer not in SCORERS:
                raise Error(f"No such scorer {self.scorer}")
        elif arguments.accept(b"LANGUAGE"):
            self.language = language_named(arguments.take("LANGUAGE"), "No such language")
        elif arguments.accept(b"VERBATIM"):
            self.is_verbatim = True
        elif arguments.accept(b"NOSTOPWORDS"):
            self.keeps_stop_words = True
        elif arguments.accept(b"SLOP"):
            slop = arguments.integer("SLOP", low=-1)
            self.slop = None if slop == -1 else slop
        elif arguments.accept(b"INORDER"):
            self.is_in_order = True
        elif arguments.accept(b"INKEYS"):
            self.keys = arguments.counted("INKEYS")
        elif arguments.accept(b"INFIELDS"):
            self.text_fields = arguments.counted("INFIELDS") or None
        elif arguments.accept(b"PAYLOAD"):
            self.payload = arguments.take("PAYLOAD")
        elif arguments.accept(b"FORMAT"):
            if not arguments.accept(b"STRING"):
                raise left_out(f"FORMAT {decode(arguments.take('FORMAT'))}")
        elif arguments.peek() in _LEFT_OUT:
            raise left_out(decode(arguments.peek()))
        else:
            return False
        return True

    def _read_parameters(self, arguments: Arguments) -> None:
        words = arguments.counted("PARAMS")
        if self.parameters:
            raise Error("Multiple PARAMS are not allowed. Parameters can be defined only once")
        if not words or len(words) % 2:
            raise Error("Parameters must be specified in PARAM VALUE pairs")
        for name, value in zip(words[::2], words[1::2], strict=True):
            if name in self.parameters:
                raise Error(b"Duplicate parameter `%b`" % name)
            self.parameters[name] = value
