"""The imports that the programs in the tests of the fault search share."""

from __future__ import annotations

import textwrap

HEADER = """
import asyncio, contextlib, itertools, socket, threading, time, unittest, uuid
from concurrent.futures import ThreadPoolExecutor
import pytest, redis
from pyredis.testing import FakeRedis, Server, no_faults, retried
fault_search = pytest.mark.pyredis_fault_search
"""


def source_of(text: str) -> str:
    """Return a module with the indented tests of ``text``."""
    return HEADER + textwrap.dedent(text)
