"""Fixtures that provide recorded servers, which the tests start themselves."""

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from pyredis.base.bug_log import BUG_REPORT
from tests.support.recorded import RecordedServer, running_recorder


@pytest.fixture(scope="session")
def recorder() -> Iterator[Callable[..., None]]:
    """The process from which all recorded servers are forked."""
    with running_recorder() as request:
        yield request


def _new_server(recorder: Callable[..., None], folder: Path) -> Iterator[RecordedServer]:
    server = RecordedServer(recorder, folder)
    yield server
    server.kill()
    assert BUG_REPORT not in server.log
    assert "Traceback" not in server.log


@pytest.fixture
def server(recorder: Callable[..., None], tmp_path: Path) -> Iterator[RecordedServer]:
    """A server with an empty disk."""
    yield from _new_server(recorder, tmp_path / "server")


@pytest.fixture
def peer(recorder: Callable[..., None], tmp_path: Path) -> Iterator[RecordedServer]:
    """A second one."""
    yield from _new_server(recorder, tmp_path / "peer")


@pytest.fixture(scope="module")
def shared(
    recorder: Callable[..., None], tmp_path_factory: pytest.TempPathFactory
) -> Iterator[RecordedServer]:
    """One for a whole module, since a start costs more than most tests."""
    yield from _new_server(recorder, tmp_path_factory.mktemp("shared"))
