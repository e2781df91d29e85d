"""The directive ``ha-extensions``, which selects optional changes to Redis' failover algorithms.

With ``none``, the default, Sentinel and the cluster run Redis' algorithms as they are. An
*extension* changes them for one situation in which Redis loses data or stays down. Every process
accepts every name and uses those of its own kind, so that one value serves a whole group.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from pyredis.config.kinds import ConfigError, Kind

SENTINEL: Final[tuple[str, ...]] = (
    "best-copy",
    "early-demotion",
    "addresses",
)
"""The modules in ``sentinel/extensions/``."""

CLUSTER: Final[tuple[str, ...]] = (
    "fast-detection",
    "open-slots",
    "keep-keys",
    "addresses",
    "full-disk",
)
"""The modules in ``cluster/extensions/``."""

ALL: Final = frozenset((*SENTINEL, *CLUSTER))


def check_registered(package: str, names: Iterable[str], implemented: Iterable[str]) -> None:
    """Raise ImportError unless a package implements exactly the ``names`` that it has here.

    Both lists are needed: every process accepts all names, but imports only its own package. An
    extension that is in only one of them would never be called.
    """
    known, attached = set(names), set(implemented)
    if missing := attached - known:
        place = f"its name to {package.upper()} in pyredis/config/ha_extensions.py"
    elif missing := known - attached:
        place = f"its class to EXTENSIONS in {package}/extensions/__init__.py"
    else:
        return
    raise ImportError(f"the extension '{min(missing)}' is not registered: add {place}")


def parse(text: str) -> frozenset[str]:
    """Return the names that ``all``, ``none`` or ``NAME,...`` selects. Raises ConfigError."""
    text = text.lower()
    if text in ("all", "none"):
        return ALL if text == "all" else frozenset()
    names = frozenset(text.split(","))
    if not names <= ALL:
        raise ConfigError(
            f"no extension is named '{min(names - ALL)}'; the value must be 'all', 'none', or some "
            f"of these, separated by commas: {', '.join(sorted(ALL))}"
        )
    return names


def show(names: frozenset[str]) -> str:
    """Return the text that ``parse`` turns into ``names``."""
    return "all" if names == ALL else ",".join(sorted(names)) or "none"


class Extensions(Kind[frozenset[str]]):
    """A set of extensions, as the value of a directive."""

    def parse(self, words: Sequence[str], current: frozenset[str]) -> frozenset[str]:
        return parse(words[0])

    def show(self, value: frozenset[str]) -> str:
        return show(value)
