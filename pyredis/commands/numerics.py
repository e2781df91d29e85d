"""The import of numpy, on first use by a vector set, a vector index or a large bitmap."""

import sys
from functools import cache
from typing import Any, Final

from pyredis.base.starting import load
from pyredis.base.system.shortage import can_allocate
from pyredis.protocol.resp import Error

_IMPORT_BYTES: Final = 100 << 20  # the address space that the import needs, with a margin


def load_numpy() -> Any:
    """Return the module numpy. Raises Error if it cannot be imported."""
    # numpy's OpenBLAS ends the whole process if it cannot map its buffer.
    if "numpy" not in sys.modules and not can_allocate(_IMPORT_BYTES):
        raise Error(
            f"OOM vectors need numpy, and the system does not grant the {_IMPORT_BYTES >> 20} MB "
            "that its import takes."
        )
    found = _module_or_problem()
    if isinstance(found, str):
        raise Error(f"ERR this command needs the package numpy on the server: {found}")
    return found


@cache
def _module_or_problem() -> Any:
    """Import numpy, or return why that fails. A second attempt would only say that it is one."""
    try:
        return load("numpy")
    except (ImportError, RuntimeError) as error:  # The latter names what the processor lacks.
        return " ".join(str(error).split())
