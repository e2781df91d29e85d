"""A planned failover between two processes causes no errors in an unmodified client library."""

from __future__ import annotations

import threading
from typing import Any

import pytest
import redis

from pyredis.local import free_port
from tests.sentinel.groups import DATA, OURS, Process, new_process, until

HOSTS = ("127.0.0.1", "127.0.0.2")
WRITERS = 4


@pytest.fixture
def pair(tmp_path: Any) -> Any:
    """A primary and its replica, on the same port of two addresses."""
    try:
        port = free_port(HOSTS)
    except OSError:
        pytest.skip("this machine has one loopback address only")
    nodes = []
    for host in HOSTS:
        lines = ['save ""', f"replica-announce-ip {host}", "repl-diskless-sync-delay 0"]
        lines += [f"replicaof {HOSTS[0]} {port}"] if nodes else []
        nodes.append(new_process(DATA[OURS], tmp_path / host, host, port, lines))
    for each in nodes:
        each.launch()
    try:
        for each in nodes:
            each.wait_until_ready()
        yield nodes
    finally:
        for each in nodes:
            each.close()


def is_replica(node: Process) -> bool:
    """Return whether the node is a replica whose link is up."""
    role = node("ROLE")
    return bool(role[0] == b"slave" and role[3] == b"connected")


@pytest.mark.slow
def test_planned_failovers_cause_no_client_errors(pair: list[Process]) -> None:
    primary, replica = pair
    until(lambda: is_replica(replica), 20)
    is_over = threading.Event()
    written = [0] * WRITERS
    errors: list[redis.RedisError] = []
    shared = redis.Redis(primary.host, primary.port)

    def write(number: int) -> None:
        client = shared if number % 2 else redis.Redis(primary.host, primary.port)
        while not is_over.is_set():
            try:
                client.set(f"key-{number}", written[number] + 1)
                written[number] += 1
            except redis.RedisError as error:
                errors.append(error)

    threads = [threading.Thread(target=write, args=(number,)) for number in range(WRITERS)]
    for each in threads:
        each.start()
    try:
        for _ in range(3):
            before = list(written)
            until(lambda before=before: all(map(int.__gt__, written, before)), 20, "all write")
            assert primary("FAILOVER") == b"OK"
            until(lambda node=primary: is_replica(node), 20, "it has handed over")
            primary, replica = replica, primary
        before = list(written)
        until(lambda: all(map(int.__gt__, written, before)), 20, "all go on")
    finally:
        is_over.set()
        for each in threads:
            each.join()
    assert errors == []
    assert [int(primary("GET", f"key-{number}")) for number in range(WRITERS)] == written
