"""Compiled scripts, the state of one execution, and the result codes shared with the Lua side."""

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, ClassVar

if TYPE_CHECKING:
    from pyredis.engine.sessions.session import Session
    from pyredis.scripting.sandbox import Sandbox

REPLICATE_AOF = 1
REPLICATE_REPLICAS = 2
REPLICATE_ALL = REPLICATE_AOF | REPLICATE_REPLICAS

WIRE, REPLIED, FAILED = range(1, 4)
"""Tags for the results of a script other than plain values: an already encoded reply, an error that
it returned, or one that it raised."""

STATUS, ERROR, LIST, WAITING, END = range(1, 6)
"""Tags for the results of redis.call other than plain values: a status text, an error text, the
elements of a short list, a value that Lua must fetch, or a signal to terminate the script."""


NO_MEMORY = b"not enough memory"  # Lua's loadstring reports this failure only by its text

HOOK_INTERVAL = 20_000
"""The number of Lua instructions between timeout checks: about 0.1 ms."""


def allows_oom(flags: frozenset[str] | None) -> bool:
    """Return whether these script flags allow running while memory usage exceeds maxmemory."""
    return flags is not None and not flags.isdisjoint(("allow-oom", "no-writes"))


@dataclass(frozen=True, slots=True, eq=False, repr=False)
class Script:
    """Code that a client can run: a script of EVAL, or a function of a library.

    ``name`` is the script's SHA1 or the function's name, and ``chunk`` is a Lua function in
    ``sandbox``. ``flags`` is None for a script without a shebang.
    """

    is_function: ClassVar[bool] = False

    name: bytes
    sandbox: Sandbox
    chunk: Any
    flags: frozenset[str] | None


class ScriptRun:
    """The state of one execution of a script or function. ``argv`` is the calling command."""

    __slots__ = (
        "argv",
        "caller",
        "errors",
        "first_key",
        "read_only",
        "replicate",
        "script",
        "started_ns",
        "wrote",
    )

    def __init__(
        self,
        script: Script,
        caller: Session,
        argv: list[bytes],
        first_key: bytes | None,
        read_only: bool,
        started_ns: int,
    ) -> None:
        self.script = script
        self.caller = caller
        self.argv = argv
        self.first_key = first_key  # declared or accessed; determines the hash slot
        self.read_only = read_only
        self.started_ns = started_ns
        self.replicate = REPLICATE_ALL  # the feeds that redis.set_repl has chosen
        self.wrote = False  # a write command ran: the script cannot be killed any more
        self.errors: list[bool] = []  # for each error in the reply, whether already counted

    @property
    def one_slot(self) -> bool:
        """Whether, in a cluster, all keys must be in the slot of ``first_key``."""
        flags = self.script.flags
        return flags is not None and "allow-cross-slot-keys" not in flags
