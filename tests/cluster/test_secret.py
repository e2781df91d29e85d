"""With a secret, a stranger on the bus port can neither join nor influence a cluster."""

from random import Random
from types import SimpleNamespace
from typing import Any

import pytest

from pyredis.base.interfaces.machine import (
    UNPROVEN_MAX,
    Accepted,
    Address,
    Close,
    Connected,
    Lost,
    Received,
    Send,
    Tick,
)
from pyredis.cluster.server.refusals import Refusal
from pyredis.cluster.server.secret import HEAD_BYTES, HELLO_BYTES, PROOF_MS, Authenticator
from tests.cluster.scenes import run

SECRET = "correct-horse-battery-staple"
ADDRESS = Address("10.0.0.9:1", "10.0.0.1:2")


class End:
    """One end of a link, which records what it sends and what reaches its state machine."""

    def __init__(self, *, is_inbound: bool, secret: str = SECRET, seed: int = 0) -> None:
        self.log: list[str] = []
        self.engine: Any = SimpleNamespace(
            rng=Random(2 * seed + is_inbound),
            now_ms=0,
            monotonic_ms=0,
            log=lambda level, text: self.log.append(text),
        )
        access: Any = SimpleNamespace(
            secret=secret.encode,
            internal_secret=lambda: b"inbound" if is_inbound else b"outbound",
            own_id=lambda: b"01234567",
            knows=lambda short_id: False,
        )
        self.layer = Authenticator(self.engine, access)
        self.sent = b""
        self.is_closed = False
        self.events = self.layer.incoming((Accepted if is_inbound else Connected)(1, ADDRESS))

    def send(self, *packets: bytes) -> bytes:
        actions = self.layer.outgoing([Send(1, packet) for packet in packets])
        self.is_closed |= Close(1) in actions
        data = b"".join(each.data for each in actions if isinstance(each, Send))
        self.sent += data
        return data

    def receive(self, data: bytes) -> None:
        for byte in data:
            self.events += self.layer.incoming(Received(1, bytes([byte])))

    def seen(self) -> list[object]:
        return [each.data if isinstance(each, Received) else type(each) for each in self.events]


def linked(secret: str = SECRET) -> tuple[End, End]:
    client, server = End(is_inbound=False, secret=secret), End(is_inbound=True)
    for _ in range(2):
        server.receive(client.send())
        client.receive(server.send())
    return client, server


def test_packets_pass_in_both_directions() -> None:
    client, server = linked()
    server.receive(client.send(b"one", b"two"))
    client.receive(server.send(b"three"))
    assert (server.seen(), client.seen()) == ([Accepted, b"one", b"two"], [Connected, b"three"])
    assert SECRET.encode() not in client.sent + server.sent


def test_a_wrong_secret_gets_nothing_but_a_nonce_and_the_reason() -> None:
    client, server = linked("another-long-secret")
    assert (server.seen(), client.seen(), server.is_closed) == ([Lost], [Lost], True)
    assert server.sent[HELLO_BYTES:] == Refusal.DIFFERENT.notice
    (line,) = server.log
    assert line.startswith("Closing a cluster bus link: 10.0.0.9:1 has a different secret. A ")
    assert "refuses this node, which has a different secret" in client.log[0]


@pytest.mark.parametrize("side", [0, 1])
@pytest.mark.parametrize("is_inbound", [False, True])
def test_a_recorded_link_cannot_be_replayed(side: int, is_inbound: bool) -> None:
    recorded = linked()[side]
    recorded.send(b"FAIL")
    victim = End(is_inbound=is_inbound, seed=1)
    victim.receive(recorded.sent)
    assert victim.seen() == [Lost]


@pytest.mark.parametrize("is_inbound", [False, True])
def test_an_echo_proves_nothing(is_inbound: bool) -> None:
    victim = End(is_inbound=is_inbound)
    for _ in range(3):
        victim.receive(victim.send())
    assert victim.seen() == ([] if is_inbound else [Lost])


@pytest.mark.parametrize("attack", ["repeat", "skip", "reflect", "size", "data"])
def test_a_record_counts_only_in_its_place(attack: str) -> None:
    client, server = linked()
    server.receive(first := client.send(b"one"))
    second = client.send(b"two")
    forged = {
        "repeat": first,
        "skip": client.send(b"three"),
        "reflect": server.send(b"one") and server.send(b"two"),
        "size": b"\x7f" + second[1:HEAD_BYTES],
        "data": second.replace(b"two", b"TWO"),
    }
    server.receive(forged[attack])
    assert server.seen() == [Accepted, b"one", Lost]


def test_a_silent_stranger_is_disconnected() -> None:
    server = End(is_inbound=True)
    server.engine.monotonic_ms = PROOF_MS + 1
    assert [type(each) for each in server.layer.incoming(Tick())] == [Lost, Tick]
    server.send()
    assert server.is_closed


def test_strangers_cannot_hold_more_than_a_few_links() -> None:
    client, server = linked()
    for link in range(2, UNPROVEN_MAX + 4):
        server.events += server.layer.incoming(Accepted(link, ADDRESS))
    assert [each for each in server.layer.outgoing([]) if type(each) is Close] == [
        Close(2),
        Close(3),
    ]
    server.receive(client.send(b"one"))
    assert server.seen() == [Accepted, Lost, Lost, b"one"]


@pytest.mark.sample(1)
@pytest.mark.parametrize(("own", "nodes"), [("", 6), ("a-different-long-secret", 6), (SECRET, 7)])
def test_only_a_node_with_the_secret_joins_and_a_failover_works(own: str, nodes: int) -> None:
    run(f"""
        nodes x
        config {{a1,a2,b1,b2,c1,c2}}: cluster-secret {SECRET}
        config x: cluster-secret "{own}"
        at 1s x: CLUSTER MEET {{b1}}
        at 1s b1: CLUSTER MEET {{x}}
        at 2500ms kill a1
        eventually within 1s a2 INFO replication role == master
        expect b1: CLUSTER INFO contains cluster_known_nodes:{nodes}
        end 5s
    """)
