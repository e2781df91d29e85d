"""The steps of a sequence, their text, and the generator.

A sequence reads like ``start a aof; write; kill a; remove a aof; start a``. The server ``a`` begins
as the primary, and ``b`` as its replica. A step without a server goes to the primary. A step that
makes no sense when its turn comes is skipped, so any part of a sequence is a sequence.
"""

import random
from collections.abc import Sequence
from typing import NamedTuple

SERVERS = ("a", "b")

SETTINGS = {
    "aof": ("appendonly", "yes", "no"),
    "no-save": ("save", "", "3600 1"),
    "always": ("appendfsync", "always", "everysec"),
    "rewrites": ("auto-aof-rewrite-min-size", "1", "64mb"),
    "disk-sync": ("repl-diskless-sync", "no", "yes"),
    "diskless-load": ("repl-diskless-load", "swapdb", "disabled"),
    "no-journal": ("journal", "no", "yes"),
    "no-guard": ("startup-guard", "no", "yes"),
    "no-protection": ("protect-files", "no", "yes"),
}
"""By the word that steps use: the directive, its value with that word, and its value without."""

AS_REDIS = frozenset({"no-journal", "no-guard", "no-protection"})
"""With these settings, pyredis must do what Redis does."""

FILE_VERBS = ("backup", "restore", "remove", "move", "chown", "chmod")

PATTERNS = {
    "snapshot": ("dump.rdb",),
    "journal": ("dump.rdb.journal*",),
    "dumps": ("dump.rdb*",),
    "rdbs": ("[!.]*.rdb",),
    "endings": ("[!.]*.rdb", "[!.]*.aof"),
    "aof": ("appendonlydir",),
    "folder": ("*",),
    "overlay": ("[!.]*",),
}
"""By the word that steps use: a shell's patterns for a part of the folder."""

TOOLS = ("cp", "cp-a", "mv", "tar")
"""The ways to bring files somewhere. Each leaves other times on them."""


class Step(NamedTuple):
    """One thing that a client, an operator or a machine does.

    write, delete, flush      a new key; the oldest or the newest key; all keys
    save, bgsave, rewrite     ``bgsave a busy`` also writes while the child runs
    start, set, unset         with words of ``SETTINGS``; ``set`` and ``unset`` are CONFIG SET
    stop, nosave, kill, cut   SHUTDOWN, SHUTDOWN NOSAVE, ``kill -9``, a power cut
    crash a kill N            the next step kills ``a`` (or, with ``cut``, cuts its power) at its
                              Nth disk operation
    fill, free                the disk
    backup                    copies the folder, also that of a running server
    restore a snapshot cp     a part of the latest backup, with one of ``TOOLS``. ``aof`` and
                              ``folder`` are deleted first; ``overlay`` leaves other files in place
    remove a rdbs             a part of the folder, with a word of ``PATTERNS``
    move a tar                the whole folder, with one of ``TOOLS``
    chown, chmod              ``chown -R`` of the folder; ``chmod`` of the snapshot alone
    guest                     a second server uses the folder for a while (on real processes)
    away, back                the replica is suspended, and its link is closed
    failover                  the roles change, by REPLICAOF or at the next start
    wait                      for longer than ``appendfsync everysec`` may take
    """

    verb: str
    server: str = ""
    words: tuple[str, ...] = ()

    def __str__(self) -> str:
        return " ".join(filter(None, (self.verb, self.server, *self.words)))


def parse(text: str) -> list[Step]:
    """Return the steps of a sequence's text."""
    steps = []
    for verb, *words in filter(None, map(str.split, text.split(";"))):
        server = words.pop(0) if words and words[0] in SERVERS else ""
        steps.append(Step(verb, server, tuple(words)))
    return steps


def show(steps: Sequence[Step]) -> str:
    """Return the text of a sequence."""
    return "; ".join(map(str, steps))


_USUAL_SETTINGS = {
    "": 50,
    "aof": 14,
    "no-save": 7,
    "aof no-save": 5,
    "always": 3,
    "aof always": 2,
    "rewrites": 6,
    "aof rewrites": 1,
    "disk-sync": 2,
    "diskless-load": 2,
    "no-journal": 3,
    "no-guard": 1,
    "no-protection": 1,
    "no-journal no-guard no-protection": 1,
    "aof no-journal no-guard no-protection": 1,
}
_CLIENT = {"write": 12, "delete oldest": 3, "delete newest": 2, "flush": 2, "wait": 1}
_ROUTINE = {"save @": 4, "bgsave @": 2, "bgsave @ busy": 2, "rewrite @": 1, "stop @": 8}
_CONFIG = {"set @ aof": 2, "unset @ aof": 2, "set @ no-save": 1, "unset @ no-save": 1}
_WHILE_UP = {
    "kill @": 9,
    "nosave @": 4,
    "backup @": 5,
    "restore @ snapshot %": 1,
    "remove @ snapshot": 0.3,
    "remove @ journal": 0.3,
    "remove @ endings": 0.3,
    "chown @": 0.5,
    "chmod @": 0.5,
    "fill @": 1.5,
}
_WHILE_DOWN = {
    "backup @": 2,
    "restore @ snapshot %": 4,
    "restore @ aof %": 1,
    "restore @ folder %": 2,
    "restore @ overlay %": 1,
    "remove @ snapshot": 1,
    "remove @ journal": 1,
    "remove @ dumps": 0.5,
    "remove @ rdbs": 0.5,
    "remove @ endings": 1,
    "remove @ aof": 1,
    "remove @ folder": 2,
    "move @ %": 3,
    "chown @": 1.5,
    "chmod @": 0.5,
    "fill @": 0.5,
}
"""``@`` stands for a server, and ``%`` for one of ``TOOLS``."""

_HABITS = {
    "save @; backup @; write; kill @; restore @ snapshot %": 2,
    "save @; backup @; delete oldest; nosave @; restore @ snapshot %": 0.5,
    "write; kill @; remove @ snapshot": 0.5,
    "save @; write; kill @; move @ %": 1,
    "save @; write; kill @; start @; flush": 0.5,
}
"""Whole routines, which single steps would seldom form by chance."""
_EMPTIED_PRIMARY = "stop {1}; stop {0}; remove {0} folder; start {0}; write; start {1}"


class _Generator:
    """Draws steps that mostly make sense, from a rough idea of the servers' states."""

    def __init__(self, seed: int, *, is_simulated: bool) -> None:
        self.rng = random.Random(seed)
        self.is_simulated = is_simulated
        self.names = list(SERVERS[: self.rng.choice((1, 2, 2))])  # the primary is first
        self.is_routine = self.rng.random() < 0.1
        common = self.draw(_USUAL_SETTINGS)
        self.settings = {
            name: common if self.rng.random() < 0.8 else self.draw(_USUAL_SETTINGS)
            for name in self.names
        }
        self.up: set[str] = set()
        self.undo: list[str] = []  # the steps that end a full disk or an absence
        self.steps: list[Step] = []

    def draw(self, weights: dict[str, float]) -> str:
        return self.rng.choices(list(weights), list(weights.values()))[0]

    def add(self, text: str) -> None:
        (step,) = parse(text)
        self.steps.append(step)
        if text in self.undo:
            self.undo.remove(text)
        match step.verb:
            case "start":
                self.up.add(step.server)
            case "stop" | "nosave" | "kill" | "cut":
                self.up.discard(step.server)
            case "fill":
                self.undo.append(f"free {step.server}")
            case "away":
                self.undo.append("back")
            case "failover" if "back" not in self.undo:
                self.names.reverse()

    def start(self, name: str) -> str:
        if not self.is_routine and self.steps and self.rng.random() < 0.2:
            self.settings[name] = self.draw(_USUAL_SETTINGS)
        return f"start {name} {self.settings[name]}"

    def next_steps(self) -> list[str]:
        name = self.names[0] if self.rng.random() < 0.7 else self.names[-1]
        weights: dict[str, float] = dict.fromkeys(self.undo, 6)
        if self.names[0] in self.up:
            weights |= _CLIENT
        if name in self.up:
            weights |= _ROUTINE | _CONFIG | ({} if self.is_routine else _WHILE_UP)
        else:
            weights |= {"start @": 18} | ({} if self.is_routine else _WHILE_DOWN)
        if not any(step.verb == "backup" for step in self.steps):
            weights = {text: share for text, share in weights.items() if "restore" not in text}
        if name in self.up and not self.is_routine:
            weights |= _HABITS | ({} if self.is_simulated else {"guest @": 4})
        if len(self.up) == 2 and not self.is_routine:
            weights[_EMPTIED_PRIMARY.format(*self.names)] = 1
        if self.is_simulated and not self.is_routine:
            weights["cut @"] = 6 if name in self.up else 1
        if len(self.names) == 2:
            weights |= {"failover": 2} | ({} if "back" in self.undo else {"away": 4})
        text = self.draw(weights).replace("@", name).replace("%", self.rng.choice(TOOLS))
        return [
            self.start(step.server) if step.verb == "start" else str(step) for step in parse(text)
        ]


def generate(seed: int, *, is_simulated: bool = True) -> list[Step]:
    """Return a sequence at whose end all servers run, so that its effects show."""
    generator = _Generator(seed, is_simulated=is_simulated)
    for name in generator.names:
        generator.add(generator.start(name))
    generator.add("write")
    for _ in range(generator.rng.randint(3, 14)):
        for text in generator.next_steps():
            generator.add(text)
    last = [
        *generator.undo,
        *(generator.start(n) for n in generator.names if n not in generator.up),
    ]
    generator.rng.shuffle(last)
    for text in last:
        generator.add(text)
    return generator.steps
