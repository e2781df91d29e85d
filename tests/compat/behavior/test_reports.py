"""The fields of INFO and other reports, compared with Redis and Valkey."""

import re
from contextlib import ExitStack
from typing import Any

import pytest

from compat import omissions
from compat.environments import reference_release
from compat.omissions import MISSING_FIELDS
from compat.wire import ReplyError, WireClient
from pyredis import local
from pyredis.protocol.resp import encode_command
from tests.compat.behavior.servers import connect, valkey_program
from tests.support import new_client

pytestmark = pytest.mark.needs("micromamba")

RESTART_FIELDS = {
    "journal_status",
    "loaded_from",
    "taken_back_from",
    "kept_copies",
    "aof_position",
    "data_position",
}
OWN_FIELDS = {"pyredis_version", "acl_access_denied_db", *RESTART_FIELDS}
ACTIVITY = [
    "CONFIG SET slowlog-log-slower-than 0 latency-monitor-threshold 1",
    "SET k v EX 999",
    "LPUSH k x",
    "DEBUG SLEEP 0.01",
    "ACL SETUSER u on >p ~k +get (+set ~x)",
    "AUTH u wrong",
    "HOTKEYS START METRICS 1 CPU",
    "GET k",
    "HOTKEYS STOP",
    "HELLO 3",
    "CLIENT TRACKING ON",
]
REPORTS = [
    "CLIENT INFO",
    "CLIENT TRACKINGINFO",
    "MEMORY STATS",
    "ACL GETUSER u",
    "ACL LOG",
    "SLOWLOG GET 1",
    "LATENCY LATEST",
    "LATENCY HISTORY command",
    "FUNCTION STATS",
    "FUNCTION LIST WITHCODE",
    "HOTKEYS GET",
    "ROLE",
    "TIME",
]
LIBRARY = "#!lua name=l\nredis.register_function('f', function() end)"
_VALUES = re.compile(r"(?<==)[^,]*")
_NUMBER = re.compile(r"-?\d+(\.\d+)?[%BKMG]?")


def info_fields(client: WireClient) -> list[str]:
    """Return the titles and fields of INFO, with the names in a value or its form as a number."""
    reply = client("INFO", "everything", "keysizes", "debug")
    found = []
    for line in (reply[1][4:] if isinstance(reply, tuple) else reply).decode().splitlines():
        name, _, value = line.partition(":")
        if name.startswith(("cmdstat_", "latency_percentiles")) and not name.endswith("_set"):
            continue
        if name and name != "module" and name not in MISSING_FIELDS | OWN_FIELDS:
            if "=" in value:
                parts = _VALUES.sub("", value).split(",")
                form = ",".join(part for part in parts if f"{name}:{part}" not in MISSING_FIELDS)
            elif name.endswith(("_human", "_sha1", "_id")) or "replid" in name:
                form = ""
            else:
                number = _NUMBER.fullmatch(value)
                form = f"{len(number[1] or '.') - 1} decimals" if number else "text"
            found.append(f"{name} {form}")
    return found


def shape(reply: Any) -> Any:
    """Return a RESP3 reply with types in place of values. Maps and CLIENT INFO keep their names."""
    if isinstance(reply, list):
        return [shape(each) for each in reply]
    if not isinstance(reply, tuple):
        return reply if isinstance(reply, ReplyError) else type(reply).__name__
    kind, content = reply
    if kind == "map":
        return [(name, shape(value)) for name, value in content]
    return re.sub(rb"=\S*", b"", content).split() if kind == "verbatim" else (kind, shape(content))


def introspect(stack: ExitStack, program: local.Program) -> dict[str, Any]:
    """Return the form of the reports of a primary with an AOF, and of its replica."""
    options = ["--repl-diskless-sync-delay", "0"]
    if program == local.PYREDIS:
        options += ["--announced-version", reference_release().name]
    primary = connect(stack, program, *options, "--appendonly", "yes")
    replica = connect(stack, program, "--replicaof", "127.0.0.1", str(local.free_port()))
    found = {"replica without a link": info_fields(replica)}
    replica("REPLICAOF", *primary.socket.getpeername())
    primary("FUNCTION", "LOAD", LIBRARY)
    for request in ACTIVITY:
        primary(*request.split())
    assert primary("WAIT", 1, 30_000) == 1
    local.wait_until(lambda: b"master_link_status:up" in replica("INFO"))
    found |= {"primary": info_fields(primary), "replica": info_fields(replica)}
    found["replica"] = [each for each in found["replica"] if not each.startswith(("cmd", "lat"))]
    primary("LATENCY", "RESET")
    primary("DEBUG", "SLEEP", 0.01)
    for request in REPORTS:
        reply = shape(primary(*request.split()))
        found[request] = reply[:1] if "LATENCY" in request else reply
    return found


def test_reports_have_the_fields_of_redis(stack: ExitStack, reference_server: str) -> None:
    theirs, ours = (introspect(stack, each) for each in ((reference_server,), local.PYREDIS))
    for name in theirs:
        assert ours[name] == theirs[name], name


def valkey_info(stack: ExitStack, program: local.Program, *options: str) -> set[str]:
    """Return INFO of a paused primary and of its replica, without the values that vary."""
    options = "--repl-diskless-sync-delay", "0", "--appendonly", "yes", *options
    primary, replica = connect(stack, program, *options), connect(stack, program, *options)
    replica("REPLICAOF", *primary.socket.getpeername())
    primary("CONFIG", "SET", "slowlog-log-slower-than", 0)
    primary("HSETEX", "h", "EX", 999, "FIELDS", 1, "a", 1)
    assert primary("WAIT", 1, 30_000) == 1
    local.wait_until(lambda: b"master_link_status:up" in replica("INFO"))
    primary("CLIENT", "PAUSE", 99_000, "WRITE")
    found = set()
    for role, client in (("primary", primary), ("replica", replica)):
        for section in client("INFO", "everything", "debug").decode().split("\r\n\r\n"):
            title, *lines = section.splitlines()
            if title[2:] in omissions.MISSING_VALKEY_SECTIONS:
                continue
            found.add(title)
            for name, _, value in (line.partition(":") for line in lines):
                if name in OWN_FIELDS | omissions.MISSING_VALKEY_FIELDS | {"module"}:
                    continue
                if name in ("paused_reason", "paused_actions", "server_mode", "db0"):
                    found.add(f"{role} {title} {name}:{value}")
                elif not name.startswith(("cmdstat_", "latency_")) or name == "cmdstat_wait":
                    found.add(f"{role} {title} {name}:{re.findall(r'[a-z_]+=', value)}")
    return found


def test_info_has_the_fields_of_valkey(stack: ExitStack) -> None:
    theirs = valkey_info(stack, valkey_program())
    assert valkey_info(stack, local.PYREDIS, "--announced-version", "valkey-9.1") == theirs


def test_the_counters_of_a_client_match(stack: ExitStack, reference_server: str) -> None:
    pipelines = [
        [encode_command([b"MULTI"]), encode_command([b"PING"]), encode_command([b"EXEC"])],
        [b"EVAL \"redis.call('ping') return redis.call('get', 'k')\" 0\r\n"],
        [encode_command([b"NOPE"]), encode_command([b"GET"])],
        [encode_command([b"BLPOP", b"k", b"0.01"]), encode_command([b"PING"])],
    ]
    found = []
    for program in ((reference_server,), local.PYREDIS):
        client = connect(stack, program)
        for requests in pipelines:
            client.socket.sendall(b"".join(requests))
            for _ in requests:
                client.read()
        found.append(client("CLIENT", "INFO").partition(b" io-thread")[2])
    assert b"tot-cmds=8" in found[0]
    assert found[1] == found[0]


def test_users_are_described_as_in_valkey(stack: ExitStack) -> None:
    valkey = connect(stack, valkey_program())
    found = []
    for client in (valkey, new_client(announced_version="valkey-9.1")):
        client("ACL", "SETUSER", "u", "db=2,1", "(resetdbs)", "(+get)")
        found.append(client("ACL", "GETUSER", "u"))
    assert found[1] == found[0]
