"""Which commands Redis has, and which facts of their specs are compared.

The commands and their releases are taken from pyredis' declarations. Real servers check those:
``tests/protocol/specs/test_specs.py`` asks Redis 8.8, ``tests/compat/test_newer_servers.py`` asks
Valkey 9.1, and ``compat/recording/`` has the COMMAND DOCS of Redis 8.12.

pyredis has its own wording of the documentation, so only the versions in a command's history and
the formulas in its complexity are compared. Subcommands are compared under their own names.
Valkey's options are left out.
"""

import re
from functools import cache
from typing import Any, Final

from compat.environments import reference_release
from pyredis.cluster.server.commands import command_table
from pyredis.protocol.specs.registry import Spec
from pyredis.protocol.specs.releases import Release

_OWN_COMMAND: Final = "CLUSTER WHY"
_INFO_FIELDS: Final = "name arity flags first last step categories tips key_specs".split()
FORMULA: Final = re.compile(rb"O\((?:[^()]|\([^()]*\))*\)")
_NEWER_FLAGS: Final = (b"script_runner", b"incomplete")  # 8.12 has them on more commands
_NOT_COMPARED: Final = {
    "bgsave": ("arguments", "history"),  # Valkey's CANCEL turns the argument into a choice
    "cluster|replicate": ("arguments", "arity"),  # and so does its NO ONE
    "script|debug": ("arity",),  # Valkey's clients also name the engine
    "xadd": ("history",),  # that of Redis omits IDMP, which its arguments date
}


def declared() -> list[Spec]:
    """Return the specs of the commands that pyredis shares with Redis or Valkey.

    Of the modules, only vector sets count, since the others are not part of ``redis-server``.
    """
    specs = [entry.spec for entry in command_table().all(with_families=True)]
    return [
        spec
        for spec in specs
        if spec.name != _OWN_COMMAND and ("module" not in spec.flags or spec.group == "vectorset")
    ]


def in_reference() -> frozenset[str]:
    """Return the names of the commands that the reference has."""
    return _in_release(reference_release())


@cache
def _in_release(release: Release) -> frozenset[str]:
    of_redis = [spec for spec in declared() if not spec.is_valkey_only]
    return frozenset(spec.name for spec in of_redis if release.has(spec.since))


def plain(reply: Any) -> Any:
    """Return a reply with dictionaries for its maps, lists for its sets, and bytes for texts."""
    if type(reply) is list:
        return [plain(item) for item in reply]
    if type(reply) is not tuple:
        return reply
    sign, content = reply[0], plain(reply[1])
    if sign == "%":
        return dict(zip(map(bytes.decode, content[::2]), content[1::2], strict=True))
    return content


def info_facts(reply: Any) -> dict[str, Any]:
    """Return the facts in the reply of COMMAND INFO for one command, in RESP3."""
    info = dict(zip(_INFO_FIELDS, plain(reply)[0], strict=False))
    for spec in info["key_specs"]:
        spec.pop("notes", None)
    if not reference_release().has("8.12"):
        for flagged in (info, *info["key_specs"]):
            flagged["flags"] = [flag for flag in flagged["flags"] if flag not in _NEWER_FLAGS]
    return _without(info, _NOT_COMPARED.get(info["name"].decode(), ()))


def docs_facts(reply: Any) -> dict[str, Any]:
    """Return the facts in the reply of COMMAND DOCS for one command, in RESP3."""
    ((name, docs),) = plain(reply).items()
    has = reference_release().has
    docs["history"] = [since for since, _ in docs.get("history", ()) if has(since.decode())]
    docs["arguments"] = _arguments(docs)
    if name == "xreadgroup" and not has("8.10"):  # Redis dates CLAIM only from then on
        docs["history"] = []
        docs["arguments"] = [_without(each, ("since",)) for each in docs["arguments"]]
    docs["complexity"] = sorted(set(FORMULA.findall(docs.get("complexity", b""))))
    own = ("complexity",) if docs["group"] == b"array" else ()  # that of another data structure
    return _without(docs, ("summary", "subcommands", *own, *_NOT_COMPARED.get(name, ())))


def _arguments(parent: dict[str, Any]) -> list[dict[str, Any]]:
    return [
        _without(each, _not_compared(each)) | {"arguments": _arguments(each)}
        for each in parent.get("arguments", ())
        if reference_release().has(each.get("since", b"0").decode())
    ]


def _not_compared(argument: dict[str, Any]) -> tuple[str, ...]:
    # Before 8.12, Redis describes a digest as an integer.
    is_mistyped = argument["name"].endswith(b"-digest") and not reference_release().has("8.12")
    return "summary", "deprecated_since", *(("type",) if is_mistyped else ())


def _without(facts: dict[str, Any], names: tuple[str, ...]) -> dict[str, Any]:
    return {name: fact for name, fact in facts.items() if name not in names}
