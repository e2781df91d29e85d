"""The one server of a pytest session, whose URL is known before a program imports its settings."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator, Mapping
from typing import Any, Final
from unittest import mock
from urllib.parse import urlsplit

from pyredis.testing.directives import config_text, parse_lines, settings_of
from pyredis.testing.errors import UsageError
from pyredis.testing.server import Server

_OF_THE_URL: Final = frozenset("requirepass tls host bind port unixsocket".split())


class SessionServer(Server):
    """A server that outlives tests. ``lines`` are those of the option ``pyredis_config``."""

    def __init__(self, lines: list[str]) -> None:
        super().__init__(config=parse_lines(lines))
        self._config_text = self._node.config_text

    def close(self) -> None:
        """Stop the server until the end of this test; the next ones still need it."""
        self.kill()
        self.faults.check()

    @contextlib.contextmanager
    def for_test(
        self,
        *,
        password: str | None = None,
        users: Mapping[str, str] | None = None,
        config: Mapping[str, Any] | None = None,
        seed: int | None = None,
        **directives: Any,
    ) -> Iterator[Server]:
        """Reset the server, with the options of a test's markers, and end its faults afterwards."""
        given = {**(config or {}), **directives}
        if fixed := given.keys() & _OF_THE_URL or (password and {"password"}):
            raise UsageError(
                f"A test cannot set {min(fixed)!r} of the session's server; use pyredis_config."
            )
        text = self._config_text + config_text(settings_of(None, users, given))
        is_same, self._node.config_text = text == self._node.config_text, text
        self._order.given_seed = seed
        self.reset(keep_connections=is_same)
        try:
            yield self
        finally:
            # The fixtures that outlive the test may need the server, and real time.
            self.faults.clear()
            self.time.rewind()
            if not self._node.is_up:
                self.restart()


def export(lines: list[str], url: str, cleanup: contextlib.ExitStack) -> None:
    """Set the environment variables of the option ``pyredis_env``, until ``cleanup`` closes.

    A line is ``NAME``, which gets the URL, or ``NAME=text`` with ``{url}``, ``{host}`` or
    ``{port}``. There, the URL has no database, so that one can follow.
    """
    parts = urlsplit(url)
    fields = {"url": f"{parts.scheme}://{parts.netloc}", "host": parts.hostname}
    variables = {}
    for line in lines:
        name, has_text, text = (part.strip() for part in line.partition("="))
        try:
            if not name.isidentifier():
                raise ValueError
            variables[name] = text.format(**fields, port=parts.port or 6379) if has_text else url
        except (LookupError, ValueError):
            raise UsageError(
                f"A line of pyredis_env looks like REDIS_URL or BROKER={{url}}/1, not {line!r}."
            ) from None
    cleanup.enter_context(mock.patch.dict(os.environ, variables))
