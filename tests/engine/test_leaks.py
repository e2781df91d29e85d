"""Errors create no reference cycles: the locals of the failing frame are freed immediately."""

import gc

import pytest

from pyredis.commands.table import command_table
from pyredis.server.inmemory.disk import SimDisk
from tests.soak.leaks import DATA, failing
from tests.support.simserver import SimServer


@pytest.mark.slow
def test_failing_requests_leave_no_cycles() -> None:
    server = SimServer(SimDisk())
    client = server.client
    for request in DATA:
        client(*request)
    groups = list(failing(command_table()))
    failed = 0
    gc.collect()
    gc.disable()
    try:
        for _ in range(2):  # the first round fills the caches
            failed = 0
            gc.collect()
            for group in groups:
                for request in group:
                    client.send(*request)
                failed += b"\r\n-" in b"\r\n" + client.take()
                assert not client.session.closing, group
                assert client.session.blocked is None, group
        left = gc.collect()
    finally:
        gc.enable()
    assert failed > 1000
    assert left < 100, "fewer than one object per ten errors"
