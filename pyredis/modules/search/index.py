"""An index: the table of its documents, and a data structure for each field of its schema.

A change of an indexed value is a removal and an addition, with a new ID. Any other write only
renews the document's row in the table. As in Redis, one value that does not fit its field keeps the
whole document out of the index; the write itself succeeds.
"""

import marshal
from collections.abc import Callable, Generator, Iterator
from contextlib import suppress
from dataclasses import dataclass
from hashlib import blake2b
from itertools import starmap
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from pyredis.data.structures.allocation import total_allocated_bytes
from pyredis.data.structures.geohash import hash_at
from pyredis.modules.json.document import Document
from pyredis.modules.search import documents
from pyredis.modules.search.analysis import LANGUAGES, lowercase, tags_of
from pyredis.modules.search.arguments import decode, encode
from pyredis.modules.search.documents import Content, InvalidValue, Value
from pyredis.modules.search.indexes.inverted import InvertedIndex, Positions
from pyredis.modules.search.indexes.ordered import OrderedIndex
from pyredis.modules.search.indexes.text import TextIndex
from pyredis.modules.search.libraries import JSON_PATHS, PARSER, STEMMERS, VECTORS, require
from pyredis.modules.search.schema import (
    Definition,
    Field,
    GeoField,
    NumericField,
    Source,
    TagField,
    TextField,
    VectorField,
)
from pyredis.modules.search.schema_syntax import INDEX_STRINGS
from pyredis.modules.search.work import Work
from pyredis.protocol.resp import Error

if TYPE_CHECKING:
    from pyredis.modules.search.indexes.vectors import VectorIndex

type SortValue = float | bytes

_CONVERTERS: Final = {
    TextField.kind: documents.as_text,
    TagField.kind: documents.as_tags,
    NumericField.kind: documents.as_number,
    GeoField.kind: documents.as_position,
}
_MARSHAL_VERSION: Final = 2  # later ones encode equal values differently if they are shared
_FIELD_BYTES: Final = 1000
_ENTRY_BYTES: Final = 280
_SLOT_BYTES: Final = 70  # the size of a document's entry in ``ids``, ``sort_values`` or ``missing``


class Entry(NamedTuple):
    """A row in the table of documents. ``score`` is the factor for its relevance."""

    key: bytes
    score: float
    payload: bytes | None
    digest: bytes
    """Of the language and the indexed values."""

    @property
    def memory_bytes(self) -> int:
        """An estimate of the memory for the row."""
        return _ENTRY_BYTES + len(self.key) + len(self.payload or b"")


@dataclass
class Failures:
    """How many documents could not be indexed, and the last of them."""

    count: int = 0
    last_key: bytes | None = None
    last_message: str = ""

    def record(self, key: bytes, message: str) -> None:
        """Count a failure."""
        self.count += 1
        self.last_key = key
        self.last_message = message


class Index:
    """The searchable form of some documents. It is a collection of their keys.

    The dicts of data structures are keyed by the names of the fields. The constructor raises Error
    if a library that the schema needs is missing, or if a JSON path is invalid.
    """

    def __init__(self, definition: Definition) -> None:
        _check_requirements(definition)
        self.definition = definition
        self._definition_bytes = _definition_bytes(definition)
        self.entries: dict[int, Entry] = {}
        self.ids: dict[bytes, int] = {}
        self.last_id = 0
        self.last_writes: dict[int, int] = {}
        """The serial number of each document's last write, which orders equal hits."""
        self.text = TextIndex(definition)
        self.tags: dict[bytes, InvertedIndex] = {}
        self.ordered: dict[bytes, OrderedIndex] = {}
        self.vectors: dict[bytes, VectorIndex] = {}
        self.missing: dict[bytes, set[int]] = {}
        """The documents that lack a field, for the fields with INDEXMISSING."""
        self.sort_values: dict[bytes, dict[int, SortValue]] = {}
        """The first value of each document, for the fields that are sortable or numeric."""
        self.failures = Failures()
        self.failures_by_field = {field.name: Failures() for field in definition.fields}
        self.query_count = 0
        self.entries_bytes = 0
        self.sort_values_bytes = 0
        for field in definition.fields:
            self._create_structures(field)

    def _create_structures(self, field: Field) -> None:
        match field:
            case TagField():
                self.tags[field.name] = InvertedIndex()
            case NumericField() | GeoField():
                self.ordered[field.name] = OrderedIndex()
            case VectorField():
                last_write = self.last_writes.__getitem__
                self.vectors[field.name] = require(VECTORS).VectorIndex(field, last_write)
        if field.indexes_missing:
            self.missing[field.name] = set()
        if field.is_sortable or isinstance(field, NumericField):
            self.sort_values[field.name] = {}

    def __len__(self) -> int:
        return len(self.ids)

    def __contains__(self, key: object) -> bool:
        return key in self.ids

    def __iter__(self) -> Iterator[bytes]:
        return iter(self.ids)

    @property
    def memory_bytes(self) -> int:
        """An estimate of the memory in use. O(fields)."""
        return (
            self._definition_bytes
            + self.entries_bytes
            + self.ids_bytes
            + self.sort_values_bytes
            + _SLOT_BYTES * sum(map(len, self.missing.values()))
            + sum(structure.memory_bytes for structure in self._structures())
        )

    @property
    def ids_bytes(self) -> int:
        """The part of ``memory_bytes`` that maps keys to IDs."""
        return _SLOT_BYTES * len(self.ids)

    def _structures(self) -> list[TextIndex | InvertedIndex | OrderedIndex | VectorIndex]:
        return [self.text, *self.tags.values(), *self.ordered.values(), *self.vectors.values()]

    def put(self, key: bytes, content: Content) -> Work:
        """Add or replace a document. One with an invalid value is removed, and counted."""
        language = self._language_of(content)
        digest = blake2b(language.encode(), digest_size=16)
        values: dict[bytes, list[Any]] = {}
        for field in self.definition.fields:
            try:
                if selected := documents.select(content, field.path):
                    values[field.name] = yield from self._convert(field, selected, digest)
                yield
            except (InvalidValue, Error) as error:
                message = decode(error.text) if isinstance(error, Error) else str(error)
                self.failures.record(key, message)
                self.failures_by_field[field.name].record(key, message)
                yield from self.discard(key)
                return

        payload = _optional(content, self.definition.payload_field)
        entry = Entry(key, self._score_of(content), payload, digest.digest())
        if key in self.ids and self.entries[self.ids[key]].digest == entry.digest:
            self.entries_bytes -= self.entries[self.ids[key]].memory_bytes
            self._enter(entry)
            return
        yield from self.discard(key)
        document = self._enter(entry)
        yield from self.text.add(document, values, language)
        for field in self.definition.fields:
            if values.get(field.name):
                yield from self._add_values(document, field, values[field.name])
            elif field.indexes_missing and field.name not in values:
                self.missing[field.name].add(document)

    def _enter(self, entry: Entry) -> int:
        """Record a write in the table, and return the ID of its document."""
        document = self.ids.setdefault(entry.key, self.last_id + 1)
        self.entries[document] = entry
        self.entries_bytes += entry.memory_bytes
        self.count_write(entry.key)
        return document

    def count_write(self, key: bytes) -> None:
        """Make a document the one that was written last."""
        self.last_id += 1
        self.last_writes[self.ids[key]] = self.last_id

    def discard(self, key: bytes) -> Work:
        """Remove a document if it is present."""
        document = self.ids.pop(key, None)
        if document is None:
            return
        self.entries_bytes -= self.entries.pop(document).memory_bytes
        del self.last_writes[document]
        yield from self.text.discard(document)
        for tags in self.tags.values():
            yield from tags.discard(document)
        for numbers in self.ordered.values():
            yield from numbers.discard(document)
        for vectors in self.vectors.values():
            vectors.discard(document)
            yield
        for lacking in self.missing.values():
            lacking.discard(document)
        for column in self.sort_values.values():
            if document in column:
                self.sort_values_bytes -= _sort_value_bytes(column.pop(document))

    def _convert(
        self, field: Field, selected: list[Value], digest: blake2b
    ) -> Generator[None, None, list[Any]]:
        """``Work`` that returns a field's values in the type of its kind, and digests them.

        Raises InvalidValue.
        """
        digest.update(marshal.dumps((field.name,), _MARSHAL_VERSION))
        convert: Callable[[Value], Any]
        if isinstance(field, VectorField):
            convert = self.vectors[field.name].convert
        else:
            convert = _CONVERTERS[field.kind]
            selected = documents.scalars(selected)
        converted = []
        for value in selected:
            if value is not None:
                converted.append(convert(value))
                digest.update(marshal.dumps(value, _MARSHAL_VERSION))
            yield
        return converted

    def _add_values(self, document: int, field: Field, values: list[Any]) -> Work:
        if field.name in self.sort_values:
            sort_value = self._sort_value(field, values[0])
            self.sort_values[field.name][document] = sort_value
            self.sort_values_bytes += _sort_value_bytes(sort_value)
            yield
        if field.is_unindexed:
            return
        match field:
            case TagField():
                yield from self._add_tags(document, field, values)
            case NumericField():
                yield from self.ordered[field.name].add(document, values)
            case GeoField():
                yield from self.ordered[field.name].add(document, starmap(hash_at, values))
            case VectorField():
                for vector in values:
                    self.vectors[field.name].add(document, vector)
                    yield

    def _add_tags(self, document: int, field: TagField, texts: list[str]) -> Work:
        tags: dict[str, Positions] = {}
        for text in texts:
            for tag in tags_of(text, field):
                if tag or field.indexes_empty:
                    tags[tag] = ()
                yield
        yield from self.tags[field.name].add(document, tags)

    def _sort_value(self, field: Field, value: Any) -> SortValue:
        if isinstance(field, NumericField):
            return float(value)
        if isinstance(field, GeoField):
            return b",".join(map(documents.format_number, value))
        return encode(value if self.definition.sorts_unnormalized(field) else lowercase(value))

    def _score_of(self, content: Content) -> float:
        if (score := _optional(content, self.definition.score_field)) is not None:
            with suppress(InvalidValue):
                return documents.as_number(score)
        return self.definition.score

    def _language_of(self, content: Content) -> str:
        language = decode(_optional(content, self.definition.language_field) or b"").lower()
        return language if language in LANGUAGES else self.definition.language


def _check_requirements(definition: Definition) -> None:
    """Raise Error now for what would otherwise fail at a later write or query."""
    require(PARSER)
    if definition.text_fields:
        require(STEMMERS)
    if definition.source is Source.JSON:
        require(JSON_PATHS)
        for field in definition.fields:
            documents.select(Document(None, 0), field.path)


def _definition_bytes(definition: Definition) -> int:
    strings = [definition.name, *definition.prefixes, *(definition.stop_words or ())]
    strings += [getattr(definition, attribute) or b"" for attribute in INDEX_STRINGS.values()]
    for field in definition.fields:
        strings += [field.path, field.name]
    return _FIELD_BYTES * len(definition.fields) + total_allocated_bytes(strings)


def _optional(content: Content, path: bytes | None) -> bytes | None:
    """Return the value at the path of an option such as SCORE_FIELD, if there is one."""
    if path is not None:
        with suppress(Error):
            for value in documents.select(content, path):
                return documents.format_value(value)
    return None


def _sort_value_bytes(value: SortValue) -> int:
    return _SLOT_BYTES + (len(value) if isinstance(value, bytes) else 0)
