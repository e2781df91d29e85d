"""Corrupt packets and unsafe names on the link of a trusted member."""

from random import Random

import pytest

from pyredis.base.interfaces.machine import Received
from pyredis.cluster.configuration import read, write
from pyredis.cluster.model.messages import (
    HOSTNAME,
    HUMAN_NAME,
    PING,
    UPDATE,
    Gossip,
    Update,
    text_extension,
)
from pyredis.cluster.model.packets import HEADER_BYTES, decode, encode
from pyredis.cluster.rules import epochs, gossip, members
from tests.cluster.rig import SLOTS_B, Rig
from tests.cluster.world import World, failover_limit_ms

PLACES = (range(10, 40), range(40, 80), range(2128, HEADER_BYTES), range(HEADER_BYTES, 1 << 16))


@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", range(4))
@pytest.mark.parametrize("extensions", ["none", "all"])
def test_no_corrupt_packet_crashes_a_node(seed: int, extensions: str) -> None:
    world, rng = World(seed, extensions=extensions), Random(seed)
    seen: list[bytes] = []
    send = world.send

    def record(wire: object, data: bytes) -> None:
        seen.append(data)
        send(wire, data)  # type: ignore[arg-type]

    world.send = record  # type: ignore[assignment]
    world.form()
    world.kill(world.members[0])  # to record FAIL messages and votes
    assert world.run(failover_limit_ms(), world.is_served)
    member = world.members[1]
    sender = world.members[2].cluster
    seen.append(encode(sender.message(8)))
    for _ in range(400):
        links = [link for link in member.cluster.bus.links.values() if link.is_open]
        data = bytearray(rng.choice(seen))
        for _ in range(rng.randint(1, 6)):
            place = rng.choice(PLACES)
            if place.start < len(data):
                data[rng.choice(range(place.start, min(place.stop, len(data))))] = rng.randrange(
                    256
                )
        data[4:8] = len(data).to_bytes(4, "big")
        if links:
            member.event(Received(rng.choice(links).number, bytes(data)))
        world.run(rng.choice((0, 1, 50)))
    assert member.is_up
    read(World(seed).members[0].cluster, write(member.cluster))  # it can be started again


def test_names_from_the_bus_cannot_corrupt_nodes_conf() -> None:
    world = World(1)
    world.form()
    member, other = world.members[0].cluster, world.members[1].cluster
    node = member.nodes[other.myself.id]
    node.ping_extensions = (text_extension(HOSTNAME, "a b\nc"), text_extension(HUMAN_NAME, "d,e"))
    members.apply_ping_extensions(member, node, ())
    assert (node.hostname, node.human_name) == ("", "")
    node.ping_extensions = (text_extension(HOSTNAME, "tls-port=x"),)
    members.apply_ping_extensions(member, node, ())
    gossip.on_gossip(member, node, (Gossip(b"x y" * 13 + b"z", 0, 0, b"::1", 1, 2, 1),))
    gossip.on_gossip(member, node, (Gossip(b"a" * 40, 0, 0, b"1 2", 1, 2, 1),))
    again = World(1).members[0].cluster
    read(again, write(member))
    assert again.nodes.keys() == member.nodes.keys()
    assert again.nodes[node.id].hostname == "tls-port=x"


@pytest.mark.parametrize("field", ["epoch", "config_epoch", "update"])
def test_a_huge_epoch_leaves_room_for_later_ones(field: str) -> None:
    rig, huge = Rig("primary_a"), 2**63 - 1
    if field == "update":
        rig.receive(rig.primary_c, UPDATE, Update(rig.primary_b.id, huge, SLOTS_B))
    else:
        rig.receive(rig.primary_b, PING, None, 0, **{field: huge})
    assert epochs.bump(rig.cluster)
    assert (
        decode(
            encode(rig.cluster.message(UPDATE, Update(rig.primary_a.id, 1, SLOTS_B)))
        ).current_epoch
        < huge
    )
    read(World(1).members[0].cluster, write(rig.cluster))
