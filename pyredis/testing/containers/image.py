"""What an image's entry point does: it turns a container's settings into a server's arguments."""

from __future__ import annotations

import re
import shlex
import shutil
import warnings
from collections.abc import Mapping, Sequence
from pathlib import Path, PurePosixPath
from typing import Final, NamedTuple

from pyredis.protocol.specs.releases import NEWEST, Release
from pyredis.testing.directives import parse_version, release_for
from pyredis.testing.errors import UsageError

DATA: Final = "/data"
"""The working directory of the server in the images."""
_SERVER_TYPES: Final = {
    "redis": "redis",
    "redis-stack": "redis-stack",
    "redis-stack-server": "redis-stack",
    "valkey": "valkey",
}
_OLDEST: Final = "6.0"
_SERVERS: Final = ("redis-server", "redis-stack-server", "valkey-server")
_OPTIONS_VARIABLES: Final = {"redis-stack": "REDIS_ARGS", "valkey": "VALKEY_EXTRA_FLAGS"}
"""By server type: the variable from which its image takes more options."""


class Volume(NamedTuple):
    """A file or directory of this host, and its path in the container."""

    source: Path
    target: str
    is_writable: bool


class Mounts:
    """The places on this host of the paths in a container."""

    def __init__(self, volumes: Sequence[Volume], folder: Path) -> None:
        """Prepare the volumes; read-only ones are copied to ``folder``. Raises OSError."""
        self._places = {PurePosixPath(DATA): folder}
        for number, volume in enumerate(volumes):
            place = volume.source if volume.is_writable else folder / f"volume-{number}"
            if not volume.source.exists():
                place.mkdir(parents=True)  # Docker does that, too.
            elif not volume.is_writable:
                copy = shutil.copytree if volume.source.is_dir() else shutil.copyfile
                copy(volume.source, place)
            target = PurePosixPath(volume.target)
            self._places[target] = place
            if str(target.parent) == DATA and place.is_file():
                # The server finds a file such as dump.rdb by its name alone.
                shutil.copyfile(place, folder / target.name)

    def translate(self, word: str) -> str:
        """Return the place of a path that is in a volume, and any other word as it is."""
        path = PurePosixPath(word)
        for mount in (path, *path.parents):
            if mount in self._places:
                return str(self._places[mount] / path.relative_to(mount))
        return word


def split_command(command: str | Sequence[str]) -> list[str]:
    """Return the words of a command, which Docker takes as a string or as a list."""
    return shlex.split(command) if isinstance(command, str) else list(command)


def server_arguments(image: str, command: Sequence[str], variables: Mapping[str, str]) -> list[str]:
    """Return the arguments with which pyredis stands in for a container. Raises UsageError."""
    repository, _, _digest = image.partition("@")
    name, _, tag = PurePosixPath(repository).name.partition(":")
    if name not in _SERVER_TYPES:
        raise UsageError(
            f"pyredis stands in for the images {', '.join(_SERVER_TYPES)}, not {image!r}."
        )
    server_type = _SERVER_TYPES[name]
    arguments = _without_program(command)
    if "bitnami" in repository:
        if password := variables.get(f"{name.upper()}_PASSWORD"):
            arguments += ["--requirepass", password]
        arguments += shlex.split(variables.get(f"{name.upper()}_EXTRA_FLAGS", ""))
    elif server_type in _OPTIONS_VARIABLES:
        arguments += shlex.split(variables.get(_OPTIONS_VARIABLES[server_type], ""))
    if "--tls-port" in arguments or "--sentinel" in arguments:
        raise UsageError(
            "A RedisContainer is a data server without TLS; use Server(tls=True) or SentinelGroup."
        )
    release = _release(tag, server_type)
    if release is not NEWEST:
        arguments += ["--announced-version", release.name]
    return arguments


def _release(tag: str, server_type: str) -> Release:
    """Return the release for a tag such as 7.2-alpine; the newest for one without a number."""
    found = re.match(r"\d+(\.\d+)?", tag)
    version = found[0] if found else None
    if version and parse_version(version)[0] < parse_version(_OLDEST)[0]:
        # Suites that repeat their tests for several images often include such a one.
        message = f"pyredis announces Redis {_OLDEST}, its oldest version, in place of {tag}."
        warnings.warn(message, stacklevel=1)
        version = _OLDEST
    return release_for(version, server_type)


def _without_program(command: Sequence[str]) -> list[str]:
    """Return the server's arguments in a command, which may omit the program. Raises UsageError."""
    if not command or command[0].startswith("-") or command[0].endswith(".conf"):
        return list(command)
    program, *arguments = command
    if PurePosixPath(program).name not in _SERVERS:
        raise UsageError(f"The command of a RedisContainer must be redis-server, not {program!r}.")
    return arguments
