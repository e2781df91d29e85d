"""Tags: invalidating all the values that were made from one thing, with one command.

A tag is a key with a random *version*. An entry records the versions that its tags had before its
value was loaded, and each read compares them with the current ones. Deleting the tag's key thus
invalidates all its values, also those that are being loaded, and so does an eviction of that key.
A list of each tag's entries would make reads cheaper, but its eviction would leave them stale.
"""

import json
import uuid
from collections.abc import Iterable, Mapping

from pyredis.caching import scripts
from pyredis.caching.backend import Backend
from pyredis.caching.changes import Changes
from pyredis.caching.errors import UnavailableError
from pyredis.caching.steps import Steps

_UNUSED_MS = 14 * 86_400_000  # a tag that nobody reads for half of this may be forgotten


def _names(recorded: bytes) -> list[str]:
    """Return the tags of an entry; none if the field is damaged, which then is not current."""
    try:
        return [tag.encode().decode() for tag in json.loads(recorded)]  # only valid text
    except ValueError, TypeError, AttributeError, RecursionError:
        return []


class Versions(dict[str, str]):
    """The current versions of tags. Those that could not be read are missing."""

    def record(self, tags: Iterable[str]) -> str | None:
        """Return the versions as an entry records them: "" for no tags, None if one is missing."""
        if not all(tag in self for tag in tags):
            return None
        return json.dumps({tag: self[tag] for tag in tags}) if tags else ""


class Tags:
    """The tags of one namespace."""

    def __init__(self, backend: Backend, changes: Changes, prefix: bytes) -> None:
        self._backend = backend
        self._changes = changes
        self._prefix = prefix

    def key(self, tag: str) -> bytes:
        if not isinstance(tag, str):
            raise TypeError(f"A tag must be a str, not {type(tag).__name__}.")
        return b"%btag:%b}" % (self._prefix, tag.encode())

    def versions(self, tags: Iterable[str]) -> Steps[Versions]:
        keys = {}
        for tag in tags:
            if (yield from self._changes.catch_up(self.key(tag))):
                keys[tag] = self.key(tag)
        calls = [([key], (uuid.uuid4().hex, _UNUSED_MS)) for key in keys.values()]
        replies = yield from self._backend.run_each(scripts.TAG_VERSION, calls)
        found = zip(keys, replies, strict=True)
        return Versions({tag: reply.decode() for tag, reply in found if isinstance(reply, bytes)})

    def check(self, recorded: Mapping[bytes, bytes]) -> Steps[dict[bytes, bool]]:
        """Return whether each entry's tags are current, and remove its value if they are not.

        An entry is left out if Redis fails.
        """
        names = {key: _names(tags) for key, tags in recorded.items()}
        versions = yield from self.versions({tag: None for each in names.values() for tag in each})
        current = {key: versions.record(each) for key, each in names.items()}
        found = {
            key: tags.encode() == recorded[key] for key, tags in current.items() if tags is not None
        }
        outdated = [key for key, is_current in found.items() if not is_current]
        calls = [([key], (recorded[key],)) for key in outdated]
        replies = yield from self._backend.run_each(scripts.DELETE_TAGGED, calls)
        for key, reply in zip(outdated, replies, strict=True):
            if isinstance(reply, UnavailableError):
                del found[key]
        return found
