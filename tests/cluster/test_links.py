"""Links of the bus: very small timeouts, and the DEBUG subcommands that disturb links."""

import pytest

from pyredis.cluster.model import messages
from pyredis.cluster.model.bus import DROP_ALL, DROP_NONE
from pyredis.cluster.model.nodes import Health
from pyredis.cluster.rules import members
from pyredis.cluster.server import admin
from tests.cluster.world import StubNode, World


@pytest.mark.sample(1)
@pytest.mark.parametrize("timeout_ms", [0, 1, 10])
@pytest.mark.parametrize("extensions", ["none", "fast-detection"])
def test_a_tiny_node_timeout_works_as_in_redis(timeout_ms: int, extensions: str) -> None:
    world = World(node_timeout_ms=timeout_ms, extensions=extensions)
    world.delays_ms = (5, 20)
    world.form(5000)
    world.kill(world.members[0])
    assert world.run(2000, world.is_settled)


@pytest.mark.parametrize(
    ("direction", "closed"),
    [(b"to", [True, False]), (b"from", [False, True]), (b"all", [True, True])],
)
def test_killed_links_are_opened_again(direction: bytes, closed: list[bool]) -> None:
    world = World(replicas=0)
    world.form()
    one, two, three = world.members
    peer, bystander = one.cluster.nodes[two.id], one.cluster.nodes[three.id]
    links = [peer.link, peer.inbound, bystander.link, bystander.inbound]
    one.command(lambda: admin.kill_links(one.cluster, direction, two.id.encode()))
    assert [link is not None and not link.is_open for link in links] == [*closed, False, False]
    assert world.run(150, lambda: peer.is_connected and peer.inbound is not None)


@pytest.mark.parametrize(
    ("dropped", "health"),
    [(DROP_NONE, Health.OK), (messages.UPDATE, Health.OK), (DROP_ALL, Health.PFAIL)],
)
def test_the_packet_filter_drops_only_its_type(dropped: int, health: Health) -> None:
    world = World(replicas=0)
    world.form()
    one, two, _ = world.members
    one.cluster.bus.dropped_type = dropped
    world.run(4000)
    assert one.cluster.nodes[two.id].health is health


def test_a_new_node_learns_a_host_name_together_with_the_slots() -> None:
    world = World(replicas=0, cluster_announce_hostname="name.example")
    world.form()
    introducer, owner, _ = world.members
    new = world.by_port[7100] = StubNode(world, 7100, {})
    # Only the owner's PINGs get through, so it has never received a message from the new node.
    owner.cluster.bus.dropped_type = messages.PING
    introducer.command(
        lambda: members.start_handshake(introducer.cluster, new.host, 7100, 17100, sends_meet=True)
    )
    known = new.cluster.nodes
    assert world.run(5000, lambda: owner.id in known and known[owner.id].slots != 0)
    assert known[owner.id].hostname == "name.example"


def test_a_host_name_is_kept_while_its_node_restarts_but_can_be_removed() -> None:
    world = World(replicas=0, cluster_announce_hostname="name.example")
    world.form()
    world.run(2000)
    observer, restarted, _ = world.members
    peer = observer.cluster.nodes[restarted.id]
    world.kill(restarted)
    world.run(500)
    restarted.start()
    assert not world.run(2000, lambda: peer.hostname != "name.example")
    restarted.config.cluster_announce_hostname = ""
    assert world.run(2000, lambda: peer.hostname == "")


def test_the_ping_interval_can_be_set() -> None:
    counts = []
    for interval_ms in (0, 100):
        world = World(replicas=0, node_timeout_ms=60_000, cluster_ping_interval=interval_ms)
        world.form()
        sent = world.members[0].cluster.bus.sent
        sent.clear()
        world.run(4000)
        counts.append(sent[messages.PING])
    assert counts[0] < 20 < counts[1]


def test_all_nodes_adopt_the_smallest_internal_secret() -> None:
    world = World(replicas=0)
    secrets = {member.cluster.internal_secret for member in world.members}
    world.form()
    world.run(2000)
    assert len(secrets) == 3
    assert {member.cluster.internal_secret for member in world.members} == {min(secrets)}
