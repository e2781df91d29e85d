"""The variables of ``pyredis_env``, and a pytest plugin that stops the run if one is redirected.

A ``.env`` file or a settings module may overwrite such a variable. The tests would then use, and
perhaps flush, the developer's own Redis. PYTEST_DONT_REWRITE
"""

from __future__ import annotations

import contextlib
import os
from urllib.parse import urlsplit

import pytest


class Environment:
    """Sets the variables, and checks them after each step of pytest's start and collection."""

    def __init__(self) -> None:
        self._expected: dict[str, str] = {}  # the server that each variable has to name
        self._suspect = "A plugin"  # what has run since the last check

    def export(self, config: pytest.Config, url: str) -> None:
        """Set the variables until the end of the run. Raises pytest.UsageError for a bad line."""
        patches = pytest.MonkeyPatch()
        config.add_cleanup(patches.undo)
        for line in config.getini("pyredis_env"):
            name, value = _variable(line, url)
            patches.setenv(name, value)
            is_constant = "=" in line and "{" not in line
            if not is_constant:
                self._expected[name] = _server_in(value)

    def pytest_load_initial_conftests(self) -> None:
        """Check after plugins such as pytest-env, but before any conftest is imported."""
        self._check()
        self._suspect = "A plugin or a conftest"

    def pytest_collectstart(self, collector: pytest.Collector) -> None:
        """Check before each module is imported, and so after the one before it."""
        self._check()
        if isinstance(collector, pytest.Module):
            self._suspect = f"Importing {collector.nodeid}"
        else:
            self._suspect = "A plugin or a conftest"

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtestloop(self) -> None:
        """Check for the last time. A fixture or a test may change a variable on purpose."""
        self._check()

    def _check(self) -> None:
        for name, expected in self._expected.items():
            found = _server_in(os.environ.get(name, ""))
            if found != expected:
                change = f"pointed {name} at {found}" if found else f"cleared {name}"
                raise pytest.UsageError(
                    f"{self._suspect} has {change}, but pyredis_env has set it to {expected}. "
                    "The tests could change the data of another server. Let a .env file or your "
                    f"settings set {name} only if it is unset, or remove it from pyredis_env."
                )


def _server_in(value: str) -> str:
    """Return the part of a variable that selects a server: no database and no password."""
    if "://" in value:
        with contextlib.suppress(ValueError):
            parts = urlsplit(value)
            value = f"{parts.hostname}:{parts.port or 6379}" if parts.hostname else parts.path
    return value.rpartition("@")[2].replace("localhost", "127.0.0.1")


def _variable(line: str, url: str) -> tuple[str, str]:
    """Return the name and the value for a line of ``pyredis_env``.

    A line is ``NAME``, which gets the URL, or ``NAME=text`` with ``{url}``, ``{host}`` or
    ``{port}``. There, the URL has no database, so that one can follow.
    """
    parts = urlsplit(url)
    fields = {"url": f"{parts.scheme}://{parts.netloc}", "host": parts.hostname}
    name, has_text, text = (part.strip() for part in line.partition("="))
    with contextlib.suppress(LookupError, ValueError):
        if name.isidentifier():
            return name, text.format(**fields, port=parts.port or 6379) if has_text else url
    raise pytest.UsageError(
        f"A line of pyredis_env looks like REDIS_URL or BROKER={{url}}/1, not {line!r}."
    )
