"""Commands for client-side caching: CLIENT TRACKING, CACHING, GETREDIR and TRACKINGINFO.

This module parses and validates the options; ``engine.tracking`` records the tracked keys and sends
the invalidation messages.
"""

from typing import NoReturn

from pyredis.commands.args import integer, syntax_error
from pyredis.data.structures.prefixes import Prefixes
from pyredis.engine.context import Context
from pyredis.engine.sessions.tracking import Mode, Tracker
from pyredis.protocol.resp import OK, Error, Reply, SetReply
from pyredis.protocol.specs.registry import CommandGroup

command = CommandGroup("connection", acl="connection")

_MODES: dict[bytes, Mode] = {b"BCAST": "bcast", b"OPTIN": "optin", b"OPTOUT": "optout"}
_CACHING = {b"YES": "optin", b"NO": "optout"}


@command(
    "CLIENT TRACKING",
    arity=-3,
    flags="noscript loading stale",
    since="6.0.0",
    complexity="O(1), plus the time to sort and register the prefixes.",
    usage="status=<ON | OFF> [REDIRECT client-id] [PREFIX prefix [PREFIX prefix ...]] [BCAST] "
    "[OPTIN] "
    "[OPTOUT] [NOLOOP]",
)
def client_tracking(ctx: Context, status: bytes, *options: bytes) -> Reply:
    """Enables or disables invalidation messages for keys that this client may have cached.

    The options are parsed and validated before the ON or OFF argument.
    """
    redirect = 0
    noloop = False
    modes: set[Mode] = set()
    prefixes: list[bytes] = []
    at = 0
    while at < len(options):
        word = options[at].upper()
        value = options[at + 1] if at + 1 < len(options) else None
        at += 1
        if word == b"REDIRECT" and value is not None:
            if redirect:
                raise Error("ERR A client can only redirect to a single other client")
            redirect = integer(value)
            if redirect not in ctx.engine.sessions:
                raise Error("ERR The client ID you want redirect to does not exist")
            at += 1
        elif word == b"PREFIX" and value is not None:
            prefixes.append(value)
            at += 1
        elif word == b"NOLOOP":
            noloop = True
        elif word in _MODES:
            modes.add(_MODES[word])
        else:
            syntax_error()
    session = ctx.session
    engine = ctx.engine
    if status.upper() == b"OFF":
        engine.untrack(session)
        return OK
    if status.upper() != b"ON":
        syntax_error()
    mode = _compatible(session.tracker, modes, prefixes)
    engine.tracking.enable(session, mode, redirect=redirect, noloop=noloop, prefixes=prefixes)
    engine.client_memory.update(session)
    engine.update_observers()
    return OK


def _compatible(tracker: Tracker | None, modes: set[Mode], prefixes: list[bytes]) -> Mode:
    """Return the requested tracking mode.

    Raises Error if the options conflict with each other or with the client's current tracking.
    """
    bcast = "bcast" in modes
    before = tracker.mode if tracker is not None else None
    if prefixes and not bcast:
        raise Error("ERR PREFIX option requires BCAST mode to be enabled")
    if before is not None and (before == "bcast") != bcast:
        _no_switch("BCAST mode on/off")
    if bcast and len(modes) > 1:
        raise Error("ERR OPTIN and OPTOUT are not compatible with BCAST")
    if len(modes) > 1:
        raise Error("ERR You can't specify both OPTIN mode and OPTOUT mode")
    mode: Mode = modes.pop() if modes else "all"
    if before is not None and {mode, before} == {"optin", "optout"}:
        _no_switch("OPTIN/OPTOUT mode")
    if prefixes:
        _check_prefixes(prefixes, tracker.prefixes if tracker is not None else Prefixes())
    return mode


def _no_switch(what: str) -> NoReturn:
    raise Error(
        f"ERR You can't switch {what} before disabling tracking for this client, and then "
        "re-enabling it with a different mode."
    )


def _check_prefixes(prefixes: list[bytes], existing: Prefixes) -> None:
    """Raise Error if a client's prefixes overlap: a key would be reported twice. O(n log n)."""
    overlapping = _overlapping(prefixes)
    # As in Redis, BCAST without PREFIX adds the empty prefix without this check. It overlaps every
    # other one, but ``overlap`` looks only at neighbors.
    has_empty = existing.of(b"") is not None
    for at, prefix in enumerate(prefixes):
        kind = b"an existing"
        other = b"" if has_empty else existing.overlap(prefix)
        if other is None and prefix in overlapping:
            kind = b"another provided"
            later = (other for other in prefixes[at + 1 :] if _overlap(prefix, other))
            other = next(later)  # an overlap with an earlier prefix would have raised already
        if other is not None:
            raise Error(
                b"ERR Prefix '%b' overlaps with %b prefix '%b'. Prefixes for a single client must "
                b"not overlap." % (prefix, kind, other)
            )


def _overlap(one: bytes, other: bytes) -> bool:
    return one.startswith(other) or other.startswith(one)


def _overlapping(prefixes: list[bytes]) -> set[bytes]:
    """Return the prefixes that start with, or are the start of, another one in the list.

    Sorting places such prefixes next to each other.
    """
    found: set[bytes] = set()
    first: bytes | None = None  # the shortest prefix of the current run
    for prefix in sorted(prefixes):
        if first is not None and prefix.startswith(first):
            found |= {first, prefix}
        else:
            first = prefix
    return found


@command(
    "CLIENT CACHING",
    arity=3,
    flags="noscript loading stale",
    since="6.0.0",
    complexity="O(1)",
    usage="<YES | NO>",
)
def client_caching(ctx: Context, mode: bytes) -> Reply:
    """Sets whether the keys of the next command are tracked, in OPTIN or OPTOUT mode."""
    tracker = ctx.session.tracker
    if tracker is None:
        raise Error(
            "ERR CLIENT CACHING can be called only when the client is in tracking mode with "
            "OPTIN or OPTOUT mode enabled"
        )
    word = mode.upper()
    needed = _CACHING.get(word)
    if needed is None:
        syntax_error()
    if tracker.mode != needed:
        raise Error(
            f"ERR CLIENT CACHING {word.decode()} is only valid when tracking is enabled in "
            f"{needed.upper()} mode."
        )
    tracker.caching = True
    return OK


@command(
    "CLIENT GETREDIR",
    arity=2,
    flags="noscript loading stale",
    since="6.0.0",
    complexity="O(1)",
)
def client_getredir(ctx: Context) -> Reply:
    """Returns the client ID that invalidations are redirected to: 0 if none, -1 if not tracking."""
    return _redirect(ctx.session.tracker)


def _redirect(tracker: Tracker | None) -> int:
    return tracker.redirect if tracker is not None else -1


@command(
    "CLIENT TRACKINGINFO",
    arity=2,
    flags="noscript loading stale",
    since="6.2.0",
    complexity="O(1)",
)
def client_trackinginfo(ctx: Context) -> Reply:
    """Returns this client's tracking flags, redirection and prefixes."""
    tracker = ctx.session.tracker
    return {
        b"flags": SetReply(_flags(tracker)),
        b"redirect": _redirect(tracker),
        b"prefixes": list(tracker.prefixes) if tracker is not None else [],
    }


def _flags(tracker: Tracker | None) -> list[bytes]:
    if tracker is None:
        return [b"off"]
    flags = [b"on"]
    if tracker.mode != "all":
        flags.append(tracker.mode.encode())
    if tracker.caching and tracker.mode == "optin":
        flags.append(b"caching-yes")
    if tracker.caching and tracker.mode == "optout":
        flags.append(b"caching-no")
    if tracker.noloop:
        flags.append(b"noloop")
    if tracker.broken:
        flags.append(b"broken_redirect")
    return flags
