"""What the names in a query refer to: the fields of an index, and the parameters of a request."""

from typing import Final

from pyredis.commands.args import double
from pyredis.modules.search.analysis import unescaped
from pyredis.modules.search.arguments import decode, encode
from pyredis.modules.search.index import Index
from pyredis.modules.search.limits import QueryLimits
from pyredis.modules.search.query.options import QueryOptions
from pyredis.modules.search.query.tree import FieldName, Operand, Parameter
from pyredis.modules.search.schema import Field
from pyredis.protocol.resp import Error

PARAMETER_BYTES_MAX: Final = 1 << 20


class Scope:
    """The surroundings in which one query is planned. The methods raise Error."""

    def __init__(self, index: Index, options: QueryOptions, limits: QueryLimits) -> None:
        self.index = index
        self.options = options
        self.limits = limits
        self.warnings: set[bytes] = set()
        self._words: dict[Parameter, str] = {}

    def field[Kind: Field](self, reference: FieldName, kind: type[Kind]) -> Kind:
        """Return the field of a name, which must be of this kind. Raises Error otherwise."""
        field = self.index.definition.field(reference.name)
        if isinstance(field, kind):
            return field
        problem = b"Unknown field" if field is None else b"Expected a %b field" % kind.kind
        raise Error(b"%b at offset %d near %b" % (problem, reference.offset, reference.name))

    def optional_field[Kind: Field](self, reference: FieldName, kind: type[Kind]) -> Kind | None:
        """Like ``field``, but return None in dialect 1, where a wrong name matches nothing."""
        field = self.index.definition.field(reference.name)
        if self.options.dialect == 1 and not isinstance(field, kind):
            return None
        return self.field(reference, kind)

    def value(self, operand: Operand) -> bytes:
        """Return an operand, or the value of the parameter in its place.

        Raises Error if the parameter is missing or too large.
        """
        if not isinstance(operand, Parameter):
            return encode(operand)
        value = self.options.parameters.get(encode(operand.name))
        if value is None:
            raise Error(f"No such parameter `{operand.name}`")
        if len(value) > PARAMETER_BYTES_MAX:
            raise Error(f"ERR a parameter can have {PARAMETER_BYTES_MAX} bytes")
        self.limits.hold(len(value))  # A short query can repeat a long parameter many times.
        return value

    def text(self, operand: Operand) -> str:
        """Return the value of an operand as text."""
        return decode(self.value(operand))

    def word(self, operand: Operand) -> str:
        """Like ``text``, but remove a parameter's escapes, as the parser does for other words."""
        if not isinstance(operand, Parameter):
            return operand
        value = self.value(operand)
        if operand not in self._words:
            self._words[operand] = unescaped(decode(value))
        return self._words[operand]

    def number(self, operand: Operand, field: FieldName) -> float:
        """Return the value of an operand in a condition on a field as a number."""
        if isinstance(operand, Parameter):
            error = f"Invalid numeric value ({self.text(operand)}) for parameter `{operand.name}`"
        else:
            error = f"Syntax error at offset {field.offset} near {operand}"
        return double(self.value(operand), error)
