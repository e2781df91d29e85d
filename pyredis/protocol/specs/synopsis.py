"""The argument trees of COMMAND DOCS, derived from the synopsis next to each handler.

People read a synopsis such as ``key [NX | XX] [EX seconds | KEEPTTL] member [member ...]``; clients
need the same information as a tree of named, typed arguments. Only the synopsis is written by hand,
and the tree is derived by these rules:

1. Upper-case words and symbols such as ``~`` are *tokens*, sent literally. Lower-case words are
   values. ``[a]`` is optional, ``[a | b]`` and ``<a | b>`` are choices, and ``...`` repeats.
2. A token is followed by one value (``MATCH pattern``), by several that form a *block*
   (``LIMIT offset count``), by a choice (``AGGREGATE <SUM | MIN>``), or by nothing.
3. ``a b [a b ...]`` means ``a b``, repeated. If it begins with a token, the token repeats too.
4. The type of a value is inferred from its name, or given as a suffix: ``min:double``.
5. Choices and blocks are named in the tree but not in the synopsis. Their names are looked up by
   shape, or given as a prefix: ``wherefrom=<LEFT | RIGHT>``. A prefix also names a value whose
   display text differs from its name: ``by-pattern=pattern``. A named token and its value form
   a block: ``exact=EXACT string``.
6. The n-th key belongs to the n-th key spec; any further keys belong to the last one.
7. An optional argument dates from the first history entry that quotes it in backticks.

``plain`` strips the annotations of rules 4 and 5. Argument names are those of Redis 8.8.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from pyredis.protocol.specs.registry import KeySpec, Spec

_NAMES_BY_TYPE: Final = {
    "integer": "bit bits client-id cluster-bus-port config-epoch count cursor db destination-db "
    "end end-slot endslot entries-added entries-read frequency "
    "increment index index1 index2 len limit maxage milliseconds min-idle-time "
    "min-match-len ms num-matches numfields numids numkeys numlocal numranges numreplicas "
    "offset port protover rank seconds slot start start-slot startslot stop timeout ttl version "
    "weight",
    "key": "key key1 key2 newkey source sourcekey destination destkey dst src",
    "double": "longitude latitude radius width height score",
    "unix-time": "unix-time-seconds unix-time-milliseconds",
    "pattern": "pattern",
}
TYPES: Final = {name: kind for kind, names in _NAMES_BY_TYPE.items() for name in names.split()}
"""The type of a value, by its name. Any other value is a ``string``."""

_TOKENS: Final = {
    "*": "auto-id",
    "$": "new-id",
    "=": "equal",
    "~": "approximately",
    '""': "empty-string",
    "CH": "change",
    "ALPHA": "sorting",
    "INCR": "increment",
}
"""The argument names of standalone tokens, where the name is not just the token in lower case."""

_BEHIND_TOKENS: Final = {
    "CONFIG": "configs",
    "GET": "get-block",
    "GROUP": "group-block",
    "INCRBY": "incrby-block",
    "OVERFLOW": "overflow-block",
    "SET": "set-block",
    "TO": "target",
    "TYPE": "client-type",
}
"""The names of blocks and choices that follow a token, where they differ from the token."""

_OWN_VALUE_ONLY: Final = frozenset(["BYBOX"])
"""Tokens that attach only to the first of the following values instead of forming a block."""

_CHOICES: Final = {
    "NX|XX": "condition",
    "NX|XX|GT|LT": "condition",
    "NX|XX|IFEQ|IFNE|IFDEQ|IFDNE": "condition",
    "IFEQ|IFNE|IFDEQ|IFDNE": "condition",
    "FNX|FXX": "condition",
    "KEEPREF|DELREF|ACKED": "condition",
    "GT|LT": "comparison",
    "EX|PX|EXAT|PXAT|KEEPTTL": "expiration",
    "EX|PX|EXAT|PXAT|PERSIST": "expiration",
    "ASC|DESC": "order",
    "BYSCORE|BYLEX": "sortby",
    "LEFT|RIGHT": "where",
    "MIN|MAX": "where",
    "BEFORE|AFTER": "where",
    "BYTE|BIT": "unit",
    "M|KM|FT|MI": "unit",
    "ASYNC|SYNC": "flush-type",
    "MAXLEN|MINID": "strategy",
    "=|~": "operator",
    "*|id": "id-selector",
    "id|$": "id-selector",
    "FLUSH|APPEND|REPLACE": "policy",
    "GET|write": "operation",
    "SET|INCRBY": "write-operation",
    "AND|OR|XOR|NOT|DIFF|DIFF1|ANDOR|ONE": "operation",
    "ON|OFF": "enabled",
    "ON|OFF|SKIP": "action",
    "YES|NO": "mode",
    "YES|SYNC|NO": "mode",
    "count|RESET": "operation",
    "WRITE|ALL": "mode",
    "TIMEOUT|ERROR": "unblock-type",
    "LIB-NAME|LIB-VER": "attr",
    "NOSAVE|SAVE": "save-selector",
    "FORCE|TAKEOVER": "options",
    "HARD|SOFT": "reset-type",
    "IMPORTING|MIGRATING|NODE|STABLE": "subcommand",
    "host-port|no-one": "args",
    "AUTH|AUTH2": "authentication",
    'key|""': "key-selector",
    "FROMMEMBER|FROMLONLAT": "from",
    "circle|box": "by",
    "STORE|STOREDIST": "store",
}
_BLOCKS: Final = {
    "field value": "data",
    "key value": "data",
    "score member": "data",
    "longitude latitude member": "data",
    "parameter value": "data",
    "OVERFLOW write-operation": "write",
    "start end unit": "range",
    "start end-unit-block": "range",
    "start-slot end-slot": "range",
    "startslot endslot": "slots",
    "end unit": "end-unit-block",
    "COUNT ANY": "count-block",
    "count WITHVALUES": "options",
    "count WITHSCORES": "options",
    "FULL COUNT": "full-block",
    "strategy operator threshold LIMIT": "trim",
    "strategy operator threshold LIMIT condition": "trim",
    "IDLE start end count consumer": "filters",
    "BYRADIUS unit": "circle",
    "BYBOX height unit": "box",
    "protover AUTH SETNAME": "arguments",
    "host port": "host-port",
}


@dataclass(frozen=True, slots=True)
class Argument:
    """A node of the tree that COMMAND DOCS shows. Only ``oneof`` and ``block`` have children."""

    name: str
    type: str
    display: str = ""
    token: str | None = None
    key_spec: int | None = None
    since: str = ""
    optional: bool = False
    multiple: bool = False
    multiple_token: bool = False
    children: tuple[Argument, ...] = ()


def arguments(spec: Spec) -> tuple[Argument, ...]:
    """Return the argument tree of a command. Raises ValueError for a malformed synopsis."""
    tree = _build(parse(spec.usage), top=True)
    tree = _point_at_keys(tree, spec.keys)
    return _date(tree, _additions(spec.history))


_VALUE_TYPES: Final = "string|integer|double|key|pattern|unix-time"
_TYPE_MARK: Final = re.compile(rf"(?<=[a-z0-9]):({_VALUE_TYPES})(?![a-z0-9-])")
_NAME_MARK: Final = re.compile(r"(?<![^\s\[<|])([a-z0-9-]+)=(?=[<\[a-zA-Z])")


def plain(usage: str) -> str:
    """Return a synopsis for display, without its name and type annotations."""
    return _NAME_MARK.sub("", _TYPE_MARK.sub("", usage))


# First step: brackets and repetitions. Nodes are compared without their annotations.


class _Mark(NamedTuple):
    name: str = ""
    type: str = ""


@dataclass(frozen=True, slots=True)
class Word:
    """A word of a command's synopsis: a literal token such as ``NX``, or the name of a value."""

    text: str
    mark: _Mark = field(default=_Mark(), compare=False)

    @property
    def is_token(self) -> bool:
        """Whether the word is a literal token rather than the name of a value."""
        return not re.search("[a-z]", self.text)


@dataclass(frozen=True, slots=True)
class Bracket:
    """A group in ``[ ]`` (optional) or ``< >`` (required), with one or more alternatives."""

    choices: tuple[tuple[Node, ...], ...]
    optional: bool
    mark: _Mark = field(default=_Mark(), compare=False)


@dataclass(frozen=True, slots=True)
class Repeat:
    """A part of a command's synopsis that occurs one or more times, such as ``key [key ...]``."""

    nodes: tuple[Node, ...]


Node = Word | Bracket | Repeat

_LEXEME: Final = re.compile(rf"\.\.\.|{_NAME_MARK.pattern}|[\[\]<>|]|[^\s\[\]<>|]+")
_CLOSING: Final = {"[": "]", "<": ">"}
_ELLIPSIS: Final = Word("...")


def parse(usage: str) -> tuple[Node, ...]:
    """Parse a synopsis into nested nodes. Raises ValueError for unbalanced brackets."""
    lexemes = [found[0] for found in _LEXEME.finditer(usage)]
    choices, end = _parse_choices(lexemes, 0, "")
    if end != len(lexemes) or len(choices) != 1:
        raise ValueError(f"not a synopsis: {usage}")
    return choices[0]


def _parse_choices(
    lexemes: Sequence[str], at: int, closing: str
) -> tuple[tuple[tuple[Node, ...], ...], int]:
    """Parse alternatives up to the ``closing`` bracket; return them and the index after it."""
    choices: list[tuple[Node, ...]] = []
    nodes: list[Node] = []
    mark = _Mark()
    while at < len(lexemes):
        lexeme = lexemes[at]
        at += 1
        if lexeme == closing:
            return (*choices, _fold(nodes)), at
        if lexeme == "|":
            choices.append(_fold(nodes))
            nodes = []
        elif lexeme in _CLOSING:
            inner, at = _parse_choices(lexemes, at, _CLOSING[lexeme])
            nodes.append(_bracket(inner, lexeme == "[", mark))
            mark = _Mark()
        elif lexeme in _CLOSING.values():
            raise ValueError(f"unexpected {lexeme} in the synopsis")
        elif lexeme.endswith("=") and lexeme != "=":
            mark = _Mark(lexeme[:-1])
        else:
            typed = _TYPE_MARK.search(lexeme)
            if typed is not None:
                lexeme = lexeme[: typed.start()]
                mark = _Mark(mark.name, typed[1])
            nodes.append(Word(lexeme, mark))
            mark = _Mark()
    if closing:
        raise ValueError(f"no {closing} in the synopsis")
    return (*choices, _fold(nodes)), at


def _fold(nodes: Sequence[Node]) -> tuple[Node, ...]:
    """Turn ``a ...`` and ``a b [a b ...]`` into ``Repeat`` nodes."""
    folded: list[Node] = []
    for node in nodes:
        if node == _ELLIPSIS:
            folded[-1] = Repeat((folded[-1],))
            continue
        body = _repetition(node)
        if body and tuple(folded[-len(body) :]) == body:
            folded[-len(body) :] = [Repeat(tuple(folded[-len(body) :]))]
        else:
            folded.append(node)
    return tuple(folded)


def _repetition(node: Node) -> tuple[Node, ...]:
    """Return the repeated items of an optional group like ``[a b ...]``; () for any other node."""
    if isinstance(node, Bracket) and node.optional and len(node.choices) == 1:
        return _unrepeated(node.choices[0])
    return ()


def _unrepeated(nodes: tuple[Node, ...]) -> tuple[Node, ...]:
    """Return the repeated items of a sequence like ``a b ...``; () for any other sequence."""
    if not nodes or not isinstance(nodes[-1], Repeat):
        return ()
    return (*nodes[:-1], *nodes[-1].nodes)


def _bracket(choices: tuple[tuple[Node, ...], ...], optional: bool, mark: _Mark) -> Bracket:
    """Build a ``Bracket``, turning ``[a | b [a | b ...]]`` into a repeated choice."""
    *others, last = choices
    if others and last and isinstance(last[-1], Bracket) and last[-1].optional:
        again = last[-1].choices
        once = (*others, last[:-1])
        if (*again[:-1], _unrepeated(again[-1])) == once:
            choice = Bracket(once, optional=False, mark=mark)
            sequence = (Repeat((choice,)),)
            return Bracket((sequence,), optional)
    return Bracket(choices, optional, mark)


def token_sizes(usage: str) -> Mapping[bytes, int]:
    """Return the number of values that follow each token of a synopsis (2 for SORT's LIMIT)."""
    sizes: dict[bytes, int] = {}

    def visit(nodes: Sequence[Node]) -> None:
        token = b""
        for node in nodes:
            if isinstance(node, Word) and node.is_token:
                token = node.text.encode()
                sizes[token] = 0
            elif isinstance(node, Word) or _is_single(node):
                if token:
                    sizes[token] += 1
            else:
                token = b""
                for choice in node.choices if isinstance(node, Bracket) else (node.nodes,):
                    visit(choice)

    visit(parse(usage))
    return sizes


def _is_single(node: Node) -> bool:
    """Return whether a node is a required choice of single words: ``<WRAP | SAT | FAIL>``."""
    return isinstance(node, Bracket) and not node.optional and max(map(len, node.choices)) == 1


# Second step: arguments


def _build(nodes: Sequence[Node], *, top: bool = False) -> tuple[Argument, ...]:
    """Return the arguments for a sequence of nodes; ``top`` means it is not inside brackets."""
    found: list[Argument] = []
    at = 0
    while at < len(nodes):
        node = nodes[at]
        at += 1
        if isinstance(node, Repeat):
            found.append(_repeated(node))
        elif isinstance(node, Bracket):
            found.append(_bracketed(node))
        elif not node.is_token:
            found.append(_value(node))
        else:
            argument, taken = _token(node, nodes[at:], top)
            found.append(argument)
            at += taken
    return tuple(found)


def _value(word: Word) -> Argument:
    kind = word.mark.type or TYPES.get(word.text, "string")
    return Argument(word.mark.name or word.text, kind, word.text)


def _token(word: Word, behind: Sequence[Node], top: bool) -> tuple[Argument, int]:
    """Return the argument that a token begins, and how many following nodes it consumes."""
    token = word.text
    values = 0
    while values < len(behind) and _is_value(behind[values]):
        values += 1
    if values and word.mark.name:
        children = (*_build([Word(token)]), *_build(behind[:values]))
        return Argument(word.mark.name, "block", children=children), values
    if values > 1 and token not in _OWN_VALUE_ONLY:
        taken = values if top else len(behind)
        name = _BEHIND_TOKENS.get(token, token.lower())
        return Argument(name, "block", token=token, children=_build(behind[:taken])), taken
    if values:
        return replace(_build(behind[:1])[0], token=token), 1
    if behind and isinstance(behind[0], Bracket) and not behind[0].optional:
        choice = _bracketed(behind[0])
        name = behind[0].mark.name or _BEHIND_TOKENS.get(token, token.lower())
        return replace(choice, name=name, token=token), 1
    name = word.mark.name or _TOKENS.get(token, token.lower())
    return Argument(name, "pure-token", name, token), 0


def _is_value(node: Node) -> bool:
    if isinstance(node, Repeat):
        return all(map(_is_value, node.nodes))
    return isinstance(node, Word) and not node.is_token


def _repeated(node: Repeat) -> Argument:
    first = node.nodes[0]
    with_token = isinstance(first, Word) and first.is_token
    return replace(_one(_build(node.nodes)), multiple=True, multiple_token=with_token)


def _bracketed(node: Bracket) -> Argument:
    parts = tuple(_one(_build(choice)) for choice in node.choices)
    if len(parts) == 1:
        part = parts[0]
    else:
        shape = "|".join(map(_head, parts))
        name = _CHOICES.get(shape, shape.lower().replace("|", "-"))
        part = Argument(name, "oneof", children=parts)
    return replace(part, name=node.mark.name or part.name, optional=node.optional or part.optional)


def _one(parts: tuple[Argument, ...]) -> Argument:
    """Return a single argument as it is, or combine several into one block."""
    if len(parts) == 1:
        return parts[0]
    shape = " ".join(map(_head, parts))
    name = _BLOCKS.get(shape, shape.lower().replace(" ", "-"))
    return Argument(name, "block", children=parts)


def _head(argument: Argument) -> str:
    """Return the word that identifies an argument: its token, or else its name."""
    return argument.token or argument.name


# Third step: add key specs and versions


def _point_at_keys(tree: tuple[Argument, ...], keys: tuple[KeySpec, ...]) -> tuple[Argument, ...]:
    """Link each key argument to its key spec. SORT's BY and GET patterns share an "unknown" one."""
    next_spec = 0
    patterns_spec = -1

    def visit(argument: Argument) -> Argument:
        nonlocal next_spec, patterns_spec
        if argument.children:
            return replace(argument, children=tuple(map(visit, argument.children)))
        if argument.type == "key":
            if not keys:
                return replace(argument, type="string")
            if next_spec == patterns_spec:
                next_spec += 1
            index = min(next_spec, len(keys) - 1)
            next_spec += 1
            return replace(argument, key_spec=index)
        if argument.type == "pattern" and next_spec < len(keys):
            if keys[next_spec].begin is not None:
                return argument
            patterns_spec = next_spec
            return replace(argument, key_spec=patterns_spec)
        return argument

    return tuple(map(visit, tree))


def _additions(history: Sequence[tuple[str, str]]) -> Mapping[str, str]:
    """Map each token or name quoted in a command's history to the first version that quotes it."""
    since: dict[str, str] = {}
    for version, text in history:
        for quoted in re.findall("`([^`]+)`", text):
            for word in re.split(r"[|\s]+", quoted):
                since.setdefault(word, version)
    return since


def _date(tree: tuple[Argument, ...], since: Mapping[str, str]) -> tuple[Argument, ...]:
    return tuple(_dated(argument, since, may_be_new=argument.optional) for argument in tree)


def _dated(argument: Argument, since: Mapping[str, str], *, may_be_new: bool) -> Argument:
    version = since.get(argument.token or argument.display or argument.name, "")
    version = version if may_be_new else ""
    if argument.type != "oneof":
        return replace(argument, since=version, children=_date(argument.children, since))
    choices = tuple(_dated(choice, since, may_be_new=True) for choice in argument.children)
    versions = {choice.since for choice in choices}
    if len(versions) == 1 and not version:
        version = versions.pop()
        choices = tuple(replace(choice, since="") for choice in choices)
    return replace(argument, since=version, children=choices)
