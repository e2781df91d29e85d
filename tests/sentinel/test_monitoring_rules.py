"""Each condition of monitoring, identity, stalls and reconfiguration, tested alone."""

from __future__ import annotations

from typing import Any

import pytest

from pyredis.base.interfaces.machine import Close, Connect, Tick
from pyredis.base.timers import NEVER
from pyredis.protocol.client.replies import Failure, Status
from pyredis.protocol.resp import Error
from pyredis.sentinel import scheduler
from pyredis.sentinel.extensions.best_copy import has_taken_over
from pyredis.sentinel.extensions.fast_failover import FastFailover
from pyredis.sentinel.model import identity, names
from pyredis.sentinel.model.actions import Resolve, RunScript, ScriptEnded, ScriptStarted
from pyredis.sentinel.model.events import ReconfigurationReason, SwitchReason
from pyredis.sentinel.model.instances import MonitoredNode
from pyredis.sentinel.model.links import CONNECT_TIMEOUT_MS, PENDING_MAX, REPLY_MAX_BYTES
from pyredis.sentinel.rules import election, monitoring, node_commands
from pyredis.sentinel.rules.hello import switch_primary
from pyredis.sentinel.server import admin
from tests.sentinel.links import LinkHarness
from tests.sentinel.rig import Rig, address
from tests.sentinel.world import NAME


@pytest.fixture
def rig() -> Rig:
    return Rig()


def reply_to_info(
    rig: Rig, node: MonitoredNode, follows: MonitoredNode | None, run_id: str = "", more: str = ""
) -> None:
    """Answer a request for the full INFO of a node."""
    monitoring.request_info(rig.group, rig.now, node)
    lines = [f"run_id:{run_id or node.run_id}", f"role:{'slave' if follows else 'master'}"]
    if follows:
        lines += [f"master_host:{follows.host}", f"master_port:{follows.port}"]
    rig.reply(node, "INFO", "\r\n".join([*lines, *more.split()]).encode())


def count(rig: Rig, kind: type) -> int:
    return sum(type(action) is kind for action in rig.shared.outbox.actions)


# INFO, PING and hello


def test_an_overloaded_link_gets_no_more_requests(rig: Rig) -> None:
    for member in (rig.b, rig.p):
        member.link.commands.pending.extend([None] * PENDING_MAX)
    monitoring.send_periodic_commands(rig.group, rig.now + 10_000)
    assert (rig.sent(rig.b), rig.sent(rig.p)) == ([], [])
    assert [text.split()[0] for text in rig.sent(rig.c)] == ["INFO", "PING", "PUBLISH"]


def test_a_link_that_another_group_has_just_pinged_is_skipped(rig: Rig) -> None:
    rig.p.link.ping_sent_ms = rig.now + 900
    rig.extension(FastFailover).act(rig.now + 1000)
    assert (rig.sent(rig.p), rig.sent(rig.q)) == ([], ["PING"])


def test_no_hello_is_sent_where_paused_writes_could_block_it(rig: Rig) -> None:
    election.vote(rig.group, rig.now, 1, "x")
    rig.b.writes_paused = True
    rig.report(rig.c, failover="waiting-for-sync")
    rig.group.send_hello_now()
    monitoring.send_periodic_commands(rig.group, rig.now)
    assert [each for each in rig.group.members() if rig.sent(each, "PUBLISH")] == [rig.p, rig.q]


@pytest.mark.parametrize("is_down", [False, True])
def test_redis_sentinels_learn_later_of_the_successor_of_a_dead_primary(
    rig: Rig, is_down: bool
) -> None:
    rig.p.link.is_pyredis, rig.a.link.commands.is_open = False, not is_down
    rig.b.link.ping_pending_since_ms = 1
    switch_primary(rig.group, rig.now, rig.b, 1, SwitchReason.NEWER_CONFIG)
    assert (rig.b.link.ping_pending_since_ms, rig.c.info_requested_ms) == (rig.now, 0)
    rig.step()
    monitoring.send_periodic_commands(rig.group, rig.now)
    assert bool(rig.sent(rig.p, "PUBLISH")) != is_down
    assert rig.sent(rig.q, "PUBLISH")
    monitoring.send_periodic_commands(rig.group, rig.now + 200)
    assert rig.sent(rig.p, "PUBLISH")


@pytest.mark.parametrize("period_ms", [0, 5000])
def test_a_new_run_id_is_a_reboot(rig: Rig, period_ms: int) -> None:
    rig.group.settings.reboot_down_after_ms = period_ms
    rig.b.aliases.add(("10.0.0.2", 1))
    rig.c.run_id = ""
    for node in rig.group.nodes():
        reply_to_info(rig, node, None if node is rig.a else rig.a, f"new{node.port}")
    assert (rig.events, rig.b.aliases) == (["+reboot"] * 2, set())
    assert (rig.a.is_rebooting, rig.b.is_rebooting) == (bool(period_ms), False)


@pytest.mark.parametrize("doubt", ["", "primary is up", "unobserved", "restart", "empty"])
def test_a_change_of_role_is_a_promotion_only_during_an_outage(rig: Rig, doubt: str) -> None:
    rig.a.down_since_ms = None if doubt == "primary is up" else rig.now
    rig.report(rig.b, offset=1 if doubt == "empty" else 9)
    rig.b.info_ms = rig.now - (doubt == "unobserved")  # it may have been detached earlier
    for _ in range(2):
        reply_to_info(rig, rig.b, None, "new" if doubt == "restart" else "")
        assert has_taken_over(rig.group, rig.b) == (not doubt)
    assert (rig.events.count("-role-change"), rig.b.role_since_ms) == (1, rig.now)
    rig.b.awaits_demotion = True
    reply_to_info(rig, rig.b, None)
    assert rig.b.awaits_demotion
    reply_to_info(rig, rig.b, rig.a)
    assert (has_taken_over(rig.group, rig.b), rig.b.awaits_demotion, rig.events[-1]) == (
        False,
        False,
        "+role-change",
    )


@pytest.mark.parametrize("trouble", ["", "outage", "failover", "link", "never synced"])
def test_replicas_are_sent_info_every_second_in_trouble(rig: Rig, trouble: str) -> None:
    if trouble == "outage":
        rig.fail_primary()
    elif trouble == "failover":
        rig.stand()
    rig.report(rig.b, link_down_ms=1000 * (trouble == "link"), has_never_synced=" " in trouble)
    rig.a.info_requested_ms = rig.b.info_requested_ms = rig.now
    periods = [monitoring.info_due_ms(rig.group, node) - rig.now for node in (rig.a, rig.b)]
    assert periods == [10_000, 1000 if trouble else 10_000]


# Identity


def test_a_listed_replica_is_added_once(rig: Rig) -> None:
    listed = (address(rig.a), address(rig.b), ("name", 1), ("10.0.0.2", 1))
    rig.report(rig.a, replicas=listed)
    rig.fail_primary()
    identity.discover(rig.group, rig.now)
    assert (rig.events, rig.shared.has_unsaved, rig.group.rules_are_due) == (["+slave"], True, True)
    rig.shared.names.resolved(rig.now, "name", ())
    identity.discover(rig.group, rig.now)
    assert len(rig.group.replicas) == 3
    rig.shared.settings.resolve_hostnames = True
    identity.discover(rig.group, rig.now)
    assert len(rig.group.replicas) == 4


def test_duplicates_are_merged_except_the_target_of_a_failover(rig: Rig) -> None:
    rig.b.run_id = rig.c.run_id = rig.a.run_id
    rig.group.failover.target = rig.b
    identity.merge(rig.group)
    assert rig.group.nodes() == [rig.a, rig.b]
    assert (rig.events, rig.shared.has_unsaved, rig.group.rules_are_due) == (
        ["-dup-slave"],
        True,
        True,
    )
    assert (rig.a.is_at(*address(rig.c)), rig.c.link.is_open) == (True, False)


def test_three_entries_of_a_server_are_merged_at_once(rig: Rig) -> None:
    rig.b.run_id = rig.c.run_id = rig.a.run_id
    identity.merge(rig.group)
    assert rig.group.nodes() == [rig.a]


def test_different_run_ids_outweigh_a_shared_address(rig: Rig) -> None:
    rig.b.aliases.add(address(rig.c))
    assert not rig.b.is_same(rig.c)
    rig.c.run_id = ""
    assert rig.b.is_same(rig.c)
    rig.a.run_id = ""
    assert not rig.a.is_same(rig.c)


def test_probes_are_bounded_and_expire(rig: Rig) -> None:
    for port in range(identity.PROBES_MAX + 1):
        identity.probe(rig.group, rig.now, "10.0.0.2", port)
    assert rig.group.rules_are_due
    identity.run_probes(rig.group, rig.now)
    assert count(rig, Connect) == identity.PROBES_MAX
    assert identity.run_probes(rig.group, rig.now + identity.PROBE_MS) == NEVER
    assert (count(rig, Close), rig.group.probes) == (identity.PROBES_MAX, {})


@pytest.mark.parametrize("is_known", [False, True])
def test_a_probe_asks_once_and_finds_an_alias(rig: Rig, is_known: bool) -> None:
    rig.c.run_id = ""
    identity.probe(rig.group, rig.now, "10.0.0.2", 1)
    identity.run_probes(rig.group, rig.now)
    [(link, _)] = rig.group.probes.values()
    link.connected(rig.now, link.commands, None)
    info = b"$47\r\nrun_id:%s\r\n" % rig.a.run_id.encode() if is_known else b"-NOPERM\r\n"
    link.received(rig.now, link.commands, b"+OK\r\n+PONG\r\n" + info)
    identity.probe(rig.group, rig.now, "10.0.0.2", 1)
    identity.run_probes(rig.group, rig.now + 1000)
    assert (count(rig, Connect), count(rig, Close)) == (1, 1)
    assert [bool(node.aliases) for node in rig.group.nodes()] == [is_known, False, False]


def test_a_peer_that_is_this_sentinel_is_dropped(rig: Rig) -> None:
    rig.p.link.reported_id = rig.my_id
    scheduler.update_identities(rig.group, rig.now)
    assert (rig.events, rig.is_saved, len(rig.group.peers)) == (["-dup-sentinel"], True, 1)


def test_a_lookup_is_repeated_only_when_it_is_old_or_has_failed(rig: Rig) -> None:
    cache = rig.shared.names
    for at_ms in (0, names.REFRESH_MS):
        assert not cache.request(at_ms, "Name", (rig.group,))
    assert (count(rig, Resolve), cache.is_pending("name"), cache.is_confirmed("name")) == (
        1,
        1,
        0,
    )
    cache.resolved(0, "name", ["10.0.0.2"])
    assert (rig.group.rules_are_due, cache.is_confirmed("name")) == (True, True)
    rig.clear()
    for host in ("name", "", "10.0.0.2"):
        assert cache.request(names.REFRESH_MS - 1, host, (rig.group,))
    assert not count(rig, Resolve)
    cache.request(names.REFRESH_MS, "name")
    version = cache.version
    cache.resolved(0, "name", ["10.0.0.2"])
    assert (cache.version, rig.group.rules_are_due) == (version, False)
    cache.resolved(0, "name", [])
    assert (cache.addresses("name"), cache.is_confirmed("name")) == (("10.0.0.2",), False)
    cache.request(names.RETRY_MS, "name")
    assert count(rig, Resolve) == 2


def test_a_full_cache_evicts_only_unused_names(rig: Rig, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(names, "NAMES_MAX", 3)
    cache = rig.shared.names
    for at_ms, name in ((0, "pending"), (0, "old"), (1, "used"), (1, "no room")):
        cache.request(at_ms, name)
    for name in ("old", "used"):
        cache.resolved(1, name, ["10.0.0.2"])
    assert not cache.request(names.UNUSED_MS, "new")
    assert [cache.is_pending(name) for name in ("pending", "no room")] == [True, False]
    assert [bool(cache.addresses(name)) for name in ("old", "used")] == [False, True]


# Links


def test_a_ping_reply_wakes_the_group_only_if_late_or_invalid(rig: Rig) -> None:
    for silence_ms, reply, wakes in ((0, "PONG", False), (500, "PONG", True), (0, "OK", True)):
        rig.b.link.ping(rig.now - silence_ms)
        rig.group.rules_are_due = False
        rig.reply(rig.b, "PING", Status(reply))
        assert rig.group.rules_are_due == wakes
    rig.reply(rig.b, "PING", b"PONG")
    assert rig.b.link.ping_pending_since_ms is not None


def test_a_silent_subscription_is_reopened(rig: Rig) -> None:
    link = rig.b.link
    assert link.messages is not None
    link.messages.received_ms = rig.now + 10_000
    assert link.maintain(rig.now + 15_999, 1000) == rig.now + 16_000
    link.maintain(rig.now + 16_000, 1000)
    assert (count(rig, Close), count(rig, Connect), link.is_open) == (1, 1, True)


def test_only_the_last_attempt_shows_a_closed_port(rig: Rig) -> None:
    link = rig.b.link
    link.lost(rig.now, link.commands, is_refused=True)
    assert link.messages is not None
    link.lost(rig.now, link.messages)
    assert (link.is_refused, rig.group.rules_are_due) == (True, True)
    for later_ms in (100, 100 + CONNECT_TIMEOUT_MS):
        link.maintain(rig.now + later_ms, 1000, is_eager=True)
    assert (link.is_refused, count(rig, Connect), count(rig, Close)) == (False, 2, 3)
    for is_refused in (True, False):
        link.lost(rig.now, link.commands, is_refused=is_refused)
    assert not link.is_refused


def test_an_endless_reply_ends_the_connection(rig: Rig) -> None:
    link = rig.b.link
    link.received(rig.now, link.commands, b"$99999999\r\n" + bytes(REPLY_MAX_BYTES))
    assert not link.is_open


def test_an_order_aborts_a_failover_command_and_keeps_the_first_error(rig: Rig) -> None:
    rig.report(rig.b, failover="waiting-for-sync")
    node_commands.point_at(rig.group, rig.now, rig.b, rig.a, ReconfigurationReason.WRONG_ROLE)
    assert rig.sent(rig.b)[:3] == ["MULTI", "FAILOVER ABORT", "SLAVEOF 10.0.0.1 7000"]
    assert rig.sent(rig.b)[-1] == "EXEC"
    rig.reply(rig.b, "SLAVEOF", Failure("NOPERM"))
    rig.reply(rig.b, "EXEC", Failure("EXECABORT"))
    assert rig.b.command_error == "NOPERM / EXECABORT"


# Stalls


def test_a_stall_is_discounted_except_for_servers_that_are_down(rig: Rig) -> None:
    due_ms = rig.machine.deadline()
    assert due_ms is not None
    rig.b.link.ping_pending_since_ms = rig.c.link.ping_pending_since_ms = rig.c.down_since_ms = 1
    rig.machine.check_clocks(due_ms + 20)
    assert rig.b.link.ping_pending_since_ms == 1
    rig.machine.check_clocks(due_ms + 300)
    silences = [node.link.ping_pending_since_ms for node in rig.group.nodes()]
    assert (silences, rig.events) == ([None, 301, 1], [])


def test_tilt_begins_once_and_interrupts_a_failover(rig: Rig) -> None:
    rig.stand()
    rig.clear()
    for later_ms in (5000, 10_000):
        rig.machine.is_master_down(rig.now + later_ms, "10.0.0.2", 1, 0, "*")
    assert rig.events == ["+tilt", "-failover-abort-tilt"]
    assert rig.machine.tilt.ends_ms == rig.now + 40_000


# Commands


@pytest.mark.parametrize(
    ("name", "arguments", "event"),
    [
        ("monitor", ("other", "10.0.0.2", "1", "1"), "+monitor"),
        ("remove", (NAME,), "-monitor"),
        ("reset", ("*",), "+reset-master"),
        ("set_options", (NAME, ["quorum", "1"]), "+set"),
    ],
)
def test_a_change_is_published_and_saved(rig: Rig, name: str, arguments: Any, event: str) -> None:
    rig.stand()
    failover = rig.group.failover
    rig.shared.due_groups.clear()
    rig.clear()
    getattr(admin, name)(rig.machine, rig.now, *arguments)
    assert (rig.events, rig.is_saved, bool(rig.shared.due_groups)) == ([event], True, True)
    is_kept = name in ("monitor", "set_options")
    assert failover.is_active == rig.a.link.is_open == rig.b.link.is_open == is_kept


def test_new_credentials_reconnect_the_links_that_use_them(rig: Rig) -> None:
    admin.set_settings(rig.machine, rig.now, ["announce-port", "1"])
    assert (rig.p.link.is_open, rig.p.hello_due_ms, rig.is_saved) == (True, 0, True)
    admin.set_settings(rig.machine, rig.now, ["sentinel-pass", "x"])
    assert (rig.p.link.is_open, rig.b.link.is_open) == (False, True)
    admin.set_options(rig.machine, rig.now, NAME, ["auth-pass", "secret"])
    assert not rig.b.link.is_open
    assert "secret" not in str(rig.shared.outbox.actions)


@pytest.mark.parametrize(
    ("name", "arguments", "error"),
    [
        ("monitor", ("a\nb", "10.0.0.2", "1", "1"), "control characters"),
        ("monitor", ("m", "10.0.0.2", "1", "x"), "Invalid quorum"),
        ("monitor", ("m", "10.0.0.2", "1", "0"), "1 or greater"),
        ("monitor", ("m", "10.0.0.2", "x", "1"), r"Invalid port(?! number)"),
        ("monitor", ("m", "10.0.0.2", "65536", "1"), "port number"),
        ("monitor", ("m", "name", "1", "1"), "hostname"),
        ("monitor", (NAME, "10.0.0.2", "1", "1"), "Duplicate"),
        ("remove", ("m",), "No such master"),
        ("failover", (NAME, "NOW"), "Unknown failover option"),
        ("set_options", (NAME, ["auth-pass", "a\nb"]), "control characters"),
        ("set_options", (NAME, ["quorum"]), "number of arguments"),
        ("set_options", (NAME, ["quorum", "0"]), "Invalid argument"),
        ("set_options", (NAME, ["unknown", "a", "b"]), "Unknown option"),
        ("set_options", (NAME, ["rename-command", "a"]), "number of arguments"),
        ("set_options", (NAME, ["rename-command", "a", ""]), "Invalid argument"),
        ("set_options", (NAME, ["rename-command", "", "a"]), "Invalid argument"),
        ("set_options", (NAME, ["notification-script", "/bin/x"]), "denied"),
        ("set_settings", (["announce-ip", "a\nb"],), "control characters"),
        ("set_settings", (["unknown", "1"],), "Invalid argument"),
        ("set_settings", (["loglevel", "loud"],), "Invalid value"),
        ("set_settings", (["announce-ip", "a", "ANNOUNCE-IP", "b"],), "Duplicate"),
    ],
)
def test_a_rejected_command_changes_nothing(
    rig: Rig, name: str, arguments: Any, error: str
) -> None:
    with pytest.raises(Error, match=error):
        getattr(admin, name)(rig.machine, rig.now, *arguments)
    assert (rig.shared.outbox.actions, rig.is_saved) == ([], False)


def test_a_manual_failover_needs_a_replica_and_no_other_failover(rig: Rig) -> None:
    rig.report(rig.a, failover="")
    with pytest.raises(Error, match="NOGOODPRIMARY"):
        admin.failover(rig.machine, rig.now, NAME, "COORDINATED")
    with pytest.raises(Error, match="NOGOODSLAVE"):
        admin.failover(rig.machine, rig.now + 60_000, NAME)
    admin.failover(rig.machine, rig.now, NAME)
    with pytest.raises(Error, match="INPROG"):
        admin.failover(rig.machine, rig.now, NAME)


def test_ckquorum_names_only_what_is_missing(rig: Rig) -> None:
    rig.p.down_since_ms, rig.group.settings.quorum = rig.now, 3
    with pytest.raises(Error, match=r"2 usable Sentinels\. [^.]*specified quorum[^.]*$"):
        admin.check_quorum(rig.machine, NAME)
    rig.q.down_since_ms, rig.group.settings.quorum = rig.now, 1
    with pytest.raises(Error, match=r"1 usable Sentinels\. [^.]*majority[^.]*$"):
        admin.check_quorum(rig.machine, NAME)


def test_options_and_periods_take_effect(rig: Rig) -> None:
    rig.shared.settings.deny_scripts_reconfig = False
    with pytest.raises(Error, match="non executable"):
        admin.set_options(rig.machine, rig.now, NAME, ["notification-script", "/missing"])
    words = "parallel-syncs 3 auth-user u rename-command a b rename-command a A"
    admin.set_options(rig.machine, rig.now, NAME, [*words.split(), "notification-script", ""])
    settings = rig.group.settings
    assert (settings.parallel_syncs, settings.auth_user) == (3, "u")
    assert not settings.renamed
    rig.clear()
    for words in ("ping-period", "ping-period 0", "unknown 1"):
        with pytest.raises(Error):
            admin.set_periods(rig.machine, words.split())
    admin.set_periods(rig.machine, ["ping-period", "7"])
    assert (rig.shared.periods.ping_ms, rig.group.rules_are_due) == (7, True)
    assert admin.get_settings(rig.machine, ["*-PORT"]) == {b"announce-port": b"0"}


def test_a_warning_runs_the_notification_script_and_a_failed_script_is_retried(rig: Rig) -> None:
    rig.shared.periods.script_retry_ms = 1
    admin.set_options(rig.machine, rig.now, NAME, ["quorum", "2"])
    rig.group.settings.notification_script = "/bin/notify"
    for level in ("debug", "notice", "warning"):
        rig.group.publish(level, level, "text")
    assert rig.events == ["+set", "notice", "warning"]
    [run] = [each for each in rig.machine.step(rig.now, Tick()) if isinstance(each, RunScript)]
    assert run.argv == ("/bin/notify", "warning", "text")
    rig.machine.step(rig.now, ScriptStarted(run.job, 77))
    rig.machine.step(rig.now, ScriptEnded(run.job, 1))
    assert rig.machine.deadline() == rig.now + 1
    assert RunScript in map(type, rig.machine.step(rig.now + 1, Tick()))


def test_a_removed_group_is_left_alone(rig: Rig) -> None:
    identity.probe(rig.group, rig.now, "10.0.0.2", 1)
    identity.run_probes(rig.group, rig.now)
    admin.remove(rig.machine, rig.now, NAME)
    rig.machine.run_rules(rig.now)
    assert (rig.shared.outbox.connections, rig.machine.deadline()) == ({}, None)
    rig.shared.save_soon()
    assert rig.machine.deadline() is not None


@pytest.mark.parametrize(("password", "login"), [("", "AUTH required"), ("x", "AUTH user x")])
def test_peers_are_asked_with_sentinel_pass_or_else_requirepass(
    rig: Rig, password: str, login: str
) -> None:
    settings = rig.shared.settings
    settings.requirepass, settings.sentinel_user = "required", "user"
    settings.sentinel_pass, settings.announce_port = password, 77
    rig.p.link.connected(rig.now, rig.p.link.commands, None)
    assert rig.sent(rig.p)[0] == login
    assert rig.shared.own_address(rig.p.link)[1] == 77
    rig.reply(rig.p, "INFO", Failure("NOPERM"))
    assert not rig.p.link.is_pyredis


def test_monitor_waits_for_the_lookup_of_a_name(rig: Rig) -> None:
    rig.shared.settings.resolve_hostnames = True
    arguments = (rig.machine, rig.now, "m", "name", "1", "1")
    assert not admin.monitor(*arguments)
    rig.shared.names.resolved(rig.now, "name", ())
    with pytest.raises(Error, match="hostname"):
        admin.monitor(*arguments)
    rig.shared.names.resolved(rig.now - names.RETRY_MS, "name", ["10.0.0.2"])
    assert admin.monitor(*arguments), "a known address serves while it is looked up again"
    rig.clear()
    assert (admin.reset(rig.machine, rig.now, "x*"), rig.is_saved) == (0, False)


def test_groups_share_the_link_to_a_peer(rig: Rig) -> None:
    other = rig.machine.add_group(rig.now, "other", "10.0.0.2", 1, 1)
    peer = other.add_peer(rig.now, rig.p.run_id, *address(rig.p))
    assert peer.link is rig.p.link
    peer.link.commands.pending.extend([None] * PENDING_MAX)
    assert not peer.link.is_overloaded, "each group may have that many requests in flight"
    other.drop(peer)
    assert (rig.p.link.is_open, rig.p.link.users) == (True, [rig.group])


def test_addresses_are_compared_in_canonical_form(rig: Rig) -> None:
    assert rig.b.is_at("::ffff:10.0.0.1", rig.b.port)
    node = rig.group.add_replica(rig.now, "Name", 1)
    assert node is not None
    assert (rig.group.find("NAME", 1), node.ip) == (node, "Name")


def test_entries_are_not_merged_by_an_address_that_may_be_out_of_date(rig: Rig) -> None:
    rig.group.add_replica(rig.now, "name", rig.b.port)
    rig.shared.names.request(rig.now, "name")
    for answer, merges in ((["10.0.0.1"], None), ([], 0), (["10.0.0.1"], 1)):
        rig.shared.names.resolved(rig.now, "name", answer)
        if merges is not None:
            scheduler.update_identities(rig.group, rig.now)
            assert rig.events == ["-dup-slave"] * merges


def test_a_replica_with_our_data_and_an_unknown_primary_starts_a_probe(rig: Rig) -> None:
    reply_to_info(rig, rig.a, None, more="master_replid:ours")
    for replid, count in (("other", 0), ("ours", 1)):
        reply_to_info(rig, rig.c, rig.a, more=f"master_replid:{replid}")
        assert not rig.group.probes
        reply_to_info(rig, rig.b, rig.p, more=f"master_replid:{replid}")  # type: ignore[arg-type]
        assert len(rig.group.probes) == count


@pytest.mark.parametrize(
    "push", [b":1", b"*1\r\n:1", b"*3\r\n+a\r\n+b\r\n$1\r\nc", b"*3\r\n$7\r\nmessage\r\n+b\r\n:1"]
)
def test_only_a_message_on_the_subscription_is_a_hello(push: bytes) -> None:
    harness = LinkHarness()
    assert harness.link.messages is not None
    harness.link.received(harness.now_ms, harness.link.messages, push + b"\r\n")
    assert not harness.received


@pytest.mark.parametrize("is_right", [False, True])
def test_a_link_to_a_peer_checks_its_id_and_implementation(rig: Rig, is_right: bool) -> None:
    link = rig.p.link
    link.connected(rig.now, link.commands, None)
    rig.reply(rig.p, "INFO", b"redis_version:7\r\n" + b"pyredis_version:1" * is_right)
    rig.reply(rig.p, "SENTINEL MYID", (rig.p if is_right else rig.q).run_id.encode())
    assert link.is_open == link.is_pyredis == is_right
