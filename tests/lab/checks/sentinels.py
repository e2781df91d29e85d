"""A group with Sentinels, for the tests of their checkers. See ``stubs.py``."""

from typing import Any

from pyredis.lab.sentinel.checks import GroupChecks
from pyredis.sentinel.model.events import Member, MonitoringStarted, Role
from tests.lab.checks.stubs import NOW, Stub, StubHost, StubRun


def member(name: str, role: Role = Role.REPLICA) -> Member:
    return Member(role, name, name, 6379)


PRIMARY = member("a", Role.PRIMARY)


class GroupView:
    """What a Sentinel knows about the group g."""

    def __init__(self, primary_host: str) -> None:
        self.name = "g"
        self.vote = ("", 0)
        self.config_epoch = 0
        self.last_attempt_ms = None
        self.primary = Stub(host=primary_host, port=6379, is_down=False)
        self.replicas = ["b", "c"]
        self.peers = ["one", "another"]
        self.settings = Stub(quorum=2, down_after_ms=2000, failover_timeout_ms=5000)
        self.shared = Stub(
            periods=Stub(info_ms=5000, election_ms=3000, hello_ms=2000),
            settings=Stub(ha_extensions=frozenset(), ha_data_wait=-1),
        )
        self.failover = Stub(is_active=False)

    @property
    def announced_primary(self) -> Any:
        return self.primary

    def nodes(self) -> list[Any]:
        return [self.primary, *map(member, self.replicas)]


class SentinelRun(StubRun):
    """The primary a and its replicas b and c, monitored by s, t and u since time 0.

    The ID of a Sentinel repeats its name, and ``s.group`` is the view of s.
    """

    def __init__(self) -> None:
        super().__init__("a b c", "s t u")
        self.b.follow(self.a)
        self.c.follow(self.a)
        self.sentinels = [self.s, self.t, self.u]
        for node in self.sentinels:
            node.group = GroupView(self.a.host.address)
            node.clock = Stub(monotonic_us=lambda: self.world.now_us)
            node.sentinel = Stub(
                settings=Stub(ha_extensions=frozenset(), my_id=node.name * 9),
                groups={"g": node.group},
                shared=Stub(in_tilt=False, save_error="", current_epoch=0),
            )
        self.checks = GroupChecks(self)
        self.world.now_us = 0
        for node in self.sentinels:
            self.decide(node, MonitoringStarted)
        self.world.now_us = NOW

    def decide(self, node: StubHost, kind: type, group: str = "g", **fields: Any) -> None:
        """Make a Sentinel report a decision now."""
        node.record(self.world.now_us, kind, group=group, **fields)
        node.on_change(node)
