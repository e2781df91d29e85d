"""The exact words that a Sentinel sends to servers, peers, subscribers and scripts."""

import pytest

from tests.sentinel.solo import (
    ASK,
    DOMAIN,
    HELLO_CHANNEL,
    OWN_IP,
    TICK_MS,
    Peer,
    Server,
    Solo,
    as_dict,
)
from tests.support.sentinel_node import ID

RECONFIG_SCRIPT = "sentinel client-reconfig-script m /bin/reconfigure"
OLD = "master m 10.0.0.1 7001"
TARGET = "slave 10.0.0.2:7002 10.0.0.2 7002 @ m 10.0.0.1 7001"
OTHER = "slave 10.0.0.3:7003 10.0.0.3 7003 @ m 10.0.0.1 7001"
NOTIFICATIONS = f"""\
# +monitor {OLD} quorum 2
# +sdown {OLD}
# +odown {OLD} #quorum 3/2
# +new-epoch 8
# +try-failover {OLD}
# +vote-for-leader {ID} 8
# +elected-leader {OLD}
# +failover-state-select-slave {OLD}
# +selected-slave {TARGET}
* +failover-state-send-slaveof-noone {TARGET}
* +failover-state-wait-promotion {TARGET}
- -role-change {TARGET} new reported role is master
# +promoted-slave {TARGET}
# +failover-state-reconf-slaves {OLD}
* +slave-reconf-sent {OTHER}
* +slave-reconf-inprog {OTHER}
* +slave-reconf-done {OTHER}
# +failover-end {OLD}
# +switch-master m 10.0.0.1 7001 10.0.0.2 7002
* +slave slave 10.0.0.3:7003 10.0.0.3 7003 @ m 10.0.0.2 7002
* +slave slave 10.0.0.1:7001 10.0.0.1 7001 @ m 10.0.0.2 7002
""".splitlines()
"""A leader's notifications as in Redis' log, where "#" marks a warning."""


@pytest.fixture(scope="module")
def leader() -> Solo:
    """A Sentinel that has led the failover of epoch 8. The tests only read its records."""
    lines = [
        "sentinel current-epoch 7",
        "sentinel config-epoch m 3",
        "sentinel notification-script m /bin/notify",
        "sentinel rename-command m config RENAMED",
        RECONFIG_SCRIPT,
    ]
    solo = Solo(*lines, replicas=2, peers=2, quorum=2)
    solo.primary.kill()
    solo.wait_for("+switch-master")
    return solo


def test_subscribers_get_every_notification(leader: Solo) -> None:
    assert leader.events.texts() == [line[2:] for line in NOTIFICATIONS]


def test_the_notification_script_gets_the_warnings(leader: Solo) -> None:
    calls = [arguments for path, *arguments in leader.shell.scripts if path == "/bin/notify"]
    assert calls == [line[2:].split(" ", 1) for line in NOTIFICATIONS if line.startswith("#")]


def test_the_reconfiguration_script_gets_the_role_and_both_addresses(leader: Solo) -> None:
    observer = Solo(RECONFIG_SCRIPT, peers=1)
    observer.peers[0].announce(observer.replicas[0], epoch=1)
    for solo, role in ((leader, "leader"), (observer, "observer")):
        calls = [words for path, *words in solo.shell.scripts if path == "/bin/reconfigure"]
        assert calls == [["m", role, "start", "10.0.0.1", "7001", "10.0.0.2", "7002"]]


def test_a_change_of_role_is_one_transaction_that_saves_and_disconnects(leader: Solo) -> None:
    for server, primary in zip(leader.replicas, ("NO ONE", "10.0.0.2 7002"), strict=True):
        commands = server.received.texts()
        assert commands[commands.index("MULTI") + 1 : commands.index("EXEC")] == [
            f"SLAVEOF {primary}",
            "RENAMED REWRITE",
            "CLIENT KILL TYPE normal",
            "CLIENT KILL TYPE pubsub",
        ]


def test_every_member_hears_of_the_new_primary_at_its_promotion(leader: Solo) -> None:
    [promoted_ms] = leader.events.times("+promoted-slave")
    sender = f"PUBLISH {HELLO_CHANNEL} {OWN_IP},26379,{ID}"
    for member in (*leader.replicas, *leader.peers):
        assert member.received.texts("PUBLISH") == [
            f"{sender},7,m,10.0.0.1,7001,3",
            f"{sender},8,m,10.0.0.2,7002,8",
        ]
        assert 0 <= member.received.times("PUBLISH")[-1] - promoted_ms <= TICK_MS


@pytest.mark.parametrize(
    ("lines", "address"),
    [
        (["port 1", "tls-port 2", "sentinel announce-ip 10.9.9.9"], "10.9.9.9,1"),
        (["port 1", "tls-port 2", "tls-replication yes"], f"{OWN_IP},2"),
        (["port 1", "sentinel announce-port 3"], f"{OWN_IP},3"),
    ],
    ids=["announce-ip", "tls", "announce-port"],
)
def test_a_hello_has_the_address_at_which_peers_can_connect(lines: list[str], address: str) -> None:
    solo = Solo(*lines, replicas=0)
    solo.wait_for(f"PUBLISH {HELLO_CHANNEL} {address},", solo.primary)
    assert {each.tls for each in solo.connects} == {"tls-replication yes" in lines}


@pytest.mark.parametrize(("announces", "suffix"), [("yes", DOMAIN), ("no", "")])
def test_announce_hostnames_decides_on_every_address(announces: str, suffix: str) -> None:
    lines = "sentinel resolve-hostnames yes", f"sentinel announce-hostnames {announces}"
    solo = Solo(*lines, RECONFIG_SCRIPT, replicas=2, peers=1)
    solo.shell.saved = [line.replace(" 700", f"{DOMAIN} 700") for line in solo.shell.saved]
    solo.restart()
    solo.primary.kill()
    solo.wait_for("+slave-reconf-sent")
    old, new = f"10.0.0.1{suffix}", f"10.0.0.2{suffix}"
    assert solo.peers[0].received.texts(f"{ASK} {old} 7001")
    assert solo.peers[0].received.texts("PUBLISH")[-1].endswith(f",{new},7002,1")
    assert solo.replicas[1].received.texts("SLAVEOF") == [f"SLAVEOF {new} 7002"]
    assert solo.shell.scripts[0][-4:] == (old, "7001", new, "7002")
    assert solo("SENTINEL GET-MASTER-ADDR-BY-NAME m") == [new.encode(), b"7002"]
    assert f"sentinel monitor m 10.0.0.2{DOMAIN} 7002 1" in solo.shell.saved


def test_peers_get_requirepass_until_credentials_of_their_own_are_set() -> None:
    solo = Solo("requirepass own", replicas=0, peers=1)
    for setting in ("sentinel-pass secret", "sentinel-user name"):
        solo.do(f"CONFIG SET {setting}")
        solo.run(TICK_MS)
    assert solo.peers[0].received.texts("AUTH") == ["AUTH own", "AUTH secret", "AUTH name secret"]
    assert solo.primary.received.texts("AUTH") == []


def test_clients_are_not_told_of_a_replica_that_asks_not_to_be_announced() -> None:
    solo = Solo(replicas=2)
    hidden, shown = solo.replicas
    hidden.info["replica_announced"] = 0
    solo.restart()
    assert [as_dict(each)["ip"] for each in solo("SENTINEL REPLICAS m")] == [shown.host]


def test_the_flags_of_the_replicas_show_the_progress_of_a_failover() -> None:
    solo = Solo("sentinel parallel-syncs m 3", replicas=4)
    _, rejecting, syncing, _ = solo.replicas
    rejecting.errors["SLAVEOF"] = "NOPERM"
    syncing.info["master_link_status"] = "down"
    solo.do("FAILOVER m")
    solo.wait_for("+slave-reconf-done")
    assert [as_dict(each)["flags"] for each in solo("SENTINEL REPLICAS m")] == [
        "slave,promoted",
        "slave,reconf_sent",
        "slave,reconf_inprog",
        "slave,reconf_done",
    ]


def test_info_cache_has_the_last_info_of_each_server_of_the_group_and_its_age() -> None:
    solo = Solo(has_second_group=True)
    solo.run(30)
    name, entries = solo("SENTINEL INFO-CACHE n")
    assert name == b"n"
    for (age_ms, text), server in zip(
        entries, (solo.other_primary, solo.other_replica), strict=True
    ):
        assert age_ms == 30
        assert server.run_id.encode() in text


def test_only_the_primary_introduces_replicas() -> None:
    solo = Solo()
    stranger = Server(solo, "10.9.9.9", 9999)
    solo.replicas[0].follows = None
    solo.replicas[0].info["slave0"] = f"ip={stranger.host},port={stranger.port},state=online"
    solo.restart()
    assert solo.events.texts("+slave") == []


def test_a_peer_whose_address_another_has_taken_still_counts_as_a_voter() -> None:
    solo = Solo(replicas=0, peers=2)
    moved, displaced = solo.peers
    moved.kill()
    displaced.kill()
    successor = Peer(solo, displaced.host, displaced.port)
    successor.run_id = moved.run_id
    successor.announce(solo.primary, epoch=0)
    ports = {each["runid"]: each["port"] for each in map(as_dict, solo("SENTINEL SENTINELS m"))}
    assert ports == {moved.run_id: str(displaced.port), displaced.run_id: "0"}


def test_a_peer_that_announces_two_addresses_stays_at_the_first() -> None:
    solo = Solo(replicas=0, peers=1)
    solo.do(f"DEBUG publish-period {TICK_MS}")
    [peer] = solo.peers
    twin = Peer(solo, "10.9.9.9", peer.port)
    solo.run(2 * TICK_MS)
    for sender in (peer, twin):
        sender.announce(solo.primary, epoch=0)
    assert solo.state(peer)["ip"] == peer.host


def test_a_request_with_the_own_id_gets_no_vote() -> None:
    solo = Solo(replicas=0)
    assert solo(f"{ASK} {solo.primary.address} 1 {ID}") == [0, b"*", 0]
