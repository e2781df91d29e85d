"""Converting the values of documents for an index."""

import pytest

from pyredis.modules.search.documents import InvalidValue, as_position


@pytest.mark.parametrize("text", ["10,20", "10 20", "10, 20", "+1e1,20.0"])
def test_a_position_is_two_numbers(text: str) -> None:
    assert as_position(text) == (10, 20)
    assert as_position(text.encode()) == (10, 20)


@pytest.mark.parametrize(
    "text",
    ["1_0,2_0", "\N{ARABIC-INDIC DIGIT ONE},2", "1\N{NO-BREAK SPACE}2", "nan,2", "1,", "1,2,3"],
)
def test_other_text_is_not_a_position(text: str) -> None:
    for value in (text, text.encode()):
        with pytest.raises(InvalidValue, match="Invalid geo string"):
            as_position(value)
