"""The imports that the programs in the tests of the fault search share."""

import textwrap

HEADER = """
import asyncio, contextlib, itertools, socket, threading, time, unittest, uuid
from concurrent.futures import ThreadPoolExecutor
import pytest, redis
from pyredis.testing import FakeRedis, Server, no_faults, retried
fault_search = pytest.mark.pyredis_fault_search(strict={strict})
"""


def source_of(text: str, *, strict: bool = False) -> str:
    """Return a module with the indented tests of ``text``, and a default for their markers."""
    return HEADER.format(strict=strict) + textwrap.dedent(text)
