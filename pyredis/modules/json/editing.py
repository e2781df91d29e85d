"""The steps that all JSON write commands share: select, check the limits, change, propagate.

A command changes either all of its matches or, after an error, none. It is propagated as one
command for each changed match, with a static path. So replicas and the AOF do not depend
on the JSONPath library, nor on its version.
"""

from collections.abc import Callable, Collection, Sequence
from typing import Any, Final

from pyredis.engine.context import Context
from pyredis.modules.json.budget import Budget
from pyredis.modules.json.document import Document, Location
from pyredis.modules.json.paths import Path
from pyredis.modules.json.text import DEPTH_MAX, Parsed, size_of
from pyredis.protocol.resp import Error, Reply

NO_KEY: Final = "ERR could not perform this operation on a key that doesn't exist"
_PROPAGATED_BYTES_PER_STEP: Final = 256


class Edit:
    """One write to a document.

    ``matches`` are the distinct matches of the path, and ``targets`` those that will be changed.
    """

    def __init__(
        self, ctx: Context, key: bytes, document: Document, path: Path, budget: Budget
    ) -> None:
        self._ctx = ctx
        self._key = key
        self.document = document
        self.path = path
        self.budget = budget
        self.matches = path.select(document, budget)
        if len(self.matches) > 1:
            self.matches = list({node.identity: node for node in self.matches}.values())
        self.targets = self.matches

    @classmethod
    def of(cls, ctx: Context, key: bytes, path: Path) -> Edit:
        """Begin an edit of the document at a key. Raises Error if there is none."""
        document = ctx.db.write_as(key, Document)
        if document is None:
            raise Error(NO_KEY)
        return cls(ctx, key, document, path, Budget())

    def restrict(self, kinds: Collection[type], alternative: str) -> None:
        """Keep the targets of these Python types. Raises Error if a legacy path has none."""
        self.targets = [node for node in self.targets if type(node.value) in kinds]
        if self.path.is_legacy and not self.targets:
            raise self.path.missing(alternative)

    def allow_new_member(self) -> None:
        """If nothing matches, target the member that the path would add, if it has a parent."""
        if not self.matches and (member := self.path.new_member(self.document)):
            self.targets = [member]

    def drop_nested(self) -> None:
        """Drop the targets that are inside other targets."""
        if len(self.targets) > 1:
            chosen = {node.identity for node in self.targets}
            self.targets = [node for node in self.targets if not _is_inside(node, chosen)]

    def check_growth(self, added: Parsed, *, replaces: bool = False) -> None:
        """Raise Error if a value is too deep for a target, or too large to copy to all of them."""
        if self.targets:
            size_of(added.value, DEPTH_MAX - max(node.depth for node in self.targets))
            self.pay_for_copies(added.size, replaces=replaces)

    def pay_for_copies(self, size: int, *, replaces: bool = False) -> None:
        """Count the work and the memory for giving each target this many bytes. Raises Error.

        ``replaces`` says that the targets lose their values.
        """
        budget = self.budget
        budget.spend_bytes(size * max(0, len(self.targets) - 1))
        if self._ctx.config.maxmemory:
            freed = sum(size_of(node.value) for node in self.targets) if replaces else 0
            budget.growth_bytes += size * len(self.targets) - freed
            self._ctx.engine.require_memory(budget.growth_bytes)

    def apply(
        self, name: bytes, arguments: Sequence[bytes], change: Callable[[Location], Any]
    ) -> list[Any]:
        """Call ``change``, which must not fail, for each target. Return the result for each match.

        ``name`` is the command and ``arguments`` are those after the path. The result is None for a
        match that is not a target.
        """
        results = {node: change(node) for node in self.ordered_targets(arguments)}
        self.publish(name, arguments)
        return [results.get(node) for node in self.matches]

    def ordered_targets(self, arguments: Sequence[bytes]) -> list[Location]:
        """Return the targets in an order in which no change moves a remaining one.

        Raises Error if the commands that propagate them would be too large, even without replicas.
        """
        if len(self.targets) > 1:
            shared = len(self._key) + sum(len(argument) + 32 for argument in arguments)
            for node in self.targets:
                self.budget.spend((shared + _path_length(node)) / _PROPAGATED_BYTES_PER_STEP)
        return sorted(self.targets, key=_order, reverse=True)

    def publish(self, name: bytes, arguments: Sequence[bytes]) -> None:
        """Report that the targets have been changed, to observers, replicas and the AOF."""
        ctx = self._ctx
        if self.targets:
            ctx.db.changed(self._key, name.decode().lower(), len(self.targets))
        if ctx.ks.has_feeds:
            for node in sorted(self.targets, key=_order, reverse=True):
                ctx.propagate(name, self._key, node.path(), *arguments)

    def reply(self, results: list[Any]) -> Reply:
        """Return all results for a JSONPath, and that of the last target for a legacy path."""
        return results[self.matches.index(self.targets[-1])] if self.path.is_legacy else results


def _order(node: Location) -> tuple[int, int]:
    """In descending order, inner nodes and later elements come first."""
    return node.depth, node.key if isinstance(node.key, int) else 0


def _is_inside(node: Location, chosen: set[tuple[int, str | int]]) -> bool:
    while node.parent is not None:
        node = node.parent
        if node.identity in chosen:
            return True
    return False


def _path_length(node: Location) -> int:
    length = 0
    while node.parent is not None:
        length += len(node.key) if isinstance(node.key, str) else 4
        node = node.parent
    return length
