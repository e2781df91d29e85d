"""``nodes.conf``: files that redis-server 7.0.15 and 8.6.2 have written, and damaged ones."""

import re
from random import Random

import pytest

from pyredis.cluster.configuration import ConfigurationError, check_data, read, write
from pyredis.cluster.model.actions import DropKeys
from pyredis.cluster.model.nodes import Health
from pyredis.cluster.model.slots import span
from pyredis.cluster.model.view import Cluster
from tests.cluster.world import World

A = "e080cb99885f638e1a855b8357e7cb1141fe7e18"
B = "f33d3f428ef265cc17e566b1cff1a01679b601b3"
C = "fb004620b1a4105f143b9f63d8cd5993e7c725c0"
D = "4f3e910a7aef2d6bf1e95ee78b1585dd48c9f6de"
REDIS_7_0 = f"""\
{A} 127.0.0.1:23100@34100,host0.example myself,master - 0 1797532832000 6 connected \
0-5459 5461 [5->-{B}] [9000-<-{C}]
{B} 127.0.0.1:23103@34103 master - 0 1797532832000 7 connected 5460 5462-10922
{C} 127.0.0.1:23102@34102 master,fail - 1797532832000 1797532832000 3 disconnected 10923-16383
{D} :0@0 slave,noaddr,nofailover {C} 0 1797532832134 3 disconnected
vars currentEpoch 8 lastVoteEpoch 5
"""
S = "aa002e42a3fa67a77da4fa8763e2443637028cef"
REDIS_8_6 = f"""\
{B} 127.0.0.1:15203@26203,,tls-port=0,shard-id={S} master - 0 1797532865056 6 connected 0-16383
{A} 127.0.0.1:15200@26200,host0.example,tls-port=0,nodename=nm0,shard-id={S} \
myself,slave {B} 0 0 6 connected
vars currentEpoch 7 lastVoteEpoch 6
"""


def load(text: str) -> Cluster:
    cluster = World(primaries=1, replicas=0).members[0].cluster
    read(cluster, text)
    return cluster


def test_a_file_of_redis_7_0() -> None:
    cluster = load(REDIS_7_0)
    assert cluster.myself.id == A
    assert (cluster.current_epoch, cluster.last_vote_epoch) == (8, 5)
    assert cluster.myself.slots == span(0, 5459) | 1 << 5461
    assert cluster.migrating == {5: cluster.nodes[B]}
    assert cluster.importing == {9000: cluster.nodes[C]}
    assert cluster.nodes[C].health is Health.FAIL
    replica = cluster.nodes[D]
    assert (replica.host, replica.primary, replica.no_failover) == ("", cluster.nodes[C], True)


def test_a_file_of_redis_8_6() -> None:
    cluster = load(REDIS_8_6)
    assert cluster.myself.primary is cluster.nodes[B]
    assert cluster.myself.shard_id == cluster.nodes[B].shard_id == S
    assert cluster.myself.human_name == "nm0"


@pytest.mark.parametrize("text", [REDIS_7_0, REDIS_8_6])
def test_nodes_conf_round_trips(text: str) -> None:
    first = load(text)
    written = write(first)
    second = load(written)
    assert write(second).splitlines()[1:] == written.splitlines()[1:]
    assert {node.id: (node.slots, node.config_epoch) for node in second.nodes.values()} == {
        node.id: (node.slots, node.config_epoch) for node in first.nodes.values()
    }


def test_a_corrupt_file_raises_configuration_error() -> None:
    rng, refused = Random(1), 0
    for _ in range(500):
        text = bytearray(rng.choice((REDIS_7_0, REDIS_8_6)).encode())
        for _ in range(rng.randint(1, 3)):
            position = rng.randrange(len(text))
            text[position : position + rng.choice((0, 1, 40))] = bytes([rng.randrange(32, 127)])
        try:
            load(text.decode())
        except ConfigurationError:
            refused += 1
    assert refused > 100


@pytest.mark.parametrize(
    "text", ["", "vars currentEpoch 1 lastVoteEpoch 0", REDIS_7_0.replace("myself,", "")]
)
def test_a_file_without_myself_is_rejected(text: str) -> None:
    with pytest.raises(ConfigurationError, match="myself"):
        load(text)


def loaded_with_keys(slot: int) -> Cluster:
    """Return a node that has started with keys in a slot. The slots of B are unassigned."""
    cluster = load(REDIS_7_0)
    cluster.extensions.clear()
    cluster.assign(cluster.nodes[B].slots, None)
    cluster.server.keys = 1 << 3 | 1 << slot  # type: ignore[attr-defined]
    check_data(cluster)
    return cluster


def test_loaded_keys_claim_an_unassigned_slot() -> None:
    cluster = loaded_with_keys(6000)
    assert cluster.table.owners[6000] is cluster.myself


def test_loaded_keys_of_a_foreign_slot_are_deleted() -> None:
    cluster = loaded_with_keys(12_000)
    assert DropKeys(1 << 12_000) in cluster.actions
    assert 12_000 not in cluster.importing


@pytest.mark.parametrize("address", ["1@26203,,tls-port=2", "2@26203,,tcp-port=1"])
@pytest.mark.parametrize("is_tls", [False, True])
def test_the_tls_port_and_tcp_port_fields_identify_the_ports(address: str, is_tls: bool) -> None:
    cluster = World(primaries=1, replicas=0, tls_cluster=is_tls).members[0].cluster
    read(cluster, REDIS_8_6.replace("15203@26203,,tls-port=0", address))
    node = cluster.nodes[B]
    assert (node.port, node.other_port) == ((2, 1) if is_tls else (1, 2))


E = "e" * 40
ODD_FILES = {
    "unlisted primary": REDIS_7_0.replace(f"nofailover {C}", f"nofailover {E}"),
    "unlisted end of a move": REDIS_7_0.replace(f"->-{B}", f"->-{E}"),
    "slots on a replica": REDIS_7_0.replace("3 disconnected\n", "3 disconnected 5460\n"),
    "no lastVoteEpoch": REDIS_7_0.replace(" lastVoteEpoch 5", ""),
    "unknown variable": REDIS_7_0.replace("lastVoteEpoch 5", "lastVoteEpoch 5 colour red"),
    "zeros at the end": REDIS_7_0 + "\0" * 100,
    "letters beyond f": REDIS_7_0.replace(D, "z" * 40),
    "handshake": REDIS_7_0 + f"{'1' * 40} 127.0.0.1:9@10009 handshake - 0 0 0 disconnected\n",
    "a line twice": REDIS_7_0 + REDIS_7_0.splitlines()[2] + "\n",
    "a slot twice": REDIS_7_0.replace("10923-16383", "5460 10923-16383"),
    "CRLF": REDIS_7_0.replace("\n", "\r\n"),
}


@pytest.mark.parametrize("name", ODD_FILES)
def test_a_node_starts_from_a_file_that_redis_accepts(name: str) -> None:
    world = World(primaries=1, replicas=0)
    member = world.members[0]
    member.file = ODD_FILES[name]
    member.start()
    world.run(3000)
    cluster = load(member.file)
    assert (cluster.myself.id, cluster.current_epoch) == (A, 8)
    assert cluster.table.owners[5460] is cluster.nodes[B]
    assert len(cluster.nodes) == 4 + name.startswith("unlisted")


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("currentEpoch 8", f"currentEpoch {2**64}"),
        (" 7 connected", " -7 connected"),
        ("@34103", "@99999"),
        ("[5->", "[16384->"),
    ],
)
def test_numbers_that_fit_no_packet_are_refused(old: str, new: str) -> None:
    with pytest.raises(ConfigurationError):
        load(REDIS_7_0.replace(old, new))


def test_a_shard_gets_one_id_after_a_start_from_files_without_shard_ids() -> None:
    world = World()
    world.form()
    world.run(1000)
    for member in world.members:
        world.kill(member)
    for member in world.members:
        member.file = re.sub(r",,\S+", "", member.file)
        member.start()
    world.run(5000)
    ids = {node.shard_id for member in world.members for node in member.cluster.nodes.values()}
    assert len(ids) == 3


def test_a_migrating_mark_on_a_slot_of_another_node_is_dropped() -> None:
    """Loading ``nodes.conf`` drops the migrating state of a slot that another node owns.

    Redis leaves that state in the file when it loses the slot by gossip, and then ignores it.
    """
    assert not load(REDIS_7_0.replace("[5->", "[6000->")).migrating


def test_a_saved_primary_without_slots_is_not_a_voter() -> None:
    empty = f"{C} 127.0.0.1:15204@26204 master,fail - 0 0 1 disconnected\n"
    cluster = load(REDIS_8_6.replace("vars", f"{empty}vars"))
    assert [node.id for node in cluster.voters()] == [B]
