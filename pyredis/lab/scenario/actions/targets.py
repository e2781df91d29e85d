"""The target of an action: a host by its name, or whichever server is the primary."""

import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, Self

from pyredis.lab.scenario.tokenizer import Words

if TYPE_CHECKING:
    from pyredis.lab.scenario.scope import Scope

_PRIMARY_IN_SET: Final = re.compile(r"(?<=[{, ])primary( of (?:slot )?[^,} ]+)?(?=[,} ])")


@dataclass(frozen=True)
class Primary:
    """The server that is the primary when a step runs; ``resolve_primaries`` then names it."""

    group: str = ""  # with Sentinels
    slot: int | None = None  # in a cluster

    @classmethod
    def parse(cls, scope: Scope, words: Words) -> Self:
        """Parse what follows the word ``primary``: ``of GROUP`` or ``of slot N``.

        Nothing needs to follow if there is only one primary.
        """
        if scope.is_cluster:
            words.require("of")
            words.require("slot")
            return cls(slot=scope.slot(words.next("a slot")))
        is_bare = not words.is_at("of")
        if is_bare and not scope.sentinels:
            return cls()
        if is_bare and len(scope.groups()) == 1:
            return cls(group=scope.groups()[0])
        words.require("of")
        return cls(group=scope.group_name(words.next("a group name")))

    def __str__(self) -> str:
        if self.slot is not None:
            return f"primary of slot {self.slot}"
        return f"primary of {self.group}" if self.group else "primary"


Target = str | Primary

Replacements = Mapping[Target, str | None]
"""New names for some targets. None removes a target."""


def name_of(target: Target) -> str:
    """Return the name of a target. Raises ValueError for a primary that has not been resolved."""
    if isinstance(target, Primary):
        raise ValueError(f"'{target}' has no name before its step runs")
    return target


def names_of(targets: Iterable[Target]) -> list[str]:
    """Return the names of several targets, as ``name_of`` does."""
    return [name_of(each) for each in targets]


def parse_target(scope: Scope, words: Words, validate: Callable[[str], str]) -> Target:
    """Parse ``primary ...``, or a name that ``validate`` accepts."""
    name = scope.spelled(words.next("a node"))
    return Primary.parse(scope, words) if name == "primary" else validate(name)


def parse_set(scope: Scope, words: Words) -> tuple[Target, ...]:
    """Parse one target, or a set such as ``{n1,primary}``. The result has the primaries first."""
    text = words.next("{nodes}")
    if scope.spelled(text) == "primary":
        return (Primary.parse(scope, words),)
    primaries = tuple(
        Primary.parse(scope, Words(qualifier.split(), scope.fail))
        for qualifier in _PRIMARY_IN_SET.findall(text)
    )
    names = _PRIMARY_IN_SET.sub("", text)
    if primaries and not names.strip("{, }"):
        return primaries
    return primaries + scope.name_set(names, scope.host)


def show_set(targets: Iterable[Target]) -> str:
    """Format a set of targets as ``{n1,n2}``."""
    return "{" + ",".join(map(str, targets)) + "}"
