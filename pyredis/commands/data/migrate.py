"""MIGRATE: transferring keys to another server.

The target is sent one pipeline: AUTH if requested, SELECT, and a RESTORE for each key. A key is
deleted here only if its own RESTORE succeeded, so after an error or a timeout the other keys stay.
As in Redis, this server blocks for the whole transfer, so that no client can read or change a key
in transit. The connection uses TLS if ``tls-cluster`` is set, even outside a cluster.

As in Redis, a target that rejects AUTH or SELECT may still have restored the keys, although they
are also kept here.

Differs from Redis: each MIGRATE opens its own connection, and ends it with a reset. Redis keeps it
for ten seconds.
"""

from dataclasses import dataclass
from typing import Final

from pyredis.commands.args import integer, syntax_error
from pyredis.engine.context import Context
from pyredis.persistence.rdb import payload as payloads
from pyredis.protocol.integers import leading_integer
from pyredis.protocol.resp import OK, Error, Reply, Simple, encode_command
from pyredis.protocol.specs.keys import AfterKeyword, KeyRange
from pyredis.protocol.specs.registry import CommandGroup, KeySpec, first
from pyredis.protocol.specs.secrets import after_words

command = CommandGroup("generic", acl="keyspace dangerous")

_TIMEOUT_DEFAULT_MS: Final = 1000
_KEYS: Final = KeySpec(
    ("RW", "access", "delete", "incomplete"), AfterKeyword("KEYS", -2), KeyRange(last=-1)
)
_ONE_KEY_ONLY: Final = (
    "ERR When using MIGRATE KEYS option, the key argument must be set to the empty string"
)


@command(
    "MIGRATE",
    arity=-6,
    flags="write",
    keys=(*first("RW access delete", at=3), _KEYS),
    tips="nondeterministic_output",
    since="2.6.0",
    complexity="O(N) to send N bytes, plus the costs of DUMP, RESTORE and DEL for each key. No "
    "other client is served meanwhile.",
    usage='host port <key | ""> destination-db timeout [COPY] [REPLACE] '
    "[AUTH auth=password | AUTH2 username password] [KEYS keys=key [key ...]]",
    history=[
        ("3.0.0", "Takes `COPY` and `REPLACE`."),
        ("3.0.6", "Added the `KEYS` option, which moves multiple keys."),
        ("4.0.7", "Added the `AUTH` option."),
        ("6.0.0", "Added the `AUTH2` option."),
    ],
    secrets=after_words(auth=1, auth2=2),
)
def migrate(
    ctx: Context,
    host: bytes,
    port: bytes,
    key: bytes,
    destination_db: bytes,
    timeout: bytes,
    *words: bytes,
) -> Reply:
    """Moves keys to another server."""
    options = _parse(key, words)
    timeout_ms = integer(timeout)
    db_number = integer(destination_db)
    found = [(name, value) for name in options.keys if (value := ctx.db.read(name)) is not None]
    if not found:
        return Simple(b"NOKEY")

    requests = [[b"AUTH", *options.credentials]] if options.credentials else []
    requests.append([b"SELECT", b"%d" % db_number])
    setup_count = len(requests)
    ending = [b"REPLACE"] if options.replaces else []
    restore = b"RESTORE-ASKING" if ctx.config.cluster_enabled else b"RESTORE"
    for name, value in found:
        expiry_ms = ctx.db.expiry(name)
        ttl_ms = 0 if expiry_ms is None else max(1, expiry_ms - ctx.now_ms)
        dumped = payloads.dump(
            value, ctx.config.rdb_version, compresses=ctx.config.rdbcompression, key=name
        )
        requests.append([restore, name, b"%d" % ttl_ms, dumped, *ending])

    answers = _send_requests(
        ctx, host, port, requests, timeout_ms if timeout_ms > 0 else _TIMEOUT_DEFAULT_MS
    )
    denied = next((line for line in answers[:setup_count] if line.startswith(b"-")), None)
    lines = answers[setup_count:]
    refused = denied or next((line for line in lines if line.startswith(b"-")), None)
    if not options.copies and denied is None:
        pairs = zip(found, lines, strict=False)
        _delete(ctx, [name for (name, _), line in pairs if not line.startswith(b"-")])
    if refused is not None:
        raise Error(b"ERR Target instance replied with error: " + refused[1:])
    if len(answers) < len(requests):
        raise Error("IOERR error or timeout reading to target instance")
    return OK


@dataclass(slots=True, eq=False, repr=False)
class _Options:
    """The parsed options of MIGRATE."""

    keys: tuple[bytes, ...]
    copies: bool = False
    replaces: bool = False
    credentials: tuple[bytes, ...] = ()  # the arguments of AUTH on the target


def _parse(key: bytes, words: tuple[bytes, ...]) -> _Options:
    options = _Options(keys=(key,))
    at = 0
    while at < len(words):
        word = words[at].upper()
        at += 1
        if word == b"COPY":
            options.copies = True
        elif word == b"REPLACE":
            options.replaces = True
        elif word in (b"AUTH", b"AUTH2"):
            count = 2 if word == b"AUTH2" else 1
            if at + count > len(words):
                syntax_error()
            options.credentials = words[at : at + count]
            at += count
        elif word == b"KEYS":
            if key:
                raise Error(_ONE_KEY_ONLY)
            options.keys = words[at:]
            break
        else:
            syntax_error()
    return options


def _send_requests(
    ctx: Context, host: bytes, port: bytes, requests: list[list[bytes]], timeout_ms: int
) -> list[bytes]:
    """Send the requests to the target and return the first line of each reply, without CRLF.

    Returns fewer lines than requests if reading fails or times out. Raises Error (IOERR) if
    connecting or writing fails.
    """
    name = host.decode("utf-8", "surrogateescape")
    lines: list[bytes] = []
    number = leading_integer(port)
    if not 0 <= number < 1 << 16:  # The resolver would use the low 16 bits: another server's port.
        raise Error("IOERR error or timeout writing to target instance")
    try:
        connection = ctx.engine.host.dial(name, number, timeout_ms, tls=ctx.config.tls_cluster)
    except LookupError:
        raise Error("IOERR error or timeout connecting to the client") from None
    except OSError, OverflowError:
        raise Error("IOERR error or timeout writing to target instance") from None
    try:
        connection.send(b"".join(map(encode_command, requests)))
    except OSError:
        connection.close()
        raise Error("IOERR error or timeout writing to target instance") from None
    try:
        while len(lines) < len(requests):
            lines.append(connection.read_line())
    except OSError:
        pass
    finally:
        connection.close()
    return lines


def _delete(ctx: Context, keys: list[bytes]) -> None:
    """Delete the migrated keys and propagate a DEL. A key that was listed twice is deleted once."""
    deleted = []
    for key in keys:
        if ctx.db.peek(key) is not None:
            ctx.db.remove(key)
            ctx.db.changed(key, "del")
            deleted.append(key)
    if deleted:
        ctx.propagate(b"DEL", *deleted)
