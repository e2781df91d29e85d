"""The directive ``ha-extensions``, which selects changes to Redis' failover algorithms.

The default is ``all``. With ``none``, Sentinel and the cluster run Redis' algorithms unchanged. An
*extension* changes them for one situation in which Redis loses data or stays down. Every process
accepts every name and uses those of its own kind, so that one value serves a whole group.
"""

from collections.abc import Iterable, Sequence
from typing import Final, Literal, get_args

from pyredis.config.kinds import ConfigError, Kind

SentinelName = Literal["best-copy", "early-demotion", "addresses"]
"""The modules in ``sentinel/extensions/``."""

ClusterName = Literal["fast-detection", "open-slots", "keep-keys", "addresses", "full-disk"]
"""The modules in ``cluster/extensions/``."""

ExtensionName = Literal[SentinelName, ClusterName]

SENTINEL: Final[tuple[SentinelName, ...]] = get_args(SentinelName)
CLUSTER: Final[tuple[ClusterName, ...]] = get_args(ClusterName)
ALL: Final[frozenset[ExtensionName]] = frozenset(get_args(ExtensionName))


def check_registered(package: str, names: Iterable[str], implemented: Iterable[str]) -> None:
    """Raise ImportError unless a package implements exactly the ``names`` that it has here.

    Both lists are needed: every process accepts all names, but imports only its own package. An
    extension that is in only one of them would never be called.
    """
    known, attached = set(names), set(implemented)
    if missing := attached - known:
        place = f"its name to {package.capitalize()}Name in pyredis/config/ha_extensions.py"
    elif missing := known - attached:
        place = f"its class to EXTENSIONS in {package}/extensions/__init__.py"
    else:
        return
    raise ImportError(f"the extension '{min(missing)}' is not registered: add {place}")


def parse(text: str) -> frozenset[ExtensionName]:
    """Return the names that ``all``, ``none`` or ``NAME,...`` selects. Raises ConfigError."""
    text = text.lower()
    if text in ("all", "none"):
        return ALL if text == "all" else frozenset()
    names = frozenset(text.split(","))
    if unknown := names.difference(ALL):
        raise ConfigError(
            f"no extension is named '{min(unknown)}'; the value must be 'all', 'none', or some "
            f"of these, separated by commas: {', '.join(sorted(ALL))}"
        )
    return ALL.intersection(names)


def show(names: frozenset[ExtensionName]) -> str:
    """Return the text that ``parse`` turns into ``names``."""
    return "all" if names == ALL else ",".join(sorted(names)) or "none"


class Extensions(Kind[frozenset[ExtensionName]]):
    """A set of extensions, as the value of a directive."""

    def parse(
        self, words: Sequence[str], current: frozenset[ExtensionName]
    ) -> frozenset[ExtensionName]:
        return parse(words[0])

    def show(self, value: frozenset[ExtensionName]) -> str:
        return show(value)
