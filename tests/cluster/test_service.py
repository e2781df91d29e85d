"""The cluster service without a process: loading, replication offsets and ``nodes.conf``."""

import pytest

from pyredis.base.interfaces.machine import Connected, Send
from pyredis.cluster.model import messages, slots
from pyredis.cluster.model.packets import decode
from pyredis.cluster.model.slots import ALL, slot_of
from pyredis.cluster.model.view import SAVE_RETRY_MS, SYNC_DELAY_MS
from pyredis.cluster.rules import members, roles
from pyredis.cluster.server import admin, status
from pyredis.protocol.resp import encode
from tests.cluster.rig import NEXT_EPOCH
from tests.cluster.scripted import Node
from tests.support import EngineClient, parse_reply
from tests.support.cluster_node import Shell, add_known_node, make_node, run_batch, serving


def test_no_client_is_served_in_the_first_two_seconds() -> None:
    node, clock = make_node()
    service = node.service
    service.cluster.assign(ALL, service.cluster.myself)
    service.finish()  # PUBLISH is served while the data load
    assert not service.cluster.is_ok
    service.start()
    assert not service.cluster.is_ok
    clock.advance(2001)
    node.engine.begin_batch()
    service.catch_up()
    assert service.cluster.is_ok


def test_data_of_another_shard_gives_no_replication_offset() -> None:
    node, clock = make_node()
    service, replication = node.service, node.replication
    service.start()
    first, second = add_known_node(node, "a"), add_known_node(node, "b")
    roles.become_replica(service.cluster, first)
    service.finish()
    assert (service.offset(), service.silence_ms()) == (0, None)
    clock.advance(5)
    node.engine.begin_batch()
    replication.history.offset = 7
    replication.replica.down_since_ms = service.engine.monotonic_ms  # it synced, then lost the link
    assert (service.offset(), service.silence_ms()) == (7, 0)
    roles.become_replica(service.cluster, second)
    service.finish()
    assert (service.offset(), service.silence_ms()) == (0, None)


def test_a_copy_stays_valid_when_the_shard_id_of_its_primary_is_learned_late() -> None:
    node, clock = make_node()
    service, primary = node.service, add_known_node(node, "a")
    service.start()
    roles.become_replica(service.cluster, primary)
    service.finish()
    clock.advance(5)
    node.engine.begin_batch()
    node.replication.replica.down_since_ms = service.engine.monotonic_ms
    service.cluster.myself.shard_id = primary.shard_id = "f" * 40
    members.update_address(service.cluster, primary, "127.0.0.2", 1, 0, 2)
    service.finish()
    assert service.silence_ms() == 0  # so the replica can still be elected


def test_a_replica_is_hidden_from_clients_while_it_loads_a_later_snapshot() -> None:
    node, clock = make_node()
    service, replication = node.service, node.replication
    service.start()
    primary = add_known_node(node, "a")
    service.cluster.assign(ALL, primary)
    roles.become_replica(service.cluster, primary)
    service.finish()
    clock.advance(5)
    node.engine.begin_batch()
    replication.history.offset = 7
    replication.replica.down_since_ms = service.engine.monotonic_ms
    for is_loading, offset, listed in ((False, 7, 2), (True, 0, 1), (False, 7, 2)):
        node.engine.loading = is_loading
        assert service.offset() == offset
        assert len(EngineClient(node, clock)("CLUSTER", "SLOTS")[0][2:]) == listed


def test_asking_applies_to_the_commands_of_a_script() -> None:
    node, clock = make_node()
    service = node.service
    cluster = node.service.cluster
    slot = slot_of(b"a")
    other = add_known_node(node, "a")
    cluster.assign(ALL, cluster.myself)
    cluster.assign(1 << slot, other)
    cluster.importing[slot] = other
    service.start()
    clock.advance(2001)
    run_batch(node)
    client = EngineClient(node, clock)
    script = "EVAL", "return redis.call('INCR', KEYS[1])", 1, "a"
    moved = client(*script)
    assert moved.startswith(b"MOVED")
    client("ASKING")
    assert client(*script) == 1
    assert client(*script) == moved
    client("ASKING")
    client("MULTI")
    client(*script)
    assert client("EXEC") == [2]
    assert client(*script) == moved


def test_a_pending_write_of_nodes_conf_is_done_at_shutdown() -> None:
    node, _ = make_node()
    service = node.service
    service.start()
    other = add_known_node(node, "a")
    service.cluster.changed()
    service.finish()
    assert isinstance(service.shell, Shell)
    assert other.id not in service.shell.text
    node.engine.jobs.end(0)
    assert other.id in service.shell.text


def test_no_packet_is_handled_after_the_last_write_of_nodes_conf() -> None:
    node = Node("primary_a")
    with node.at_once():
        node.server.engine.jobs.end(0)
        node.replica_b.take_over(NEXT_EPOCH)
    assert node.server.service.cluster.current_epoch < NEXT_EPOCH


def test_a_write_that_failed_is_tried_again() -> None:
    node, clock = make_node()
    node.engine.config.set([("ha-extensions", "full-disk")])
    service, shell = node.service, node.service.shell
    assert isinstance(shell, Shell)
    service.start()
    other = add_known_node(node, "a")
    shell.is_full = True
    vote = Send(7, b"a vote")
    service.authenticator.incoming(Connected(vote.link, None))
    service.cluster.after_save[vote.link] = vote
    service.cluster.changed(is_urgent=True)
    service.finish()
    node.engine.end_batch()
    shell.is_full = False
    assert other.id not in shell.text
    assert vote not in service.take_actions()
    clock.advance(SAVE_RETRY_MS)
    node.engine.begin_batch()
    node.engine.end_batch()
    assert other.id in shell.text
    assert vote in service.take_actions()


def test_moving_slots_does_not_wait_for_the_disk() -> None:
    node, clock = make_node()
    service = node.service
    shell = node.service.shell
    cluster = node.service.cluster
    assert isinstance(shell, Shell)
    service.start()
    other = add_known_node(node, "a")
    cluster.assign(ALL, other)
    service.finish()
    clock.advance(2000)
    node.engine.begin_batch()
    node.engine.end_batch()
    client = EngineClient(node, clock)
    for slot in range(3):
        assert client("CLUSTER", "SETSLOT", slot, "IMPORTING", other.id) == b"OK"
        assert f"[{slot}-<-" in shell.text
        assert not shell.is_synced
    clock.advance(SYNC_DELAY_MS)
    node.engine.begin_batch()
    node.engine.end_batch()
    assert shell.is_synced, "the write is synced after a delay"
    assert client("CLUSTER", "SETSLOT", 9, "IMPORTING", other.id) == b"OK"
    assert not shell.is_synced
    assert client("CLUSTER", "BUMPEPOCH").startswith(b"BUMPED")
    assert shell.is_synced


def test_an_unsynced_nodes_conf_is_synced_at_the_exit() -> None:
    node, clock = make_node()
    shell, client = node.service.shell, EngineClient(node, clock)
    assert isinstance(shell, Shell)
    node.service.start()
    client("CLUSTER", "SAVECONFIG")
    client("CLUSTER", "SETSLOT", 0, "IMPORTING", add_known_node(node, "a").id)
    assert not shell.is_synced
    for ending in node.engine.jobs.on_exit:
        ending()
    assert shell.is_synced


def test_nodes_conf_is_written_once_for_a_batch() -> None:
    node, _ = make_node()
    service, shell = node.service, node.service.shell
    assert isinstance(shell, Shell)
    service.start()
    for slot in range(10):
        admin.addslots(service.cluster, b"%d" % slot)
        service.finish()
    node.engine.end_batch()
    assert (shell.writes, shell.is_synced) == (1, True)
    assert " 0-9\n" in shell.text


@pytest.mark.parametrize("subcommand", ["SAVECONFIG", "NODES", "SLOTS", "SHARDS"])
def test_unchanged_slots_are_not_rendered_again(
    subcommand: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    node, clock = make_node()
    cluster, client = node.service.cluster, EngineClient(node, clock)
    node.service.start()
    cluster.assign(0b0101, add_known_node(node, "a"))
    client("CLUSTER", subcommand)
    rendered: set[int] = set()
    ranges = slots.ranges
    monkeypatch.setattr(slots, "ranges", lambda owned: rendered.add(owned) or ranges(owned))
    client("CLUSTER", "ADDSLOTS", 1)
    client("CLUSTER", subcommand)
    assert rendered - {0} == {0b0010}  # an empty set of slots costs nothing


@pytest.mark.parametrize("protocol", [2, 3])
def test_encoded_slots_and_shards_equal_the_plain_ones(protocol: int) -> None:
    node, clock = make_node()
    cluster, client = node.service.cluster, EngineClient(node, clock)
    node.service.start()
    cluster.assign(0b1100101, add_known_node(node, "a"))
    client("HELLO", protocol)
    for slot in (1, 16383):
        client("CLUSTER", "ADDSLOTS", slot)
        for name, plain in (("SLOTS", status.slot_ranges), ("SHARDS", status.shards)):
            assert (
                client("CLUSTER", name)
                == parse_reply(encode(plain(cluster), resp3=protocol == 3))[0]
            )
    script = "return {#redis.call('CLUSTER', 'SLOTS'), #redis.call('CLUSTER', 'SHARDS')}"
    assert client("EVAL", script, 0) == [5, 2]


def test_debug_reaches_the_bus() -> None:
    node, clock = make_node()
    node.engine.config.enable_debug_command = "yes"
    client = EngineClient(node, clock)
    node.service.start()
    assert client("DEBUG", "DROP-CLUSTER-PACKET-FILTER", 2) == b"OK"
    assert node.service.cluster.bus.dropped_type == 2
    assert client("DEBUG", "CLUSTERLINK", "KILL", "ALL", "ALL") == b"OK"
    assert client("DEBUG", "CLUSTERLINK", "KILL", "up", "ALL") == b"ERR Unknown direction up"
    assert client("DEBUG", "CLUSTERLINK", "KILL", "TO", "x") == b"ERR Unknown node x"


def test_replicate_restarts_a_replica_that_has_stopped() -> None:
    node, clock = make_node()
    node.service.start()
    client = EngineClient(node, clock)
    primary = add_known_node(node, "a")
    replica = node.replication.replica
    assert client("CLUSTER", "REPLICATE", primary.id) == b"OK"
    replica.suspend(node.engine.monotonic_ms, "a command is not understood")
    assert client("CLUSTER", "REPLICATE", primary.id) == b"OK"
    assert not replica.is_suspended


@pytest.mark.parametrize(("behavior", "status_"), [("best-effort", None), ("sync", 1)])
def test_a_failed_write_ends_the_node_on_request(behavior: str, status_: int | None) -> None:
    node, _ = make_node()
    node.engine.config.set([("ha-extensions", "full-disk")])
    node.start()
    node.engine.config.cluster_config_save_behavior = behavior
    assert isinstance(node.service.shell, Shell)
    node.service.shell.is_full = True
    node.service.cluster.save(is_urgent=True)
    node.flush()
    assert node.engine.exit_status == status_


@pytest.mark.parametrize(("threshold_ms", "pongs"), [(100, 12), (60_000, 12), (0, 0)])
def test_a_slow_script_sends_four_pongs_in_a_node_timeout(
    monkeypatch: pytest.MonkeyPatch, threshold_ms: int, pongs: int
) -> None:
    node, clock = serving()
    client, other, sent = EngineClient(node, clock), add_known_node(node, "a"), []
    node.service.cluster.bus.open(clock.monotonic_ms, other, other.host, tls=False)
    node.service.deliver(Connected(other.link.number, None))
    client("CONFIG", "SET", "cluster-node-timeout", 2000, "busy-reply-threshold", threshold_ms)
    client("ECHO", "first use")
    monkeypatch.setattr(node.engine.table.entries["ECHO"], "handler", lambda *_: clock.advance(100))
    node.service.take_actions()
    node.engine.send_link_actions = lambda user: sent.extend(user.take_actions())
    client("EVAL", "for _ = 1, 60 do redis.call('ECHO', '') end", 0)
    assert [decode(each.data).type for each in sent] == [messages.PONG] * pongs
