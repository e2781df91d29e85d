"""The pure and compiled builds behave alike, and an impossible build explains why."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

from pyredis.base.compiling import docstring, size_of
from pyredis.commands.data import strings
from pyredis.data.structures.hashes import Hash
from pyredis.data.structures.lists import List
from tests.support import ROOT


def test_a_handler_has_its_docstring() -> None:
    assert docstring(strings.get) == "Returns the string value of a key."


def test_sizes_are_those_of_pure_python() -> None:
    for value, count in ((List(), 3), (Hash(), 5)):
        twin = type("Twin", (), {"__slots__": tuple("abcde"[:count])})
        assert size_of(value) == sys.getsizeof(twin())
    assert size_of([1, 2]) == sys.getsizeof([1, 2])


def test_missing_compiler_is_reported_in_one_sentence() -> None:
    pytest.importorskip("setuptools")
    end = subprocess.run(
        [sys.executable, "setup.py", "--version"],
        cwd=ROOT,
        env=os.environ | {"PYREDIS_COMPILE": "1", "CC": "no-such-cc -pthread"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert end.returncode == 1
    (line,) = end.stderr.splitlines()
    assert "needs a C compiler (no-such-cc was not found)" in line
