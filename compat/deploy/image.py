"""Executes the Containerfile without a container engine, for the pods of ``kubernetes.py``.

Every instruction that affects those pods is executed or recorded; an unknown one is an error. This
host's /usr and Python stand in for the base image. The build is offline, from cached wheels.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import string
import sys
import tomllib
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

from compat import environments
from compat.deploy.checks import Failed, run
from compat.deploy.sandbox import FILES, SCRATCH, Context, add_base, bind
from compat.environments import ROOT

_LAYERS: Final = ("opt/pyredis", "etc/pyredis", "data")  # all that the image adds to its base


@dataclass
class Image:
    """The files and the metadata of an image. Without ``folder`` it is only the base."""

    folder: Path | None = None
    user: str = "0:0"
    workdir: str = "/"
    env: dict[str, str] = field(default_factory=lambda: Context(Path()).env)

    def container(self, name: str) -> Context:
        """Create a root directory with this image."""
        root = SCRATCH / "roots" / name
        root.mkdir(parents=True)
        add_base(root)
        if self.folder is not None:
            bind(self.folder / "opt/pyredis", root / "opt/pyredis")
            run("cp", "-a", self.folder / "etc/pyredis", root / "etc")
            run("cp", "-a", self.folder / "data", root)
        return Context(root, "", self.user, self.workdir, dict(self.env))


def download_wheels() -> Path:
    """Download what the build installs, unless it is cached; return the folder."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())
    packages = [
        *project["build-system"]["requires"],
        *project["project"]["dependencies"],
    ]
    (extras,) = re.findall(r"'\.\[(.+)\]'", (ROOT / "deploy/Containerfile").read_text())
    for extra in extras.split(","):
        packages += project["project"]["optional-dependencies"][extra]
    return environments.wheels(f"image-wheels-{sys.implementation.cache_tag}", packages)


def _instructions() -> Iterator[tuple[str, str]]:
    text = re.sub(r"(?m)^#.*\n|\\\n", "", (FILES / "Containerfile").read_text())
    for line in filter(None, text.splitlines()):
        keyword, _, rest = line.partition(" ")
        yield keyword, rest


def build(folder: Path) -> None:
    """Execute the Containerfile, and store the image in ``folder``. Raises Failed."""
    stages: dict[str, Context] = {}
    stage, image = Context(Path()), Image()
    offline = {"PIP_NO_INDEX": "1", "PIP_FIND_LINKS": "/base/wheels"}
    for keyword, rest in _instructions():
        if keyword == "FROM":
            image = Image(folder)
            stage = stages[rest.split()[-1]] = Image().container(f"stage-{len(stages)}")
            bind(download_wheels(), stage.path("/base/wheels"))
        elif keyword == "WORKDIR":
            stage.folder = image.workdir = rest
            stage.path(rest).mkdir(exist_ok=True)
        elif keyword == "COPY":
            _copy(rest.split(), stage, stages)
        elif keyword == "RUN":
            replace(stage, user=image.user, env=image.env | offline).run("sh", "-c", rest)
        elif keyword == "ENV":
            name, _, value = rest.partition("=")
            image.env[name] = string.Template(value).substitute(image.env)
        elif keyword == "USER":
            image.user = rest
        elif keyword not in ("EXPOSE", "VOLUME", "CMD", "HEALTHCHECK"):
            raise Failed(f"The instruction {keyword} is not supported here")
    for name in _LAYERS:
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        run("cp", "-a", stage.path(f"/{name}"), folder / name)
    (folder / "image.json").write_text(json.dumps(vars(image), default=os.fspath))


def load(folder: Path) -> Image:
    """Return the image that ``build`` has stored in ``folder``."""
    return Image(**json.loads((folder / "image.json").read_text()) | {"folder": folder})


def _copy(words: list[str], stage: Context, stages: dict[str, Context]) -> None:
    origin = stages[words.pop(0).removeprefix("--from=")] if words[0].startswith("--") else None
    *sources, target = words
    ignored = None if origin else shutil.ignore_patterns("__pycache__")  # as in .dockerignore
    for name in sources:
        source = origin.path(name) if origin else ROOT / name
        if source.is_dir():
            shutil.copytree(source, stage.path(target), symlinks=True, ignore=ignored)
        else:
            shutil.copy(source, stage.path(target))
