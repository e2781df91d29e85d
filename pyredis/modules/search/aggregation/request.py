"""The arguments of FT.AGGREGATE: the options of the query, and the steps of the pipeline.

Steps run in the order of the arguments, with one exception that Redis makes too. Between two
GROUPBYs, SORTBY and LIMIT form a single step, at the place of the first of them.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.modules.search.aggregation.reducers import Reducer, parse_reducer
from pyredis.modules.search.arguments import Arguments, decode, left_out
from pyredis.modules.search.query.options import QueryOptions
from pyredis.protocol.resp import Error

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Rng
    from pyredis.engine.context import Context

PIPELINE_LENGTH_MAX: Final = 200
COUNT_MAX: Final = 1 << 31
_PAGE_ROWS: Final = 1000
_IDLE_MS_MAX: Final = 300_000


class Load(NamedTuple):
    """LOAD. ``sources`` has a field of the schema, a path or ``__key`` for each property."""

    sources: dict[bytes, bytes]


class LoadAll:
    """``LOAD *``."""


class Apply(NamedTuple):
    """APPLY, with the name of the property that it sets."""

    expression: bytes
    name: bytes


class Filter(NamedTuple):
    """FILTER."""

    expression: bytes


class GroupBy(NamedTuple):
    """GROUPBY, with the reducer for each property that it adds."""

    names: list[bytes]
    reducers: dict[bytes, Reducer]


class SortKey(NamedTuple):
    """One property of SORTBY."""

    name: bytes
    is_descending: bool = False


@dataclass
class Arrange:
    """SORTBY and LIMIT. Without MAX or LIMIT, SORTBY keeps ten rows."""

    keys: list[SortKey] = field(default_factory=list)
    offset: int = 0
    count: int = 10


type Step = Load | LoadAll | Apply | Filter | GroupBy | Arrange


@dataclass
class Paging:
    """WITHCURSOR: the rows of one reply, and how long an unused cursor is kept."""

    count: int = _PAGE_ROWS
    idle_ms_max: int = _IDLE_MS_MAX


@dataclass
class Request:
    """All arguments after the name of the index."""

    query: bytes
    options: QueryOptions
    steps: list[Step] = field(default_factory=list)
    adds_scores: bool = False
    paging: Paging | None = None


def parse_request(ctx: Context, query: bytes, words: Sequence[bytes]) -> Request:
    """Parse the arguments after the query. Raises Error. Expressions are parsed later."""
    request = Request(query, QueryOptions.defaults(ctx.config))
    arguments = Arguments(words)
    while arguments:
        if arguments.accept(b"ADDSCORES"):
            request.adds_scores = True
        elif arguments.accept(b"WITHCURSOR"):
            request.paging = _paging(arguments)
        elif not request.options.read(arguments):
            _read_step(arguments, request.steps, ctx.rng)
        if len(request.steps) > PIPELINE_LENGTH_MAX:
            raise Error(f"ERR a pipeline cannot have more than {PIPELINE_LENGTH_MAX} steps")
    return request


def _read_step(arguments: Arguments, steps: list[Step], rng: Rng) -> None:
    word = arguments.take("FT.AGGREGATE")
    match word.upper():
        case b"LOAD":
            if any(isinstance(step, GroupBy) for step in steps):
                raise Error("LOAD cannot be applied after projectors or reducers")
            steps.append(LoadAll() if arguments.accept(b"*") else _load(arguments))
        case b"APPLY":
            expression = arguments.take("APPLY")
            name = arguments.take("AS") if arguments.accept(b"AS") else expression
            steps.append(Apply(expression, name))
        case b"FILTER":
            steps.append(Filter(arguments.take("FILTER")))
        case b"GROUPBY":
            steps.append(_group_by(arguments, rng))
        case b"SORTBY":
            _read_sorting(arguments, _arrange_step(steps))
        case b"LIMIT":
            step = _arrange_step(steps)
            step.offset, step.count = arguments.limit(COUNT_MAX)
        case b"WITHOUTCOUNT":
            pass  # This is the default: the total need not cover rows that have not been read.
        case b"WITHSCHEMA" | b"WITHCOUNT" as keyword:
            raise left_out(f"{decode(keyword)} in FT.AGGREGATE")
        case _:
            raise Error(
                b"Unknown argument `%b` at position %d for <main>" % (word, arguments.position)
            )


def _load(arguments: Arguments) -> Load:
    items = Arguments(arguments.counted("LOAD"))
    sources: dict[bytes, bytes] = {}
    while items:
        source = name = items.take("LOAD").removeprefix(b"@")
        if items.accept(b"AS"):
            if not items:
                raise Error("LOAD path AS name - must be accompanied with NAME")
            name = items.take("AS")
        sources.setdefault(name, source)
    return Load(sources)


def _group_by(arguments: Arguments, rng: Rng) -> GroupBy:
    step = GroupBy([], {})
    taken: set[bytes] = set()

    def unique(name: bytes) -> bytes:
        if name in taken:
            raise Error(b"Property `%b` specified more than once" % name)
        taken.add(name)
        return name

    for word in arguments.counted("GROUPBY"):
        if not word.startswith(b"@"):
            message = b"Bad arguments for GROUPBY: Unknown property `%b`. Did you mean `@%b`?"
            raise Error(message % (word, word))
        step.names.append(unique(word[1:]))
    while arguments.accept(b"REDUCE"):
        function = arguments.take("REDUCE")
        words = arguments.counted("REDUCE")
        name = arguments.take("AS") if arguments.accept(b"AS") else _default_name(function, words)
        step.reducers[unique(name)] = parse_reducer(function, words, rng)
    return step


def _default_name(function: bytes, words: list[bytes]) -> bytes:
    listed = b",".join(word.lstrip(b"@") for word in words)
    return (b"__generated_alias" + function + listed).lower()


def _arrange_step(steps: list[Step]) -> Arrange:
    """Return the step for SORTBY and LIMIT after the last GROUPBY. It is added if there is none."""
    for step in reversed(steps):
        if isinstance(step, Arrange):
            return step
        if isinstance(step, GroupBy):
            break
    added = Arrange()
    steps.append(added)
    return added


def _read_sorting(arguments: Arguments, step: Arrange) -> None:
    if step.keys:
        raise Error("Multiple SORTBY steps are not allowed. Sort multiple fields in a single step")
    for word in arguments.counted("SORTBY"):
        if word.startswith(b"@"):
            step.keys.append(SortKey(word[1:]))
        elif step.keys and word.upper() in (b"ASC", b"DESC"):
            step.keys[-1] = SortKey(step.keys[-1].name, is_descending=word.upper() == b"DESC")
        else:
            raise Error(b"MISSING ASC or DESC after sort field (%b)" % word)
    if arguments.accept(b"MAX"):
        step.count = arguments.integer("MAX", high=COUNT_MAX) or step.count


def _paging(arguments: Arguments) -> Paging:
    paging = Paging()
    while True:
        if arguments.accept(b"COUNT"):
            paging.count = arguments.integer("COUNT", 1, COUNT_MAX)
        elif arguments.accept(b"MAXIDLE"):
            paging.idle_ms_max = min(arguments.integer("MAXIDLE", 1), _IDLE_MS_MAX)
        else:
            return paging
