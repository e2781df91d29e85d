"""The run of one script: who runs what, what it may do, and what it has done."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pyredis.clients.session import Session

REPLICATE_AOF, REPLICATE_REPLICAS = 1, 2
REPLICATE_ALL = REPLICATE_AOF | REPLICATE_REPLICAS

PLAIN, WIRE, REPLIED, FAILED = range(4)
"""How a script has ended: with a plain value, a reply encoded already, an error that it returned,
or one that it raised."""

STATUS, ERROR, LIST, WAITING, END = range(1, 6)
"""What redis.call gives back beside plain values: the text of a status or of an error, the elements
of a short list, a value that is to be fetched; or the script is to end."""


NO_MEMORY = b"not enough memory"

HOOK_INTERVAL = 20_000
"""Instructions between two looks at the clock: about a tenth of a millisecond."""


def allows_oom(flags: frozenset[str] | None) -> bool:
    """Whether a script may go on though memory is short."""
    return flags is not None and not flags.isdisjoint(("allow-oom", "no-writes"))


class Run:
    """State of a script from its first instruction to its last.

    ``name`` is the script's SHA1 or the function's name. FUNCTION STATS wants ``argv``, the
    request, and ``input``, the bytes that it came in. ``flags`` is None in the mode without a
    shebang.
    """

    __slots__ = (
        "allow_oom",
        "argv",
        "caller",
        "errors",
        "first_key",
        "input",
        "is_function",
        "name",
        "one_slot",
        "read_only",
        "replicate",
        "started_ns",
        "wrote",
    )

    def __init__(
        self,
        name: bytes,
        caller: Session,
        is_function: bool,
        read_only: bool,
        flags: frozenset[str] | None,
        started_ns: int,
        argv: tuple[bytes, ...] = (),
        input: bytes = b"",
    ) -> None:
        self.name = name
        self.caller = caller
        self.is_function = is_function
        self.read_only = read_only
        self.allow_oom = allows_oom(flags)
        self.one_slot = flags is not None and "allow-cross-slot-keys" not in flags  # in a cluster
        self.first_key: bytes | None = None  # declared or used: it tells which slot that is
        self.started_ns = started_ns
        self.argv = argv
        self.input = input
        self.replicate = REPLICATE_ALL  # what redis.set_repl chose
        self.wrote = False  # a write command ran: the script cannot be killed any more
        self.errors: list[bool] = []  # in the reply: whether each had been counted before
