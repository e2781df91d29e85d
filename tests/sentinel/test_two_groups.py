"""Two groups of one Sentinel share the current epoch and the links to peers, and nothing else."""

import pytest

from tests.sentinel.solo import ASK, DOWN_AFTER_MS, TICK_MS, Solo


@pytest.fixture
def solo() -> Solo:
    return Solo(peers=1, quorum=2, has_second_group=True)


def test_a_peer_is_told_the_state_of_the_primary_that_it_names(solo: Solo) -> None:
    dead, live = solo.other_primary, solo.primary
    dead.kill()
    solo.wait_for("+sdown")
    assert solo(f"{ASK} {dead.address} 0 *") == [1, b"*", 0]
    for address in (live.address, f"{dead.host} {live.port}", f"{live.host} {dead.port}"):
        assert solo(f"{ASK} {address} 0 *") == [0, b"*", 0]


def test_each_group_has_a_vote_in_an_epoch_and_saves_it(solo: Solo) -> None:
    for name, primary in (("m", solo.primary), ("n", solo.other_primary)):
        assert f"sentinel leader-epoch {name} 0" in solo.shell.saved
        assert solo.peers[0].request_vote(primary, epoch=1)
        assert f"sentinel leader-epoch {name} 1" in solo.shell.saved


def test_a_vote_in_one_group_advances_the_epoch_of_the_other_without_delaying_it(
    solo: Solo,
) -> None:
    assert solo.peers[0].request_vote(solo.primary, epoch=7)
    solo.other_primary.kill()
    assert solo.time_until("+new-epoch 8") == DOWN_AFTER_MS + 2 * TICK_MS


def test_overlapping_failovers_keep_their_own_epochs_and_servers(solo: Solo) -> None:
    solo.primary.kill()
    solo.run(2 * TICK_MS)
    solo.other_primary.kill()
    solo.wait_for("+switch-master n")
    assert {
        f"sentinel monitor m {solo.replicas[0].address} 2",
        f"sentinel monitor n {solo.other_replica.address} 2",
        "sentinel config-epoch m 1",
        "sentinel config-epoch n 2",
    } <= set(solo.shell.saved)


def test_a_hello_switches_only_the_group_that_it_names(solo: Solo) -> None:
    solo.peers[0].announce(solo.other_replica, epoch=1, group="n")
    solo.peers[0].announce(solo.replicas[0], epoch=2, group="unknown")
    assert solo.named_primary("m") is solo.primary
    assert solo.named_primary("n") is solo.other_replica


def test_a_shared_peer_is_down_by_the_limit_of_each_group(solo: Solo) -> None:
    solo.do(f"SET n down-after-milliseconds {3 * DOWN_AFTER_MS}")
    [peer] = solo.peers
    peer.errors["PING"] = "NOAUTH"
    solo.wait_for("PING", peer)
    assert solo.time_until("+sdown sentinel") == DOWN_AFTER_MS
    assert solo.time_until("+sdown sentinel") == 2 * DOWN_AFTER_MS


def test_both_groups_notice_the_return_of_a_shared_peer(solo: Solo) -> None:
    [peer] = solo.peers
    peer.errors["PING"] = "NOAUTH"
    solo.wait_for("+sdown")
    peer.errors.clear()
    solo.wait_for("PING", peer)
    solo.run(TICK_MS)
    assert len(solo.events.texts("-sdown")) == 2


@pytest.mark.parametrize("command", ["REMOVE", "RESET"])
def test_a_command_for_one_group_does_not_disturb_the_election_of_the_other(
    solo: Solo, command: str
) -> None:
    [link] = solo.peers[0].links
    solo.other_primary.kill()
    solo.wait_for("+try-failover")
    solo(f"SENTINEL {command} m")
    assert solo.time_until("+elected-leader master n") == TICK_MS
    assert solo.peers[0].links == [link]
    assert solo.replicas[0].links == []


def test_a_reset_applies_to_every_group_that_matches(solo: Solo) -> None:
    assert solo("SENTINEL RESET *") == 2
    for member in (*solo.replicas, solo.other_replica, *solo.peers):
        assert member.links == []


def test_a_group_that_is_added_again_inherits_nothing_from_the_removed_one(solo: Solo) -> None:
    pipeline = f"SENTINEL REMOVE m\r\nSENTINEL MONITOR m {solo.replicas[0].address} 1\r\n"
    assert solo.client.raw(pipeline.encode()) == b"+OK\r\n" * 2
    solo.run(2000)
    assert solo.primary.links == []
    assert solo.replicas[0].links
    assert [line for line in solo.shell.saved if " m " in line and "epoch" not in line] == [
        f"sentinel monitor m {solo.replicas[0].address} 1"
    ]


def test_credentials_and_renamed_commands_reach_only_the_servers_of_their_group(solo: Solo) -> None:
    solo.do("SET n rename-command CLIENT RENAMED auth-pass secret")
    solo.run(2 * TICK_MS)
    solo.do("SET n auth-user name")
    solo.run(TICK_MS)
    for server in (solo.other_primary, solo.other_replica):
        assert set(server.received.texts("AUTH")) == {"AUTH secret", "AUTH name secret"}
        assert server.received.texts("RENAMED")
    solo.restart()
    for member in (solo.primary, *solo.replicas, *solo.peers):
        assert member.received.texts("AUTH") == []
        assert member.received.texts("RENAMED") == []
