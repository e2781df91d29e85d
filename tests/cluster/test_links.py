"""Links of the bus: very small timeouts, and the DEBUG subcommands that disturb links."""

from __future__ import annotations

import pytest

from cluster import changes, messages
from cluster.bus import DROP_ALL, DROP_NONE
from cluster.nodes import Health
from tests.cluster.world import World


@pytest.mark.parametrize("timeout_ms", [0, 1, 10])
def test_a_tiny_node_timeout_works_as_in_redis(timeout_ms: int) -> None:
    world = World(node_timeout_ms=timeout_ms)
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
    one.command(lambda: changes.kill_links(one.cluster, direction, two.id.encode()))
    assert [link is not None and not link.is_open for link in links] == [*closed, False, False]
    assert world.run(100, lambda: peer.is_connected and peer.inbound is not None)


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
