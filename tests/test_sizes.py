"""The computed sizes of objects are those that the interpreter reports."""

import sys

import pytest

from pyredis.base.sizes import size_of
from pyredis.data.structures.hashes import Hash
from pyredis.data.structures.lists import List


@pytest.mark.parametrize("value", [List(), Hash(), [1, 2]], ids=["List", "Hash", "list"])
def test_size_is_the_real_one(value: object) -> None:
    assert size_of(value) == sys.getsizeof(value)
