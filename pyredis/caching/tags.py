"""Tags: invalidating all the values that were made from one thing, with one command.

A tag is a key with a random *version*. An entry records the versions that its tags had before its
value was loaded, and each read compares them with the current ones. Deleting the tag's key thus
invalidates all its values, also those that are being loaded, and so does an eviction of that key.
A list of each tag's entries would make reads cheaper, but its eviction would leave them stale.
"""

import json
import uuid
from collections.abc import Iterable

from pyredis.caching import scripts
from pyredis.caching.backend import Backend
from pyredis.caching.changes import Changes
from pyredis.caching.steps import Steps

_UNUSED_MS = 14 * 86_400_000  # a tag that nobody reads for half of this may be forgotten


def _names(recorded: bytes) -> list[str]:
    """Return the tags of an entry; none if the field is damaged, which then is not current."""
    try:
        return [tag.encode().decode() for tag in json.loads(recorded)]  # only valid text
    except (ValueError, TypeError, AttributeError, RecursionError):
        return []


class Tags:
    """The tags of one namespace. Methods that use Redis raise UnavailableError."""

    def __init__(self, backend: Backend, changes: Changes, prefix: bytes) -> None:
        self._backend = backend
        self._changes = changes
        self._prefix = prefix

    def key(self, tag: str) -> bytes:
        if not isinstance(tag, str):
            raise TypeError(f"A tag must be a str, not {type(tag).__name__}.")
        return b"%btag:%b}" % (self._prefix, tag.encode())

    def versions(self, tags: Iterable[str]) -> Steps[str]:
        """Return the current versions as an entry records them; "" if there are no tags."""
        found = {}
        for tag in tags:
            key = self.key(tag)
            proposal = uuid.uuid4().hex
            yield from self._changes.before_read(key)
            version = yield from self._backend.run(scripts.TAG_VERSION, [key], proposal, _UNUSED_MS)
            found[tag] = version.decode()
        return json.dumps(found) if found else ""

    def check(self, key: bytes, recorded: bytes | None) -> Steps[bool]:
        """Return whether an entry's tags are current. If they are not, remove its value."""
        if not recorded or (yield from self.versions(_names(recorded))).encode() == recorded:
            return True
        yield from self._backend.run(scripts.DELETE_TAGGED, [key], recorded)
        return False
