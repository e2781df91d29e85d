"""A sample of the power-loss simulation, and proof that it detects durability violations."""

import pytest

from pyredis.persistence.aof import syntax as aof_load
from pyredis.server.inmemory.disk import SimOutput
from tests.soak import powerloss

CHUNK = 50


@pytest.mark.slow
@pytest.mark.parametrize("first", range(0, 4 * CHUNK, CHUNK))
def test_durable_writes_survive_power_losses(first: int) -> None:
    starts, _ = powerloss.run(range(first, first + CHUNK))
    assert starts == CHUNK * powerloss.LIVES


def test_missing_fsync_is_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(SimOutput, "sync", lambda self: None)
    with pytest.raises(BaseException) as caught:
        powerloss.run(range(CHUNK))
    assert any(note.startswith("seed ") for note in caught.value.__notes__)


@pytest.mark.slow
def test_reader_that_trusts_lengths_is_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    """Zeros in place of an argument's CRLF must not be accepted as its end."""
    honest = aof_load.parse_item

    def trusting(data: bytes, at: int) -> tuple[list[bytes], int]:
        return honest(data[:at] + data[at:].replace(b"\0\0", b"\r\n"), at)

    monkeypatch.setattr("pyredis.persistence.aof.loading.parse_item", trusting)
    with pytest.raises(BaseException):  # noqa: B017  whatever it comes to
        powerloss.run(range(4 * CHUNK))
