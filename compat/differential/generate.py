"""Generates random sequences of requests from the command specs.

A command's synopsis defines the tree of its arguments (``pyredis.protocol.specs.synopsis``).
``_maker`` turns the tree into a function that appends random arguments to a request: some options,
a number of repetitions, and values from the small pools in ``values.py``. Commands that need more
than this are in ``recipes.py``.

Invalid requests are included: keys of the wrong type; invalid, missing, repeated or extra
arguments; reordered options; unknown commands.

Each sequence uses only a few command groups, its *focus*. With all groups, sixty commands would
find nearly every key missing. Commands that create data are chosen more often.

Relative times come from a large range, so that no two are nearly equal, which two servers could
order differently. Keys expire in dedicated steps: a TTL of 2 ms, then DEBUG SLEEP for 4 ms.

All random numbers come from one ``random.Random``, so the seed determines the whole sequence.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from random import Random
from typing import Final

from compat.differential.recipes import SETUP_COMMANDS, Recipe, all_recipes
from compat.differential.sequences import CLIENTS_MAX, Argv, Step
from compat.differential.undefined import RANDOM_WRITES
from compat.differential.values import (
    ALL_KEYS,
    BY_NAME,
    DOUBLES,
    EXISTING_IDS,
    IDS,
    INTEGERS,
    JUNK,
    KEYS,
    LEX_BOUNDS,
    MAKE_CONSUMER,
    MAKE_GROUP,
    MAKE_PENDING,
    OF_ARRAYS,
    OF_GEO,
    OF_STREAMS,
    PATTERNS,
    PLAIN_DOUBLES,
    PUBSUB_PATTERNS,
    RISING,
    SCORE_BOUNDS,
    SMALL,
    SORT_PATTERNS,
    SOURCES,
    WORDS,
)
from compat.environments import reference_release
from compat.specs import in_reference
from pyredis.protocol.specs.registry import Entry
from pyredis.protocol.specs.synopsis import Argument, arguments

Maker = Callable[[Random, Argv], None]

_POOLS: Final[dict[str, Mapping[str, Sequence[bytes]]]] = {
    "stream": OF_STREAMS,
    "geo": OF_GEO,
    "array": OF_ARRAYS,
}
"""The values of arguments whose names have a meaning of their own in a group of commands."""
LENGTH: Final = (20, 90)
_SOON_MS: Final = b"2"
_SLEEP: Final = [b"DEBUG", b"SLEEP", b"0.004"]

_BANNED: Final = """
    SHUTDOWN MONITOR DEBUG QUIT SYNC PSYNC REPLICAOF SLAVEOF FAILOVER BGSAVE SAVE BGREWRITEAOF
    COMMAND CONFIG LATENCY MEMORY SLOWLOG INFO LASTSAVE ROLE REPLCONF MIGRATE WAIT WAITAOF LOLWUT
    PFSELFTEST MODULE CLUSTER ACL SCRIPT FUNCTION EVAL EVALSHA EVAL_RO EVALSHA_RO FCALL FCALL_RO
    HOTKEYS COMMANDLOG TIME ASKING READONLY READWRITE RESTORE RESTORE-ASKING
"""
"""Commands that the harness sends itself, that end the server, or that describe the machine."""
_CLIENT_ALLOWED: Final = ("CLIENT SETNAME", "CLIENT GETNAME", "CLIENT ID", "CLIENT INFO")
_CREATORS: Final = """
    SET APPEND SETRANGE SETBIT MSET INCR INCRBY INCRBYFLOAT BITFIELD LPUSH RPUSH SADD HSET ZADD
    ZINCRBY HINCRBY SUNIONSTORE ZUNIONSTORE XADD PFADD GEOADD ARSET ARMSET ARINSERT ARRING
"""
_LOW_WEIGHTS: Final = {"FLUSHALL": 0.1, "FLUSHDB": 0.1, "SWAPDB": 0.2, "SELECT": 0.3}
_RARE: Final = ("RESET", "SUBSCRIBE", "PSUBSCRIBE", "SSUBSCRIBE", "HELP", "AUTH", "HELLO")
_GENERIC: Final = ("generic", "connection", "server")
_TRANSACTION: Final = ("MULTI", "EXEC", "DISCARD", "WATCH", "UNWATCH")


class Generator:
    """Generates random sequences of the commands in a command table.

    Commands and arguments that the reference does not have are omitted. ``with_valkey`` adds
    Valkey's commands, for a test that does not compare with Redis.
    """

    def __init__(
        self,
        entries: Iterable[Entry],
        only: Sequence[str] = (),
        skip: Sequence[str] = (),
        *,
        with_valkey: bool = False,
    ) -> None:
        banned = _BANNED.split()
        self.weights = dict.fromkeys(_CREATORS.split(), 6.0) | _LOW_WEIGHTS
        self.near: list[bytes] = []  # keys of the focus groups, also used by generic commands
        self.has_users = False
        self.watches = True
        self.inner: list[Template] = []  # commands for scripts, ACL DRYRUN and COMMAND GETKEYS
        self.templates: dict[str, list[tuple[str, Template | Recipe]]] = {}
        self.blocking: list[Template] = []
        for entry in entries:
            spec = entry.spec
            parent = spec.name.split(" ")[0]
            if parent in banned or parent in _TRANSACTION or (only and spec.name not in only):
                continue
            if parent == "CLIENT" and spec.name not in _CLIENT_ALLOWED:
                continue
            if spec.group in (*skip, "vectorset"):
                continue  # vector sets have recipes
            if not (spec.name in in_reference() or (with_valkey and spec.is_valkey_only)):
                continue
            if spec.name.split(" ")[-1] in _RARE:
                self.weights[spec.name] = 0.1
            template = Template(entry, self.near)
            if "blocking" in spec.flags:
                self.blocking.append(template)
            if "blocking" not in spec.flags or "readonly" in spec.flags or "GROUP" in spec.name:
                self.templates.setdefault(spec.group, []).append((spec.name, template))
        self.plain = [group for group in self.templates if group not in _GENERIC]
        for group, recipe, weight in all_recipes(self._request, self._near):
            if not (group in skip or (only and recipe.name not in only)):
                self.weights[recipe.name] = weight
                self.templates.setdefault(group, []).append((recipe.name, recipe))
        self.groups = [group for group in self.templates if group not in _GENERIC]
        self.tables: dict[tuple[str, ...], tuple[list[Template | Recipe], list[float]]] = {}

    def _request(self, rng: Random) -> Argv:
        """Return a random request of an ordinary command, for example for a script to call."""
        return rng.choice(self.inner).draw(rng) if self.inner else [b"PING"]

    def _near(self, rng: Random) -> Argv:
        return [rng.choice(self.near if rng.random() < 0.9 else ALL_KEYS)]

    def _choose_inner(self, rng: Random, focus: tuple[str, ...]) -> None:
        groups = [group for group in focus if group in self.plain] or self.plain
        chosen = [*rng.sample(groups, min(len(groups), 2)), "generic"]
        self.inner = [
            template
            for group in chosen
            for _name, template in self.templates.get(group, [])
            if type(template) is Template and not (template.blocks or template.has_random_writes)
        ]

    def _table(self, focus: tuple[str, ...]) -> tuple[list[Template | Recipe], list[float]]:
        """Return the request generators for some command groups, and their cumulative weights."""
        table = self.tables.get(focus)
        if table is None:
            templates: list[Template | Recipe] = []
            sums: list[float] = []
            total = 0.0
            for group in dict.fromkeys((*focus, *_GENERIC)):
                found = self.templates.get(group, [])
                share = (1.0 if group in focus else 0.25) * (0.2 if group == "connection" else 1)
                for name, template in found:
                    total += share * self.weights.get(name, 1)
                    templates.append(template)
                    sums.append(total)
            table = self.tables[focus] = templates, sums
        return table

    def sequence(self, rng: Random) -> list[Step]:
        """Return one random sequence."""
        focus = tuple(
            sorted(rng.sample(self.groups, min(len(self.groups), rng.choice((1, 1, 2, 3)))))
        )
        self.has_users = "acl" in focus  # some users may not run DEBUG SLEEP
        self.watches = "vectorset" not in focus  # in Redis, even a failed VREM aborts an EXEC
        if self.plain and not set(focus) & set(self.plain):
            focus = tuple(sorted((*focus, rng.choice(self.plain))))
        templates, sums = self._table(focus)
        self._choose_inner(rng, focus)
        self.near[:] = [
            key for group in focus for home in _types_of_group(group) for key in KEYS.get(home, ())
        ]
        self.near[:] = self.near or ALL_KEYS
        clients = rng.choice((1, 1, 1, 2, 3)) if CLIENTS_MAX > 2 else 1
        steps: list[Step] = [
            Step(n, [[b"HELLO", b"3"]]) for n in range(clients) if rng.random() < 0.5
        ]
        in_multi = [False] * clients
        client = 0
        if "stream" in focus and rng.random() < 0.7:
            steps.append(Step(0, [MAKE_GROUP]))
            steps.append(Step(0, [MAKE_CONSUMER]))
            if rng.random() < 0.5:  # entries for XNACK to release
                steps += [Step(0, [[*argv]]) for argv in MAKE_PENDING]
        steps += [
            Step(0, [[*SETUP_COMMANDS[group]]])
            for group in focus
            if group in SETUP_COMMANDS and rng.random() < 0.7
        ]
        if "hash" in focus and "HIMPORT" in in_reference():
            steps += [Step(0, [[b"HIMPORT", b"PREPARE", b"one", *rng.sample(WORDS, 2)]])]
        for _ in range(rng.randint(*LENGTH)):
            if clients > 1 and rng.random() < 0.2:
                client = rng.randrange(clients)
            commands = self._commands(rng, templates, sums, in_multi, client, clients)
            steps.append(Step(client, commands))
        for number, queued in enumerate(in_multi):
            if queued and rng.random() < 0.7:
                steps.append(Step(number, [[b"EXEC"]]))
        return steps

    def _commands(
        self,
        rng: Random,
        templates: list[Template | Recipe],
        sums: list[float],
        in_multi: list[bool],
        client: int,
        clients: int,
    ) -> list[Argv]:
        draw = rng.random()
        if in_multi[client]:
            if draw < 0.2:
                in_multi[client] = False
                return [[b"EXEC" if draw < 0.17 else b"DISCARD"]]
            if draw < 0.22:
                return [
                    [
                        rng.choice((b"MULTI", b"WATCH", b"UNWATCH", b"EXEC")),
                        *[b"str:1"] * (draw < 0.21),
                    ]
                ]
        elif draw < 0.02:
            in_multi[client] = True
            return [[b"MULTI"]]
        elif draw < 0.04 and self.watches:
            return [[b"WATCH", *rng.choices(self.near, k=rng.choice((1, 1, 2)))]]
        elif draw < 0.045:
            return [[rng.choice((b"UNWATCH", b"EXEC", b"DISCARD"))]]
        elif draw < 0.06 and not self.has_users:
            return [_expire_soon(rng, rng.choice(self.near)), _SLEEP]
        if draw > 0.995:
            return [
                [
                    rng.choice((b"NOSUCH", b"", b"GE", b"OBJECT", b"client", b"a\x00b")),
                    *rng.choices(WORDS, k=2),
                ]
            ]
        if draw > 0.97 and self.blocking and (in_multi[client] or clients > 1 or draw > 0.997):
            return [rng.choice(self.blocking).draw(rng)]
        template = rng.choices(templates, cum_weights=sums)[0]
        argv = template.draw(rng)
        is_alone = clients == 1 and not in_multi[client]
        if template.blocks and is_alone and b"BLOCK" in argv and rng.random() < 0.9:
            at = argv.index(b"BLOCK")
            del argv[at : at + 2]
        if template.has_random_writes and argv:
            return [argv, [b"DEL", *argv[1:2]]]
        return [argv]


def is_newer(argument: Argument) -> bool:
    """Return whether an option is too new for the reference."""
    return bool(argument.since) and not reference_release().has(argument.since)


def _types_of_group(group: str) -> Sequence[str]:
    """Return the data types that the commands of a group operate on."""
    return SOURCES.get(group, [group])


def _expire_soon(rng: Random, key: bytes) -> Argv:
    """Return a random command that gives the key a TTL of 2 ms."""
    return rng.choice(
        (
            [b"PEXPIRE", key, _SOON_MS],
            [b"SET", key, b"v", b"PX", _SOON_MS],
            [b"PSETEX", key, _SOON_MS, b"v"],
            [b"GETEX", key, b"PX", _SOON_MS],
        )
    )


class Template:
    """A generator of random requests for one command, derived from its synopsis."""

    def __init__(self, entry: Entry, focus_keys: list[bytes]) -> None:
        spec = entry.spec
        self.focus_keys = focus_keys
        self.words = spec.name.encode().split(b" ")
        self.small = [word.lower() for word in self.words]
        self.group = spec.group
        self.name = spec.name
        self.blocks = "blocking" in spec.flags
        self.has_random_writes = self.words[0] in RANDOM_WRITES
        self.makers: list[tuple[Maker, bool]] = [
            (self._maker(argument), argument.optional)
            for argument in arguments(spec)
            if not is_newer(argument)
        ]
        self.is_range = self.name in ("ZRANGE", "ZRANGESTORE")

    def draw(self, rng: Random) -> Argv:
        """Return one random request, which is sometimes deliberately invalid."""
        argv = list(self.words if rng.random() < 0.9 else self.small)
        draw = rng.random()
        if draw < 0.85 or len(self.makers) < 2:
            for maker, _optional in self.makers:
                maker(rng, argv)
        else:  # options in another order, or twice
            options: list[Argv] = []
            for maker, optional in self.makers:
                for _ in range(1 + (optional and draw > 0.95)):
                    part: Argv = []
                    maker(rng, part)
                    if optional:
                        options.append(part)
                    else:
                        argv += part
            rng.shuffle(options)
            for part in options:
                argv += part
        if self.is_range:
            self._fit_bounds(rng, argv)
        draw = rng.random()
        if draw < 0.06:
            self._corrupt(rng, argv, draw)
        return argv

    def _corrupt(self, rng: Random, argv: Argv, draw: float) -> None:
        """Corrupt the request by replacing, removing or inserting arguments."""
        first = len(self.words)
        if draw < 0.03 and len(argv) > first:
            argv[rng.randrange(first, len(argv))] = rng.choice(JUNK)
        elif draw < 0.045 and len(argv) > first:
            del argv[rng.randrange(first, len(argv))]
        elif draw < 0.05:
            del argv[first:]
        else:
            argv.insert(rng.randint(first, len(argv)), rng.choice(JUNK))

    def _fit_bounds(self, rng: Random, argv: Argv) -> None:
        """Usually replace the bounds of ZRANGE with ones that match its BYSCORE or BYLEX option."""
        at = 2 if self.name == "ZRANGE" else 3
        pool = LEX_BOUNDS if b"BYLEX" in argv else SCORE_BOUNDS if b"BYSCORE" in argv else SMALL
        if rng.random() < 0.95:
            argv[at : at + 2] = rng.choices(pool, k=2)

    # From the tree of arguments to makers

    def _maker(self, argument: Argument) -> Maker:
        once = self._once(argument)
        token = argument.token.encode() if argument.token else b""
        if argument.name == "numkeys":
            return _nothing  # `_counted` appends the count together with the keys
        if argument.type == "key" and argument.multiple and self.name in _COUNTED:
            return self._counted(once)
        if argument.multiple:
            once = _repeated(once, b"" if argument.multiple_token else token, token)
        elif token and argument.type != "pure-token":
            once = _after_token(token, once)
        if argument.optional:
            return _sometimes(once, 0.35 if argument.type != "pure-token" else 0.3)
        return once

    def _counted(self, key: Maker) -> Maker:
        def make(rng: Random, argv: Argv) -> None:
            count = rng.choice((1, 1, 2, 2, 3))
            shown = count if rng.random() < 0.93 else rng.choice((0, -1, 1, 2, 5, 1 << 62))
            argv.append(b"%d" % shown)
            for _ in range(count):
                key(rng, argv)

        return make

    def _once(self, argument: Argument) -> Maker:
        if argument.type == "oneof":
            return _choice(
                [self._maker(child) for child in argument.children if not is_newer(child)]
            )
        if argument.type == "block" and argument.token == "STREAMS":
            return _streams(self._key(), (*IDS, b"$", b">", b">", b">", b"0", b"0"))
        if argument.type == "block" and argument.token == "IDS":
            return self._counted(_one_of_two(EXISTING_IDS, IDS))
        if argument.type == "block" and argument.token in ("FIELDS", "MEMBERS"):
            return self._counted(self._once(argument.children[1]))
        if argument.type == "block":
            return _block(
                [self._maker(child) for child in argument.children if not is_newer(child)]
            )
        if argument.type == "pure-token":
            return _token(argument.token.encode() if argument.token else b"")
        if argument.type == "key":
            return self._key()
        return self._value(argument)

    def _key(self) -> Maker:
        near = [key for home in _types_of_group(self.group) for key in KEYS.get(home, ())]
        near = near or self.focus_keys

        def make(rng: Random, argv: Argv) -> None:
            argv.append(rng.choice(near if rng.random() < 0.84 else ALL_KEYS))

        return make

    def _value(self, argument: Argument) -> Maker:
        name = argument.name
        if self.group != "stream" and (
            argument.type == "unix-time" or name in ("seconds", "milliseconds")
        ):
            return _time(argument)
        pool: Sequence[bytes]
        special = _POOLS.get(self.group, {})
        if self.name == "ARGREP" and name in ("start", "end"):
            return _one_of_two((b"-", b"+"), special[name])
        if name in special:
            if self.name == "XADD" and name == "id":
                return _one_of_two(RISING, IDS)
            if name in ("id", "stream-id"):
                return _one_of_two(EXISTING_IDS, IDS)
            return _one_of(special[name])
        if argument.type == "pattern" or name == "pattern":
            pool = SORT_PATTERNS if self.name.startswith("SORT") else PATTERNS
            if self.group == "pubsub":
                pool = PUBSUB_PATTERNS
        elif name in ("min", "max", "score-min", "score-max"):
            pool = LEX_BOUNDS if "LEX" in self.name else SCORE_BOUNDS
        elif name == "offset" and self.group not in ("string", "bitmap"):
            pool = SMALL
        elif name in BY_NAME:
            pool = BY_NAME[name]
        elif argument.type == "integer":
            pool = INTEGERS
        elif argument.type == "double":
            pool = DOUBLES
        elif argument.type == "key":
            pool = ALL_KEYS
        else:
            pool = WORDS
        if pool is DOUBLES:
            return _one_of_two(PLAIN_DOUBLES, DOUBLES)
        if (
            pool is WORDS
            and self.group == "string"
            and self.name.startswith(("SET", "MSET", "GETSET"))
        ):
            return _one_of_two(SMALL, WORDS)
        if self.group == "bitmap" and argument.type == "integer" and name == "value":
            return _one_of_two((b"0", b"1", b"1"), INTEGERS)
        return _one_of(pool)


_COUNTED: Final = (
    *("LMPOP", "BLMPOP", "SINTERCARD", "ZMPOP", "BZMPOP", "ZUNION", "ZINTER", "ZDIFF"),
    *("ZUNIONSTORE", "ZINTERSTORE", "ZDIFFSTORE", "ZINTERCARD"),
    *("SDIFFCARD", "SUNIONCARD", "MSETEX"),
)
"""Commands with numkeys in front of their keys."""


def _streams(key: Maker, ids: Sequence[bytes]) -> Maker:
    """Return a function that appends the arguments after STREAMS: keys, then as many IDs."""

    def make(rng: Random, argv: Argv) -> None:
        count = rng.choice((1, 1, 1, 2))
        for _ in range(count):
            key(rng, argv)
        argv += rng.choices(ids, k=count)

    return make


def _nothing(rng: Random, argv: Argv) -> None:
    """Append no arguments."""


def _token(token: bytes) -> Maker:
    if token == b"*":  # a time-based ID would differ between servers
        return _one_of(RISING)
    small = token.lower()

    def make(rng: Random, argv: Argv) -> None:
        argv.append(token if rng.random() < 0.9 else small)

    return make


def _after_token(token: bytes, value: Maker) -> Maker:
    def make(rng: Random, argv: Argv) -> None:
        argv.append(token)
        value(rng, argv)

    return make


def _block(parts: list[Maker]) -> Maker:
    def make(rng: Random, argv: Argv) -> None:
        for part in parts:
            part(rng, argv)

    return make


def _choice(choices: list[Maker]) -> Maker:
    def make(rng: Random, argv: Argv) -> None:
        rng.choice(choices)(rng, argv)

    return make


def _sometimes(value: Maker, chance: float) -> Maker:
    def make(rng: Random, argv: Argv) -> None:
        if rng.random() < chance:
            value(rng, argv)

    return make


def _repeated(value: Maker, token_first: bytes, token_each: bytes) -> Maker:
    """Return a function that appends a repeated argument to a request.

    The form is ``TOKEN v v v``, or ``TOKEN v TOKEN v`` if ``token_first`` is empty.
    """

    def make(rng: Random, argv: Argv) -> None:
        if token_first:
            argv.append(token_first)
        for _ in range(rng.choice((1, 1, 1, 2, 2, 3, 5))):
            if token_each and not token_first:
                argv.append(token_each)
            value(rng, argv)

    return make


def _one_of(pool: Sequence[bytes]) -> Maker:
    def make(rng: Random, argv: Argv) -> None:
        argv.append(rng.choice(pool))

    return make


def _one_of_two(first: Sequence[bytes], second: Sequence[bytes]) -> Maker:
    def make(rng: Random, argv: Argv) -> None:
        argv.append(rng.choice(first if rng.random() < 0.6 else second))

    return make


def _time(argument: Argument) -> Maker:
    """Return a function that appends a time that is far in the future, past, or invalid."""
    in_ms = "milli" in argument.name
    absolute = argument.type == "unix-time"
    odd = (
        b"0",
        b"-1",
        b"abc",
        b"9223372036854775807",
        b"-9223372036854775808",
        b"1.5",
        b"9223372036854775",
    )

    def make(rng: Random, argv: Argv) -> None:
        draw = rng.random()
        if draw < 0.15:
            argv.append(rng.choice(odd))
            return
        value = rng.randrange(100, 1_000_000)
        if absolute:
            value += 1_000_000 if draw < 0.3 else 4_000_000_000
        argv.append(b"%d" % (value * 1000 if in_ms else value))

    return make
