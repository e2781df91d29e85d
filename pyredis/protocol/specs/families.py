"""The index of the command families that are imported on first use, such as JSON.

A *family* is one data type with its commands, in the package ``pyredis.modules.<name>``.
This index has what a server must know without importing a family: enough to recognize its commands
and its values in a file, to apply ACL rules, and to answer MODULE LIST.
"""

from functools import cache
from typing import Final, NamedTuple


class Family(NamedTuple):
    """One family. Command names are separated by spaces, and are given without ``prefix``."""

    name: str
    """The name of the package, and of its ACL category if it has one."""
    module: str
    """The Redis module that has these commands, as MODULE LIST names it; "" for a core type."""
    stored_name: str
    """The name of a module type in RDB files and DUMP payloads; "" if there is none."""
    prefix: str
    reads: str
    writes: str
    fast: str = ""
    """The commands among ``reads`` and ``writes`` that are in the ACL category ``fast``."""

    @property
    def path(self) -> str:
        """The Python module that defines the commands and, when imported, registers the type."""
        return f"pyredis.modules.{self.name}.commands"

    def commands(self) -> list[str]:
        """Return the full names of all commands, in upper case."""
        return [self.prefix + word for word in f"{self.reads} {self.writes}".split()]

    def categories(self) -> dict[str, list[str]]:
        """Return the full names of the commands in each ACL category that has some."""
        members: dict[str, list[str]] = {}
        for name in self.commands():
            word = name.removeprefix(self.prefix)
            access = "write" if word in self.writes.split() else "read"
            speed = "fast" if word in self.fast.split() else "slow"
            for category in IRREGULAR_CATEGORIES.get(name, (self.name, access, speed)):
                members.setdefault(category, []).append(name)
        return members


ARRAYS: Final = Family(
    "array",
    module="",
    stored_name="",
    prefix="AR",
    reads="GET MGET GETRANGE SCAN GREP OP LEN COUNT NEXT LASTITEMS INFO",
    writes="SET MSET DEL DELRANGE INSERT RING SEEK",
    fast="GET MGET LEN COUNT NEXT SET MSET DEL INSERT SEEK",
)

VECTOR_SETS: Final = Family(
    "vectorset",
    module="vectorset",
    stored_name="vectorset",
    prefix="V",
    reads="SIM EMB GETATTR ISMEMBER LINKS RANDMEMBER RANGE CARD DIM INFO",
    writes="ADD REM SETATTR",
)

UNSUPPORTED_SEARCH: Final = (
    "HYBRID SPELLCHECK PROFILE EXPLAIN EXPLAINCLI SYNADD SYNUPDATE SYNDUMP DICTADD DICTDEL "
    "DICTDUMP SUGADD SUGGET SUGDEL SUGLEN ADD"
)
"""The commands of search that only reply that they are not supported."""

SEARCH: Final = Family(
    "search",
    module="search",
    stored_name="",
    prefix="FT.",
    reads="SEARCH AGGREGATE CURSOR INFO _LIST ALIASLIST TAGVALS GET MGET CONFIG "
    + UNSUPPORTED_SEARCH,
    writes="CREATE ALTER DROPINDEX DROP ALIASADD ALIASUPDATE ALIASDEL _CREATEIFNX _ALTERIFNX "
    "_DROPINDEXIFX _DROPIFX _ALIASADDIFNX _ALIASDELIFX DEL",
)
"""The one family without a data type: its commands index the values of others."""

IRREGULAR_CATEGORIES: Final[dict[str, tuple[str, ...]]] = {
    **dict.fromkeys(VECTOR_SETS.commands(), ()),
    **dict.fromkeys(("VADD", "VREM", "VSETATTR"), ("write",)),
    "TS.READ": ("timeseries", "read", "slow", "blocking"),
    "FT.INFO": ("search",),
    **dict.fromkeys(
        ("FT.DROPINDEX", "FT.DROP", "FT._DROPINDEXIFX", "FT._DROPIFX"),
        ("write", "slow", "dangerous", "search"),
    ),
    "FT._LIST": ("admin", "slow", "search"),
    "FT.CONFIG": ("admin", "slow", "dangerous", "search"),
}
"""The commands whose ACL categories do not follow from whether they read or write.

Sources: COMMAND INFO of Redis 8.8 for vector sets, whose commands are in no category; for search,
the manual and the tests of redisvl. Differs from Redis: every write is in ``write``, so that
``-@write`` forbids it.
"""

FAMILIES: Final = (
    ARRAYS,
    VECTOR_SETS,
    Family(
        "json",
        module="ReJSON",
        stored_name="ReJSON-RL",
        prefix="JSON.",
        reads="GET MGET TYPE RESP DEBUG STRLEN ARRLEN ARRINDEX OBJLEN OBJKEYS",
        writes="SET MSET MERGE DEL FORGET CLEAR TOGGLE NUMINCRBY NUMMULTBY NUMPOWBY STRAPPEND "
        "ARRAPPEND ARRINSERT ARRPOP ARRTRIM",
    ),
    Family(
        "bloom",
        module="bf",
        stored_name="MBbloom--",
        prefix="BF.",
        reads="EXISTS MEXISTS CARD INFO DEBUG SCANDUMP",
        writes="RESERVE ADD MADD INSERT LOADCHUNK",
        fast="CARD INFO",
    ),
    Family(
        "cuckoo",
        module="bf",
        stored_name="MBbloomCF",
        prefix="CF.",
        reads="EXISTS MEXISTS COUNT INFO DEBUG SCANDUMP",
        writes="RESERVE ADD ADDNX INSERT INSERTNX DEL COMPACT LOADCHUNK",
        fast="INFO",
    ),
    Family(
        "cms",
        module="bf",
        stored_name="CMSk-TYPE",
        prefix="CMS.",
        reads="QUERY INFO",
        writes="INITBYDIM INITBYPROB INCRBY MERGE",
        fast="INFO",
    ),
    Family(
        "topk",
        module="bf",
        stored_name="TopK-TYPE",
        prefix="TOPK.",
        reads="QUERY COUNT LIST INFO",
        writes="RESERVE ADD INCRBY _ADD_SEEDED _INCRBY_SEEDED",
        fast="INFO",
    ),
    Family(
        "tdigest",
        module="bf",
        stored_name="TDIS-TYPE",
        prefix="TDIGEST.",
        reads="MIN MAX QUANTILE CDF RANK REVRANK BYRANK BYREVRANK TRIMMED_MEAN INFO",
        writes="CREATE RESET ADD MERGE",
        fast="MIN MAX INFO",
    ),
    Family(
        "timeseries",
        module="timeseries",
        stored_name="TSDB-TYPE",
        prefix="TS.",
        reads="GET RANGE REVRANGE NRANGE NREVRANGE READ INFO QUERYINDEX QUERYLABELS MGET MRANGE "
        "MREVRANGE",
        writes="CREATE ALTER ADD MADD INCRBY DECRBY DEL CREATERULE DELETERULE",
    ),
    SEARCH,
)

MODULES: Final = tuple(dict.fromkeys(family.module for family in FAMILIES if family.module))
"""The names of all modules. ``Release.modules`` has those that a server reports."""

_LIBRARIES: Final = {
    "redisbloom": "bf",
    "libvalkey_bloom": "bf",
    "rejson": "ReJSON",
    "librejson": "ReJSON",
    "libjson": "ReJSON",
    "redisearch": "search",
    "libsearch": "search",
    "redistimeseries": "timeseries",
    "vset": "vectorset",
}
"""The module for each library of Redis and Valkey, by its file name without the suffix."""


def why_not_loaded(path: str) -> str:
    """Return the reason why ``loadmodule`` and MODULE LOAD refuse the library at this path."""
    file_name = path.rpartition("/")[2]
    module = _LIBRARIES.get(file_name.partition(".")[0])
    if module is None:
        return "modules are native code and cannot be loaded into this server"
    return f"the module {module} is built into this server, so remove the request to load it"


_UPPER_CASE: Final = frozenset(VECTOR_SETS.commands() + SEARCH.commands())


@cache
def wire_name(name: str) -> str:
    """Return a command's name as Redis prints it: ``config|get``, but ``VADD`` or ``FT.INFO``."""
    return name if name in _UPPER_CASE else name.lower().replace(" ", "|")
