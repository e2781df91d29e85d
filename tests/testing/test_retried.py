"""``retried`` repeats an operation after a connection error, but hides no failed assertion."""

import pytest

from pyredis.testing import retried


def test_an_assertion_is_not_hidden_by_a_failed_clean_up() -> None:
    calls = []

    def operation() -> None:
        calls.append(None)
        try:
            assert len(calls) > 1
        finally:
            if len(calls) == 1:
                raise ConnectionResetError

    with pytest.raises(ConnectionResetError) as raised:
        retried(operation)
    assert isinstance(raised.value.__context__, AssertionError)
