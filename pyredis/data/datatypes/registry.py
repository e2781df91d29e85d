"""The registry of all data types, indexed by Python class and by module type name."""

from typing import Any, Final

from pyredis.base.starting import load
from pyredis.data.codec import codes
from pyredis.data.codec.encoding import Source, Unsupported
from pyredis.data.codec.module_data import module_name, module_version
from pyredis.data.datatypes.base import DataType, Decoder
from pyredis.data.datatypes.hashes import HashType
from pyredis.data.datatypes.lists import ListType
from pyredis.data.datatypes.module_type import ModuleType
from pyredis.data.datatypes.packed import KINDS, PackedType
from pyredis.data.datatypes.sets import SetType
from pyredis.data.datatypes.streams import StreamType
from pyredis.data.datatypes.strings import StringType
from pyredis.data.datatypes.zsets import ZSetType
from pyredis.data.structures.limits import Limits
from pyredis.protocol.specs.families import ARRAYS, FAMILIES

CORE_TYPES: Final[tuple[DataType[Any], ...]] = (
    StringType(),
    ListType(),
    SetType(),
    ZSetType(),
    HashType(),
    StreamType(),
)
"""The types that have RDB type numbers of their own, except for arrays (see ``_decode_array``)."""

MODULE_PATHS: Final = {family.stored_name: family.path for family in FAMILIES if family.stored_name}
"""The Python module that registers each module type, by the type's name in files.

A type is imported on first use: by its commands, or through this table if its first value arrives
in an RDB file or a DUMP payload.
"""

BY_CLASS: Final = {cls: datatype for datatype in CORE_TYPES for cls in datatype.classes}
BY_CLASS.update({kind: PackedType(BY_CLASS[kind.unpacked_class]) for kind in KINDS})
BY_MODULE_NAME: Final[dict[str, ModuleType[Any]]] = {}


def type_of(value: object) -> DataType[Any]:
    """Return the ``DataType`` of a value. Raises KeyError if none is registered for its class."""
    return BY_CLASS[type(value)]


def register(datatype: DataType[Any]) -> None:
    """Register a data type for all servers in this process.

    Raises ValueError if its name or class is taken.
    """
    name = (
        module_name(datatype.module_id)
        if isinstance(datatype, ModuleType)
        else datatype.name.decode()
    )
    if name in BY_MODULE_NAME or not BY_CLASS.keys().isdisjoint(datatype.classes):
        raise ValueError(f"the name or a class of the type {name} is already registered")
    if isinstance(datatype, ModuleType):
        BY_MODULE_NAME[name] = datatype
    BY_CLASS.update(dict.fromkeys(datatype.classes, datatype))


def find_module_type(module_id: int) -> ModuleType[Any] | None:
    """Return the data type for a module ID, importing it if necessary; None if there is none."""
    name = module_name(module_id)
    if name not in BY_MODULE_NAME and name in MODULE_PATHS:
        load(MODULE_PATHS[name])
    return BY_MODULE_NAME.get(name)


def _decode_module_value(source: Source, limits: Limits) -> Any:
    module_id = source.length()
    datatype = find_module_type(module_id)
    if datatype is None:
        raise Unsupported(f"a value of the module {module_name(module_id)} cannot be read")
    return datatype.decode(source, module_version(module_id))


def _decode_array(source: Source, limits: Limits) -> Any:
    """Read an array. Its type is imported on first use, like those of modules."""
    load(ARRAYS.path)
    datatype = next(datatype for datatype in BY_CLASS.values() if codes.ARRAY in datatype.decoders)
    return datatype.decoders[codes.ARRAY](source, limits)


DECODERS: Final[dict[int, Decoder]] = {
    codes.MODULE: _decode_module_value,
    codes.ARRAY: _decode_array,
    **{kind: decoder for datatype in CORE_TYPES for kind, decoder in datatype.decoders.items()},
}
"""The decoder for each RDB type number, as Redis assigns them."""
