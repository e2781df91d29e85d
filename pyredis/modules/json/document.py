"""A JSON document, the positions in it, and its ``DataType``."""

from collections.abc import Iterator
from typing import Any, Final

from pyredis.data.codec.encoding import Unsupported
from pyredis.data.codec.module_data import Field, FieldReader
from pyredis.data.datatypes.base import Text
from pyredis.data.datatypes.registry import register
from pyredis.modules.family import OpaqueType
from pyredis.modules.json import cbor
from pyredis.modules.json.text import (
    VALUE_BYTES,
    Json,
    clone,
    name_size,
    parse,
    serialize,
    size_of,
)
from pyredis.protocol.resp import Error, encode_command

_DOCUMENT_BYTES: Final = 48


class Location:
    """A position in a document: the member or element ``key`` of ``parent``, or the root.

    ``depth`` is the number of containers around it.
    """

    __slots__ = ("depth", "key", "parent", "value")

    def __init__(self, value: Json, parent: Location | None = None, key: str | int = 0) -> None:
        self.value = value
        self.parent = parent
        self.key = key
        self.depth: int = 0 if parent is None else parent.depth + 1

    @property
    def identity(self) -> tuple[int, str | int]:
        """A value that is equal for all nodes at the same position."""
        return 0 if self.parent is None else id(self.parent.value), self.key

    def path(self) -> bytes:
        """Return the JSONPath of exactly this position, such as ``$["a"][0]``."""
        if self.parent is None:
            return b"$"
        step = b"%d" % self.key if isinstance(self.key, int) else serialize(self.key)
        return b"%b[%b]" % (self.parent.path(), step)


class Document:
    """A tree of JSON values. All changes go through the methods, which keep ``size`` exact.

    When several nodes are changed, inner ones must come first, so that none is already detached.
    """

    __slots__ = ("root", "size")

    def __init__(self, root: Json, size: int) -> None:
        self.root = root
        self.size = size

    def put(self, node: Location, value: Json) -> None:
        """Replace the value at a position, or add it if that is a new member of an object."""
        if node.parent is None:
            self.size = size_of(value)
            self.root = value
        else:
            container = node.parent.value
            if isinstance(node.key, str) and node.key not in container:
                self.size += name_size(node.key) + size_of(value)
            else:
                self.size += size_of(value) - size_of(container[node.key])
            container[node.key] = value
        node.value = value

    def remove(self, node: Location) -> None:
        """Remove a member or an element. Later elements of the same array move up."""
        assert node.parent is not None
        self.size -= size_of(node.parent.value.pop(node.key))
        if isinstance(node.key, str):
            self.size -= name_size(node.key)

    def splice(self, array: list[Json], start: int, stop: int, values: list[Json]) -> None:
        """Replace ``array[start:stop]`` with ``values``."""
        self.size += size_of(values) - size_of(array[start:stop])
        array[start:stop] = values

    def merge(self, node: Location, patch: Json) -> None:
        """Apply a JSON Merge Patch (RFC 7396), in which a null member means removal."""
        if type(patch) is not dict:
            self.put(node, clone(patch))
            return
        if type(node.value) is not dict:
            self.put(node, {})
        for name, value in patch.items():
            member = Location(node.value.get(name), node, name)
            if value is not None:
                self.merge(member, value)
            elif name in node.value:
                self.remove(member)


class DocumentType(OpaqueType[Document]):
    """Documents are saved as JSON text, which is Redis' version 3. Version 4 is CBOR."""

    name = b"ReJSON-RL"
    version = 3
    newest_version = 4
    classes = (Document,)

    def length(self, value: Document) -> int:
        return len(value.root) if type(value.root) in (list, dict) else 1

    def copy(self, value: Document) -> Document:
        return Document(clone(value.root), value.size)

    def memory_bytes(self, value: Document, samples: int = 0) -> int:
        return _DOCUMENT_BYTES + value.size

    def recount_bytes(self, value: Document) -> int:
        return _DOCUMENT_BYTES + size_of(value.root)

    def free_effort(self, value: Document) -> int:
        return value.size // (2 * VALUE_BYTES) if type(value.root) in (list, dict) else 1

    def save(self, value: Document) -> Iterator[Field]:
        yield serialize(value.root)

    def load(self, fields: FieldReader, version: int) -> Document:
        """Read a document. Raises Unsupported for an old version, and ValueError if invalid."""
        if version < self.version:
            raise Unsupported(f"version {version} of the type ReJSON-RL cannot be read")
        try:
            if version == self.version:
                return Document(*parse(fields.string()))
            root = cbor.decode(fields.string())
            return Document(root, size_of(root))
        except Error as error:
            raise ValueError(f"invalid JSON document: {error.text[4:].decode()}") from None

    def commands(self, key: bytes, value: Document) -> Iterator[bytes]:
        yield encode_command((b"JSON.SET", key, b"$", serialize(value.root)))

    def to_json(self, value: Document, text: Text) -> Any:
        return value.root


register(DocumentType())
