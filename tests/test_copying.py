"""Copies in steps give what Python's own copies give."""

import itertools

import pytest

from pyredis.base import copying

DATA = b"0123456789"


@pytest.fixture(autouse=True)
def _small_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(copying, "STEP_BYTES", 3)


def test_to_bytes() -> None:
    for kind, size in itertools.product((bytes, bytearray, memoryview), range(len(DATA))):
        copy = copying.to_bytes(kind(DATA[:size]))
        assert type(copy) is bytes
        assert copy == DATA[:size]


def test_overwrite() -> None:
    old = b"abcde"
    for offset, size in itertools.product(range(len(old) + 1), range(len(DATA))):
        buffer = bytearray(old)
        copying.overwrite(buffer, offset, DATA[:size])
        assert buffer == old[:offset] + DATA[:size] + old[offset + size :]
