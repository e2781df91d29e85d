"""Passwords never appear in MONITOR or the slow log, even in malformed requests."""

import pytest

from tests.support import EngineClient

MIGRATE = "MIGRATE 127.0.0.1 1 a 0 100"
REQUESTS = [
    "AUTH hunter2", "AUTH joe hunter2", "AUTH joe hunter2 more", "auth joe more hunter2",
    "HELLO 3 AUTH joe hunter2", "HELLO 4 AUTH joe hunter2", "HELLO x AUTH joe hunter2",
    "HELLO 3 FOO AUTH joe hunter2", "HELLO 3 SETNAME a AUTH hunter2", "HELLO AUTH joe hunter2",
    "HELLO 3 SETNAME auth joe hunter2", "hello 3 auth joe hunter2 setname",
    f"{MIGRATE} AUTH hunter2", f"{MIGRATE} FOO AUTH hunter2", f"{MIGRATE} AUTH2 joe hunter2",
    f"{MIGRATE} KEYS b AUTH hunter2", f"{MIGRATE} COPY auth2 hunter2", "MIGRATE h p k AUTH hunter2",
    "CONFIG SET requirepass hunter2", "CONFIG SET hz 10 requirepass hunter2 x",
    "CONFIG SET hz requirepass hunter2", "CONFIG SET requiredpass hunter2",
    "CONFIG SET masterauth hunter2 masterauth hunter2", "CONFIG SET tls-key-file-pass hunter2",
    "CONFIG SET nonsense 1 MasterAuth hunter2",
    "ACL SETUSER joe on >hunter2", "ACL SETUSER joe +nonsense >hunter2", "ACL SETUSER >hunter2 x",
    "ACL DRYRUN default AUTH hunter2", "ACL DRYRUN nobody CONFIG SET requirepass hunter2",
    "COMMAND GETKEYS AUTH hunter2", f"COMMAND GETKEYS {MIGRATE} AUTH hunter2",
    f"COMMAND GETKEYSANDFLAGS {MIGRATE} NONSENSE AUTH2 joe hunter2",
    "COMMAND GETKEYS COMMAND GETKEYS ACL SETUSER joe hunter2",
]  # fmt: skip


@pytest.mark.parametrize("request_", REQUESTS)
@pytest.mark.parametrize("in_transaction", [False, True])
def test_passwords_are_redacted(client: EngineClient, request_: str, in_transaction: bool) -> None:
    client("CONFIG", "SET", "slowlog-log-slower-than", 0)
    client("SET", "a", 1)
    monitor = client.another()
    monitor("MONITOR")
    other = client.another()
    if in_transaction:
        other("MULTI")
    other.send(*request_.split())
    if in_transaction:
        other.send("EXEC")
    output = monitor.take() + repr(client.engine.logs.slow.calls).encode()
    assert b"(redacted)" in output
    assert b"hunter2" not in output


def test_other_arguments_are_not_redacted(client: EngineClient) -> None:
    client("CONFIG", "SET", "slowlog-log-slower-than", 0)
    client("CONFIG", "SET", "hz", "12", "requirepass", "x", "port", "1")
    shown = client.engine.logs.slow.calls[0].argv
    assert shown[2:] == (b"hz", b"12", b"requirepass", b"(redacted)", b"port", b"1")
