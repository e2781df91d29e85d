"""Non-overlapping prefixes, compared with a linear search of a list."""

from hypothesis import given
from hypothesis import strategies as st

from pyredis.data.structures.prefixes import Prefixes

words = st.binary(max_size=6).map(lambda data: bytes(byte % 3 for byte in data))


@given(st.lists(words, max_size=30), st.lists(words, max_size=30))
def test_prefixes_behave_like_a_list(offered: list[bytes], asked: list[bytes]) -> None:
    prefixes, model = Prefixes(), list[bytes]()
    for word in offered:
        alike = sorted(each for each in model if each.startswith(word) or word.startswith(each))
        assert prefixes.overlap(word) == (alike[0] if alike else None)
        if not alike:
            prefixes.add(word)
            model.append(word)
    prefixes._check()
    assert list(prefixes) == sorted(model)
    assert len(prefixes) == len(model)
    for word in asked:
        assert prefixes.of(word) == next((each for each in model if word.startswith(each)), None)
    for word in model[::2]:
        prefixes.remove(word)
    assert list(prefixes) == sorted(model[1::2])


def test_many_prefixes_behave_like_a_few() -> None:
    members = [b"%04d:" % number for number in range(1200)]
    prefixes = Prefixes(reversed(members))
    prefixes.remove(b"0007:")
    assert list(prefixes) == members[:7] + members[8:]
    assert (prefixes.of(b"1100:x"), prefixes.of(b"0007:x")) == (b"1100:", None)
    assert prefixes.overlap(b"11") == b"1100:"
