"""Each condition of monitoring, identity, stalls and reconfiguration, tested alone."""

from collections.abc import Callable
from typing import Any

import pytest

from pyredis.base.interfaces.machine import Close, Connect, Persist, Send, Tick
from pyredis.base.timers import NEVER
from pyredis.protocol.client.replies import Failure, Status
from pyredis.protocol.resp import Error
from pyredis.sentinel import scheduler
from pyredis.sentinel.model import identity, names
from pyredis.sentinel.model.actions import Resolve, RunScript, ScriptEnded, ScriptStarted
from pyredis.sentinel.model.events import ReconfigurationReason, SwitchReason
from pyredis.sentinel.model.freshness import has_taken_over
from pyredis.sentinel.model.instances import MonitoredNode
from pyredis.sentinel.model.links import PENDING_MAX, REPLY_MAX_BYTES
from pyredis.sentinel.model.messages import Hello
from pyredis.sentinel.rules import election, monitoring, node_commands
from pyredis.sentinel.rules.hello import switch_primary
from pyredis.sentinel.server import admin
from tests.sentinel.links import LinkHarness
from tests.sentinel.rig import INFO_PERIOD_MS, Rig, address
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
    for member in (rig.replica1, rig.peer1):
        member.link.commands.pending.extend([None] * PENDING_MAX)
    monitoring.send_periodic_commands(rig.group, rig.now + 10_000)
    assert rig.sent(rig.replica1) == []
    assert rig.sent(rig.peer1) == []
    assert [text.split()[0] for text in rig.sent(rig.replica2)] == ["INFO", "PING", "PUBLISH"]


def test_no_hello_is_sent_where_paused_writes_could_block_it(rig: Rig) -> None:
    election.vote(rig.group, rig.now, 1, "x")
    rig.replica1.writes_paused = True
    rig.report(rig.replica2, failover="waiting-for-sync")
    rig.group.send_hello_now()
    monitoring.send_periodic_commands(rig.group, rig.now)
    assert [each for each in rig.group.members() if rig.sent(each, "PUBLISH")] == [
        rig.peer1,
        rig.peer2,
    ]
    rig.fail_primary()  # Nobody plans a switch with a primary that is down.
    rig.group.send_hello_now()
    monitoring.send_periodic_commands(rig.group, rig.now)
    assert rig.sent(rig.primary, "PUBLISH")


def test_a_message_that_follows_a_save_is_not_merged_into_an_earlier_one(rig: Rig) -> None:
    rig.shared.outbox.send(1, b"before")
    rig.shared.save()
    rig.shared.outbox.send(1, b"after")
    assert list(map(type, rig.machine.take())) == [Send, Persist, Send]


def test_a_group_gets_its_next_tick_after_a_rule_has_raised_an_exception(
    rig: Rig, monkeypatch: pytest.MonkeyPatch
) -> None:
    due_ms = rig.group.deadline_ms
    monkeypatch.setattr(monitoring, "send_periodic_commands", lambda *_: 1 / 0)
    with pytest.raises(ZeroDivisionError):
        rig.machine.handle(due_ms, Tick())
    assert due_ms < (rig.machine.deadline() or 0) <= due_ms + 100


def test_a_switch_reopens_the_link_that_the_promotion_has_closed(rig: Rig) -> None:
    link = rig.replica1.link
    link.reconnect(rig.now)
    link.maintain(rig.now, 300)
    link.lost(rig.now, link.commands)
    switch_primary(rig.group, rig.now, rig.replica1, 1, SwitchReason.NEWER_CONFIG)
    link.maintain(rig.now + 100, 300)
    assert link.commands.is_in_use


def test_a_switch_restarts_the_silence_of_the_new_primary_and_requests_info(rig: Rig) -> None:
    rig.replica1.link.ping_pending_since_ms = 1
    switch_primary(rig.group, rig.now, rig.replica1, 1, SwitchReason.NEWER_CONFIG)
    assert rig.replica1.link.ping_pending_since_ms == rig.now
    assert rig.replica2.info_requested_ms == 0


@pytest.mark.parametrize("period_ms", [0, 5000])
def test_a_new_run_id_is_a_reboot(rig: Rig, period_ms: int) -> None:
    rig.group.settings.reboot_down_after_ms = period_ms
    rig.replica1.aliases.add(("10.0.0.2", 1))
    rig.replica2.start_afresh(rig.now)
    for node in rig.group.nodes():
        reply_to_info(rig, node, None if node is rig.primary else rig.primary, f"new{node.port}")
    assert rig.events == ["+reboot"] * 2
    assert rig.replica1.aliases == set()
    assert rig.primary.is_rebooting == bool(period_ms)
    assert not rig.replica1.is_rebooting


def begin_outage(rig: Rig) -> None:
    """Mark the primary as down, and let ``replica1`` report after that, with some data."""
    rig.primary.down_since_ms = rig.now
    rig.report(rig.replica1, offset=9)


def counts_as_promoted(rig: Rig, run_id: str = "") -> bool:
    """Let ``replica1`` report the primary role twice. Return whether it has taken over."""
    reply_to_info(rig, rig.replica1, follows=None, run_id=run_id)
    result = has_taken_over(rig.group, rig.replica1)
    reply_to_info(rig, rig.replica1, follows=None, run_id=run_id)
    assert has_taken_over(rig.group, rig.replica1) == result
    assert rig.events.count("-role-change") == 1
    assert rig.replica1.role_since_ms == rig.now
    return result


def test_a_change_of_role_during_an_outage_is_a_promotion(rig: Rig) -> None:
    begin_outage(rig)
    assert counts_as_promoted(rig)


def test_a_change_of_role_while_the_primary_is_up_is_no_promotion(rig: Rig) -> None:
    begin_outage(rig)
    rig.primary.down_since_ms = None
    assert not counts_as_promoted(rig)


def test_a_change_of_role_that_may_precede_the_outage_is_no_promotion(rig: Rig) -> None:
    begin_outage(rig)
    rig.replica1.reported_ms = rig.now - 1
    assert not counts_as_promoted(rig)


def test_a_change_of_role_without_data_is_no_promotion(rig: Rig) -> None:
    begin_outage(rig)
    rig.report(rig.replica1, offset=1)
    assert not counts_as_promoted(rig)


def test_a_restart_in_the_primary_role_is_no_promotion(rig: Rig) -> None:
    begin_outage(rig)
    assert not counts_as_promoted(rig, run_id="new")


def test_a_demotion_is_awaited_until_the_server_reports_the_replica_role(rig: Rig) -> None:
    begin_outage(rig)
    assert counts_as_promoted(rig)
    rig.replica1.awaits_demotion = True
    reply_to_info(rig, rig.replica1, follows=None)
    assert rig.replica1.awaits_demotion
    reply_to_info(rig, rig.replica1, follows=rig.primary)
    assert not has_taken_over(rig.group, rig.replica1)
    assert not rig.replica1.awaits_demotion
    assert rig.events[-1] == "+role-change"


def info_period_ms(rig: Rig, node: MonitoredNode) -> int:
    node.info_requested_ms = rig.now
    return monitoring.info_due_ms(rig.group, node) - rig.now


def test_healthy_servers_are_sent_info_at_the_usual_period(rig: Rig) -> None:
    assert info_period_ms(rig, rig.primary) == INFO_PERIOD_MS
    assert info_period_ms(rig, rig.replica1) == INFO_PERIOD_MS


@pytest.mark.parametrize(
    "cause_fault",
    [
        pytest.param(Rig.fail_primary, id="outage"),
        pytest.param(Rig.stand, id="failover"),
        pytest.param(lambda rig: rig.report(rig.replica1, link_down_ms=1000), id="link down"),
        pytest.param(
            lambda rig: rig.report(rig.replica1, has_never_synced=True), id="never synced"
        ),
    ],
)
def test_replicas_are_sent_info_every_second_after_a_fault(
    rig: Rig, cause_fault: Callable[[Rig], None]
) -> None:
    cause_fault(rig)
    assert info_period_ms(rig, rig.primary) == INFO_PERIOD_MS
    assert info_period_ms(rig, rig.replica1) == 1000


# Identity


def test_a_listed_replica_is_added_once(rig: Rig) -> None:
    listed = (address(rig.primary), address(rig.replica1), ("name", 1), ("10.0.0.2", 1))
    rig.report(rig.primary, replicas=listed)
    rig.fail_primary()
    identity.discover(rig.group, rig.now)
    assert rig.events == ["+slave"]
    assert rig.shared.has_unsaved
    assert rig.group.rules_are_due
    rig.shared.names.resolved(rig.now, "name", ())
    identity.discover(rig.group, rig.now)
    assert len(rig.group.replicas) == 3
    rig.shared.settings.resolve_hostnames = True
    identity.discover(rig.group, rig.now)
    assert len(rig.group.replicas) == 4


def test_duplicates_are_merged_except_the_target_of_a_failover(rig: Rig) -> None:
    rig.replica1.run_id = rig.replica2.run_id = rig.primary.run_id
    rig.group.failover.target = rig.replica1
    identity.merge(rig.group)
    assert rig.group.nodes() == [rig.primary, rig.replica1]
    assert rig.events == ["-dup-slave"]
    assert rig.shared.has_unsaved
    assert rig.group.rules_are_due
    assert rig.primary.is_at(*address(rig.replica2))
    assert not rig.replica2.link.is_open


def test_three_entries_of_a_server_are_merged_at_once(rig: Rig) -> None:
    rig.replica1.run_id = rig.replica2.run_id = rig.primary.run_id
    identity.merge(rig.group)
    assert rig.group.nodes() == [rig.primary]


def test_different_run_ids_outweigh_a_shared_address(rig: Rig) -> None:
    rig.replica1.aliases.add(address(rig.replica2))
    assert not rig.replica1.is_same(rig.replica2)
    rig.replica2.run_id = ""
    assert rig.replica1.is_same(rig.replica2)
    rig.primary.run_id = ""
    assert not rig.primary.is_same(rig.replica2)


def test_probes_are_bounded_and_expire(rig: Rig) -> None:
    for port in range(identity.PROBES_MAX + 1):
        identity.probe(rig.group, rig.now, "10.0.0.2", port)
    assert rig.group.rules_are_due
    identity.run_probes(rig.group, rig.now)
    assert count(rig, Connect) == identity.PROBES_MAX
    assert identity.run_probes(rig.group, rig.now + identity.PROBE_MS) == NEVER
    assert count(rig, Close) == identity.PROBES_MAX
    assert rig.group.probes == {}


@pytest.mark.parametrize("is_known", [False, True])
def test_a_probe_asks_once_and_finds_an_alias(rig: Rig, is_known: bool) -> None:
    rig.replica2.run_id = ""
    identity.probe(rig.group, rig.now, "10.0.0.2", 1)
    identity.run_probes(rig.group, rig.now)
    [(link, _)] = rig.group.probes.values()
    link.connected(rig.now, link.commands, None)
    info = b"$47\r\nrun_id:%s\r\n" % rig.primary.run_id.encode() if is_known else b"-NOPERM\r\n"
    link.received(rig.now, link.commands, b"+OK\r\n+PONG\r\n" + info)
    identity.probe(rig.group, rig.now, "10.0.0.2", 1)
    identity.run_probes(rig.group, rig.now + 1000)
    assert count(rig, Connect) == 1
    assert count(rig, Close) == 1
    assert [bool(node.aliases) for node in rig.group.nodes()] == [is_known, False, False]


def test_a_peer_that_is_this_sentinel_is_dropped(rig: Rig) -> None:
    rig.peer1.link.reported_id = rig.my_id
    scheduler.update_identities(rig.group, rig.now)
    assert rig.events == ["-dup-sentinel"]
    assert rig.is_saved
    assert len(rig.group.peers) == 1


def test_a_lookup_is_repeated_only_when_it_is_old_or_has_failed(rig: Rig) -> None:
    cache = rig.shared.names
    for at_ms in (0, names.REFRESH_MS):
        assert not cache.request(at_ms, "Name", (rig.group,))
    assert count(rig, Resolve) == 1
    assert cache.is_pending("name")
    assert not cache.is_confirmed("name")
    cache.resolved(0, "name", ["10.0.0.2"])
    assert rig.group.rules_are_due
    assert cache.is_confirmed("name")
    rig.clear()
    for host in ("name", "", "10.0.0.2"):
        assert cache.request(names.REFRESH_MS - 1, host, (rig.group,))
    assert not count(rig, Resolve)
    cache.request(names.REFRESH_MS, "name")
    version = cache.version
    cache.resolved(0, "name", ["10.0.0.2"])
    assert cache.version == version
    assert not rig.group.rules_are_due
    cache.resolved(0, "name", [])
    assert cache.addresses("name") == ("10.0.0.2",)
    assert not cache.is_confirmed("name")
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
        rig.replica1.link.ping(rig.now - silence_ms)
        rig.group.rules_are_due = False
        rig.reply(rig.replica1, "PING", Status(reply))
        assert rig.group.rules_are_due == wakes
    rig.reply(rig.replica1, "PING", b"PONG")
    assert rig.replica1.link.ping_pending_since_ms is not None


def test_a_silent_subscription_is_reopened(rig: Rig) -> None:
    link = rig.replica1.link
    assert link.messages is not None
    link.messages.received_ms = rig.now + 10_000
    assert link.maintain(rig.now + 15_999, 1000) == rig.now + 16_000
    link.maintain(rig.now + 16_000, 1000)
    assert count(rig, Close) == 1
    assert count(rig, Connect) == 1
    assert link.is_open


def test_a_lost_link_is_reopened_and_an_unanswered_attempt_is_replaced(rig: Rig) -> None:
    link = rig.replica1.link
    link.lost(rig.now, link.commands)
    assert link.messages is not None
    link.lost(rig.now, link.messages)
    assert rig.group.rules_are_due
    for later_ms in (1000, 1000 + rig.shared.periods.link_age_ms):
        link.maintain(rig.now + later_ms, 1000)
    assert count(rig, Connect) == 2
    assert count(rig, Close) == 3


def test_an_endless_reply_ends_the_connection(rig: Rig) -> None:
    link = rig.replica1.link
    link.received(rig.now, link.commands, b"$99999999\r\n" + bytes(REPLY_MAX_BYTES))
    assert not link.is_open


def test_an_order_aborts_a_failover_command_and_keeps_the_first_error(rig: Rig) -> None:
    rig.report(rig.replica1, failover="waiting-for-sync")
    node_commands.point_at(
        rig.group, rig.now, rig.replica1, rig.primary, ReconfigurationReason.WRONG_ROLE
    )
    assert rig.sent(rig.replica1)[:3] == ["MULTI", "FAILOVER ABORT", "SLAVEOF 10.0.0.1 7000"]
    assert rig.sent(rig.replica1)[-1] == "EXEC"
    rig.reply(rig.replica1, "SLAVEOF", Failure("NOPERM"))
    rig.reply(rig.replica1, "EXEC", Failure("EXECABORT"))
    assert rig.replica1.command_error == "NOPERM / EXECABORT"


# Stalls


def test_tilt_begins_once_and_aborts_no_failover(rig: Rig) -> None:
    rig.stand()
    rig.clear()
    for later_ms in (5000, 10_000):
        rig.machine.is_master_down(rig.now + later_ms, "10.0.0.2", 1, 0, "*")
    assert rig.events == ["+tilt"]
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
    assert rig.events == [event]
    assert rig.is_saved
    assert bool(rig.shared.due_groups)
    is_kept = name in ("monitor", "set_options")
    assert failover.is_active == rig.primary.link.is_open == rig.replica1.link.is_open == is_kept


def test_a_shorter_period_brings_the_next_hello_message_forward(rig: Rig) -> None:
    admin.set_periods(rig.machine, rig.now, ["publish-period", "300"])
    assert {member.hello_due_ms for member in rig.group.members()} == {rig.now + 300}


def test_new_credentials_reconnect_the_links_that_use_them(rig: Rig) -> None:
    admin.set_settings(rig.machine, rig.now, ["announce-port", "1"])
    assert rig.peer1.link.is_open
    assert rig.peer1.hello_due_ms == 0
    assert rig.is_saved
    admin.set_settings(rig.machine, rig.now, ["sentinel-pass", "x"])
    assert not rig.peer1.link.is_open
    assert rig.replica1.link.is_open
    admin.set_options(rig.machine, rig.now, NAME, ["auth-pass", "secret"])
    assert not rig.replica1.link.is_open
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
    assert rig.shared.outbox.actions == []
    assert not rig.is_saved


def test_a_manual_failover_needs_a_replica_and_no_other_failover(rig: Rig) -> None:
    rig.report(rig.primary, failover="")
    with pytest.raises(Error, match="NOGOODPRIMARY"):
        admin.failover(rig.machine, rig.now, NAME, "COORDINATED")
    with pytest.raises(Error, match="NOGOODSLAVE"):
        admin.failover(rig.machine, rig.now + 60_000, NAME)
    admin.failover(rig.machine, rig.now, NAME)
    with pytest.raises(Error, match="INPROG"):
        admin.failover(rig.machine, rig.now, NAME)


def test_ckquorum_names_only_what_is_missing(rig: Rig) -> None:
    rig.peer1.down_since_ms = rig.now
    rig.group.settings.quorum = 3
    with pytest.raises(Error, match=r"2 usable Sentinels\. [^.]*specified quorum[^.]*$"):
        admin.check_quorum(rig.machine, NAME)
    rig.peer2.down_since_ms = rig.now
    rig.group.settings.quorum = 1
    with pytest.raises(Error, match=r"1 usable Sentinels\. [^.]*majority[^.]*$"):
        admin.check_quorum(rig.machine, NAME)


def test_options_and_periods_take_effect(rig: Rig) -> None:
    rig.shared.settings.deny_scripts_reconfig = False
    with pytest.raises(Error, match="non executable"):
        admin.set_options(rig.machine, rig.now, NAME, ["notification-script", "/missing"])
    words = "parallel-syncs 3 auth-user u rename-command a b rename-command a A"
    admin.set_options(rig.machine, rig.now, NAME, [*words.split(), "notification-script", ""])
    settings = rig.group.settings
    assert settings.parallel_syncs == 3
    assert settings.auth_user == "u"
    assert not settings.renamed
    rig.clear()
    for words in ("ping-period", "ping-period 0", "unknown 1"):
        with pytest.raises(Error):
            admin.set_periods(rig.machine, rig.now, words.split())
    admin.set_periods(rig.machine, rig.now, ["ping-period", "7"])
    assert rig.shared.periods.ping_ms == 7
    assert rig.group.rules_are_due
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
    rig.machine.finish(rig.now)
    assert rig.shared.outbox.connections == {}
    assert rig.machine.deadline() is None
    rig.shared.save_soon()
    assert rig.machine.deadline() is not None


@pytest.mark.parametrize(("password", "login"), [("", "AUTH required"), ("x", "AUTH user x")])
def test_peers_are_asked_with_sentinel_pass_or_else_requirepass(
    rig: Rig, password: str, login: str
) -> None:
    settings = rig.shared.settings
    settings.requirepass = "required"
    settings.sentinel_user = "user"
    settings.sentinel_pass = password
    settings.announce_port = 77
    rig.peer1.link.connected(rig.now, rig.peer1.link.commands, None)
    assert rig.sent(rig.peer1)[0] == login
    assert rig.shared.own_address(rig.peer1.link)[1] == 77
    rig.reply(rig.peer1, "INFO", Failure("NOPERM"))
    assert not rig.peer1.link.is_pyredis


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
    assert admin.reset(rig.machine, rig.now, "x*") == 0
    assert not rig.is_saved


def test_groups_share_the_link_to_a_peer(rig: Rig) -> None:
    other = rig.machine.add_group(rig.now, "other", "10.0.0.2", 1, 1)
    peer = other.add_peer(rig.now, rig.peer1.run_id, *address(rig.peer1))
    assert peer.link is rig.peer1.link
    peer.link.commands.pending.extend([None] * PENDING_MAX)
    assert not peer.link.is_overloaded, "each group may have that many requests in flight"
    other.drop(peer)
    assert rig.peer1.link.is_open
    assert rig.peer1.link.users == [rig.group]


def test_addresses_are_compared_in_canonical_form(rig: Rig) -> None:
    assert rig.replica1.is_at("::ffff:10.0.0.1", rig.replica1.port)
    node = rig.group.add_replica(rig.now, "Name", 1)
    assert node is not None
    assert rig.group.find("NAME", 1) == node
    assert node.ip == "Name"


def test_entries_are_not_merged_by_an_address_that_may_be_out_of_date(rig: Rig) -> None:
    rig.group.add_replica(rig.now, "name", rig.replica1.port)
    rig.shared.names.request(rig.now, "name")
    rig.shared.names.resolved(rig.now, "name", [rig.replica1.host])
    rig.shared.names.resolved(rig.now, "name", [])  # A failed lookup keeps the last address.
    scheduler.update_identities(rig.group, rig.now)
    assert not rig.events
    rig.shared.names.resolved(rig.now, "name", [rig.replica1.host])
    scheduler.update_identities(rig.group, rig.now)
    assert rig.events == ["-dup-slave"]


def resolve(rig: Rig, name: str, *addresses: str) -> None:
    rig.shared.names.request(rig.now, name)
    rig.shared.names.resolved(rig.now, name, addresses)


def named_replica(rig: Rig, name: str, ip: str, port: int = 1) -> MonitoredNode:
    resolve(rig, name, ip)
    node = rig.group.add_replica(rig.now, name, port)
    assert node is not None
    return node


@pytest.mark.parametrize(
    ("port", "is_outage", "is_kept"), [(1, False, False), (2, False, True), (1, True, True)]
)
def test_a_name_that_is_gone_gives_up_the_address_of_another_entry(
    rig: Rig, port: int, is_outage: bool, is_kept: bool
) -> None:
    gone = named_replica(rig, "gone", "10.0.0.2")
    gone.link.maintain(rig.now, NEVER)
    named_replica(rig, "other", "10.0.0.3", port)
    resolve(rig, "other", "10.0.0.2")
    resolve(rig, "gone")
    if is_outage:
        resolve(rig, "other")
    scheduler.update_identities(rig.group, rig.now)
    assert bool(rig.shared.names.addresses("gone")) == is_kept
    assert gone.link.commands.is_in_use == is_kept


def test_only_the_first_lookup_delays_the_correction_of_a_replica(rig: Rig) -> None:
    rig.report(rig.replica1, primary=("gone", 1))
    rig.shared.names.request(rig.now, "gone")
    assert not rig.group.follows_another(rig.replica1)
    resolve(rig, "gone")
    rig.shared.names.request(rig.now + names.RETRY_MS, "gone")
    assert rig.group.follows_another(rig.replica1)


def test_a_run_id_proves_nothing_once_the_name_leads_elsewhere(rig: Rig) -> None:
    node = named_replica(rig, "name", "10.0.0.2")
    rig.group.record_info(rig.now, node, rig.replica1.report.text)
    assert node.is_same(rig.replica1)
    resolve(rig, "name", "10.0.0.3")
    assert not node.is_same(rig.replica1)
    assert not rig.replica1.is_same(node)


def test_a_hello_that_names_a_replica_at_the_address_of_the_primary_is_a_switch(rig: Rig) -> None:
    node = named_replica(rig, "name", "10.0.0.2", rig.primary.port)
    resolve(rig, "name", rig.primary.ip)
    peer = rig.peer1
    message = Hello(peer.host, peer.port, peer.run_id, 1, rig.group.name, "name", node.port, 1)
    scheduler.receive_hello(rig.group, rig.now, message)
    assert rig.group.primary is node


def test_a_replica_with_our_data_and_an_unknown_primary_starts_a_probe(rig: Rig) -> None:
    reply_to_info(rig, rig.primary, None, more="master_replid:ours")
    for replid, count in (("other", 0), ("ours", 1)):
        reply_to_info(rig, rig.replica2, rig.primary, more=f"master_replid:{replid}")
        assert not rig.group.probes
        reply_to_info(rig, rig.replica1, rig.peer1, more=f"master_replid:{replid}")  # type: ignore[arg-type]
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
    link = rig.peer1.link
    link.connected(rig.now, link.commands, None)
    own_field = b"pyredis_version:1" if is_right else b""
    rig.reply(rig.peer1, "INFO", b"redis_version:7\r\n" + own_field)
    rig.reply(rig.peer1, "SENTINEL MYID", (rig.peer1 if is_right else rig.peer2).run_id.encode())
    assert link.is_pyredis == is_right
    assert link.commands.is_ignored != is_right
