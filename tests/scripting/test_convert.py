"""The conversion of Lua's values to the arguments of a command."""

from itertools import product
from math import inf, nan

from pyredis.scripting.convert import arguments


def test_the_text_of_an_argument_does_not_depend_on_the_one_before_it() -> None:
    values = [0, 0.0, -0.0, 1, 1.0, 1.5, 2**63, 2.0**63, inf, nan, -nan, b"1.5"]
    for first, second in product(values, repeat=2):
        assert arguments((first, second)) == arguments((first,)) + arguments((second,))
    assert arguments((1.0, True)) is None
