"""Admission checks (gates): which ones a session has, their order, and the effect of a
rejection.
"""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyredis.engine import gates
from pyredis.engine.gates import GateOrder, Pause, flags_of
from pyredis.protocol.resp import Error
from tests.support import EngineClient, new_client


def names(client: EngineClient) -> list[str]:
    """Return the names of the checks that a client's commands must pass, in order."""
    return [gate.__name__ for gate in client.session.gates]


def test_the_gate_of_a_slow_script_ends_with_the_script(client: EngineClient) -> None:
    client.engine.begin_busy(Error("BUSY"))
    assert names(client) == ["script_busy"]
    client.engine.end_busy()
    assert names(client) == []


def test_a_plain_session_has_no_gates(client: EngineClient) -> None:
    assert names(client) == []
    client("HELLO", 3)
    client("SUBSCRIBE", "a")
    assert names(client) == []


def test_gates_run_in_a_fixed_order() -> None:
    client = new_client(requirepass="x")

    def server_gate(*args: Any) -> None:
        return None

    client.engine.set_gate(GateOrder.MEMORY, server_gate, wanted=True)
    client.session.multi = []
    client.session.monitor = True
    client.session.channels[b"a"] = None
    client.engine.unblocker.set_pause("test", client.engine.monotonic_ms + 10, all_commands=True)
    assert names(client) == [
        "require_auth",
        "forbid_in_multi",
        "paused",
        "server_gate",
        "subscribed_resp2",
        "replica_or_monitor",
        "queue_in_multi",
    ]


def test_some_modes_only_disable_the_hot_path(client: EngineClient) -> None:
    client.send("CLIENT", "REPLY", "OFF")
    assert client.session.is_special
    client.send("CLIENT", "REPLY", "ON")
    other = client.another()
    other("MONITOR")
    assert client.session.is_special
    client.engine.disconnect(other.session)
    assert not client.session.is_special


def full(engine: Any, session: Any, entry: Any, argv: list[bytes]) -> Any:
    """Reject commands as the ``maxmemory`` check does on a full server."""
    return Error("OOM no") if "denyoom" in flags_of(engine, session, entry, argv) else None


def test_rejection_is_counted_and_aborts_the_transaction(client: EngineClient) -> None:
    engine = client.engine
    client("MULTI")
    engine.set_gate(GateOrder.MEMORY, full, wanted=True)
    assert client("SET", "a", "1") == b"OOM no"
    engine.set_gate(GateOrder.MEMORY, full, wanted=False)
    assert client("EXEC") == b"EXECABORT Transaction discarded because of previous errors."
    assert engine.table.entries["SET"].rejected == 1
    assert engine.table.entries["SET"].calls == 0
    assert engine.stats.errors == {"OOM": 1, "EXECABORT": 1}


def test_exec_is_checked_against_its_queued_commands(client: EngineClient) -> None:
    client("MULTI")
    client("SET", "a", "1")
    client.engine.set_gate(GateOrder.MEMORY, full, wanted=True)
    assert client("EXEC") == b"EXECABORT Transaction discarded because of: OOM no"
    assert client("GET", "a") is None
    assert client("EXEC") == b"ERR EXEC without MULTI"


def test_no_multi_command_is_rejected_in_a_transaction(client: EngineClient) -> None:
    assert client("SHUTDOWN", "ABORT") == b"ERR No shutdown in progress."
    client("MULTI")
    assert client("SHUTDOWN", "ABORT") == b"ERR Command not allowed inside a transaction"
    assert client("EXEC").startswith(b"EXECABORT")


def test_exec_has_the_flags_of_its_queued_commands(client: EngineClient) -> None:
    execute = client.engine.table.entries["EXEC"]
    assert "write" not in flags_of(client.engine, client.session, execute, [b"EXEC"])
    client("MULTI")
    client("GET", "a")
    client("INCR", "a")
    assert {"write", "readonly", "denyoom"} <= flags_of(
        client.engine, client.session, execute, [b"EXEC"]
    )


@given(
    st.lists(
        st.tuples(st.sampled_from("ab"), st.integers(0, 50), st.booleans()), min_size=1, max_size=6
    ),
    st.integers(0, 60),
)
def test_pauses_end_independently(calls: list[tuple[str, int, bool]], now_ms: int) -> None:
    pause = Pause()
    model: dict[str, tuple[int, bool]] = {}
    for reason, until_ms, everything in calls:
        pause.set(reason, until_ms, all_commands=everything)
        old = model.get(reason, (0, False))
        model[reason] = (max(old[0], until_ms), old[1] or everything)
    assert pause.end_ms() == min(until for until, _ in model.values())
    left = {reason: state for reason, state in model.items() if state[0] > now_ms}
    assert pause.expire(now_ms) == (len(left) < len(model))
    assert pause.reasons == left
    assert pause.active == bool(left)
    assert pause.pauses_writes == bool(left)


def test_postponed_is_not_a_reply() -> None:
    assert gates.POSTPONED.keys == ()
    assert gates.POSTPONED.deadline_ms == 0


@pytest.mark.parametrize(
    ("declared", "runs"), [("", False), (" flags=no-writes", True), (" flags=allow-oom", False)]
)
def test_script_is_admitted_by_its_declared_flags(
    client: EngineClient, declared: str, runs: bool
) -> None:
    script = f"#!lua{declared}\nreturn 1"
    digest = client("SCRIPT", "LOAD", script)
    code = "redis.register_function{function_name='f', callback=function() return 1 end, %s}"
    flags = "flags={'no-writes'}" if runs else ""
    client("FUNCTION", "LOAD", "#!lua name=l\n" + code % flags)
    requests = (("EVAL", script, 0), ("EVALSHA", digest, 0), ("FCALL", "f", 0))
    client("CONFIG", "SET", "min-replicas-to-write", 1)
    for request in requests:
        client("MULTI")
        queued = client(*request)
        assert queued == (b"QUEUED" if runs else gates.NOREPLICAS.encode())
        assert client("EXEC")[:1] == ([1] if runs else b"E")
    client("CONFIG", "SET", "min-replicas-to-write", 0)
    for request in requests:
        client("MULTI")
        assert client(*request) == b"QUEUED"
        client.another()("CONFIG", "SET", "min-replicas-to-write", 1)
        assert (client("EXEC") == [1]) is runs
        client("CONFIG", "SET", "min-replicas-to-write", 0)
    for request in (("EVAL", "return 1", 0), ("EVAL", "#!what", 0), ("EVALSHA", "0", 0)):
        client("MULTI")
        assert client(*request) == b"QUEUED", "a script without flags is checked while it runs"
        client("DISCARD")


def test_errors_quote_128_bytes_of_a_request(client: EngineClient) -> None:
    long, start = b"x" * 129, b"ERR unknown command 'a', with args beginning with: "
    assert client(long) == b"ERR unknown command '%b'" % long[:128]
    assert client("ACL", long) == b"ERR unknown subcommand '%b'. Try ACL HELP." % long[:128]
    assert client("a", long[:124], "bc") == start + b"'%b' 'b' " % long[:124]
    assert client("a", long[:125], "bc") == start + b"'%b' " % long[:125]
