"""The libraries of the extra ``search``. Each is imported when an index or a query needs it."""

from typing import Any, Final

from pyredis.base.starting import load
from pyredis.commands.numerics import load_numpy
from pyredis.protocol.resp import Error

PARSER: Final = "pyredis.modules.search.query.parser"  # imports lark
VECTORS: Final = "pyredis.modules.search.indexes.vectors"  # imports numpy
JSON_PATHS: Final = "pyredis.modules.json.queries"  # imports python-jsonpath
STEMMERS: Final = "snowballstemmer"
EDIT_DISTANCE: Final = "rapidfuzz.distance.Levenshtein"


def require(module: str) -> Any:
    """Return a module that depends on the extra. Raises Error if that is not installed."""
    if module == VECTORS:
        load_numpy()
    try:
        return load(module)
    except ImportError:
        raise Error(
            "ERR search needs the extra 'search' in the server's environment: "
            "pip install lark snowballstemmer rapidfuzz python-jsonpath google-re2"
        ) from None
