"""A pytest plugin that lets the suites of search libraries run without Docker and without models.

It replaces two packages. The containers of ``testcontainers`` point to the server on the port
``COMPAT_PORT``. The models of ``sentence_transformers`` count hashed words, so that texts with
common words are similar; a test that depends on the meaning of words fails.
"""

import os
import re
import sys
import zlib
from types import ModuleType
from typing import Any, Final, Self

import numpy as np

_HOST: Final = "127.0.0.1"


class Container:
    """Stands in for ``DockerCompose`` and ``RedisContainer``."""

    def __init__(self, *arguments: object, **options: object) -> None:
        self._port = int(os.environ["COMPAT_PORT"])

    def start(self) -> Self:
        return self

    def stop(self, *arguments: object) -> None:
        """Leave the server running for the next test."""

    __enter__ = start
    __exit__ = stop

    def get_service_host_and_port(self, service: str, port: int) -> tuple[str, int]:
        return _HOST, self._port

    def get_container_host_ip(self) -> str:
        return _HOST

    def get_exposed_port(self, port: int) -> int:
        return self._port


class WordHasher:
    """Stands in for ``SentenceTransformer``."""

    def __init__(self, model: str = "", **options: object) -> None:
        self._dimensions = 384 if "MiniLM" in model else 768

    def encode(self, texts: list[str], **options: object) -> Any:
        """Return a matrix with a row of length 1 for each text."""
        vectors = np.zeros((len(texts), self._dimensions), np.float32)
        for vector, text in zip(vectors, texts, strict=True):
            for word in re.findall(r"\w+", text.lower()) or [""]:
                vector[zlib.crc32(word.encode()) % self._dimensions] += 1
        return vectors / np.linalg.norm(vectors, axis=1, keepdims=True)


def _install(name: str, **members: object) -> None:
    sys.modules[name] = ModuleType(name)
    vars(sys.modules[name]).update(members)


# The suites import these in their conftest.py, before any hook of a plugin runs.
_install("testcontainers")
_install("testcontainers.compose", DockerCompose=Container)
_install("testcontainers.redis", RedisContainer=Container)
_install("sentence_transformers", SentenceTransformer=WordHasher)
