"""The base class for a data type that Redis implements as a module, such as JSON or Bloom filters.

This is also the way to add a type of one's own, because the RDB format has room for any number of
module types, and every reader can at least skip them. A new type is one file with its data
structure and its ``DataType``, which ends with ``register(MyType())``.
``tests/data/datatypes/tally.py`` is a complete example.
"""

from abc import abstractmethod
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, ClassVar

from pyredis.data.codec import codes
from pyredis.data.codec.encoding import Encoder, Source, Unsupported, encode_length
from pyredis.data.codec.module_data import Field, FieldReader, encode_fields, module_id_of
from pyredis.data.datatypes.base import DataType
from pyredis.data.structures.limits import Limits

if TYPE_CHECKING:
    from pyredis.data.datatypes.digest import Digest


class ModuleType[V](DataType[V]):
    """A data type that is saved as a Redis module value."""

    object_type = 5
    version: ClassVar[int] = 0
    """The encoding version that ``save`` writes. ``load`` also gets the earlier ones."""
    newest_version: ClassVar[int] = 0
    """The last encoding version that ``load`` gets, if that is later than ``version``."""

    def __init__(self) -> None:
        """Check the type's name and version. Raises ValueError if an RDB file cannot store them."""
        self.module_id = module_id_of(self.name.decode(), self.version)

    @abstractmethod
    def save(self, value: V) -> Iterable[Field]:
        """Return the value as a sequence of integers, floats and byte strings."""

    @abstractmethod
    def load(self, fields: FieldReader, version: int) -> V:
        """Read what ``save`` wrote in this encoding version. Raises ValueError if it is invalid."""

    def version_of(self, value: V) -> int:
        """Return the encoding version in which ``save`` writes this value."""
        return self.version

    def encoding(self, value: V, limits: Limits) -> bytes:
        return b"raw"

    def digest(self, value: V, digest: Digest) -> None:
        """Add the value's saved fields to DEBUG DIGEST, in order.

        Override this if equal values can be saved differently.
        """
        for chunk in encode_fields(self.save(value), Encoder(compresses=False)):
            digest.mix(chunk)

    def rdb_type(self, value: V, version: int) -> int:
        return codes.MODULE

    def encode(self, value: V, kind: int, encoder: Encoder) -> Iterator[bytes]:
        yield encode_length(module_id_of(self.name.decode(), self.version_of(value)))
        yield from encode_fields(self.save(value), encoder)

    def decode(self, source: Source, version: int) -> V:
        """Read the fields that follow the module ID. Raises the errors of a ``Decoder``.

        Raises Unsupported for a version that is too new.
        """
        if version > max(self.version, self.newest_version):
            raise Unsupported(f"version {version} of the type {self.name.decode()} cannot be read")
        fields = FieldReader(source)
        value = self.load(fields, version)
        fields.finish()
        return value
