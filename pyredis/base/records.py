"""Classes that only hold fields, and that every server defines at its start."""

from dataclasses import dataclass, field
from typing import dataclass_transform


@dataclass_transform(eq_default=False, field_specifiers=(field,))
def holder[T](cls: type[T]) -> type[T]:
    """Make a dataclass with slots and ``__init__``, whose instances are compared by identity.

    ``dataclass`` compiles each method from source text at import. Leaving out ``__eq__`` and
    ``__repr__`` halves that cost.
    """
    return dataclass(slots=True, eq=False, repr=False)(cls)
