"""The model of Sentinel failovers that the lost-write checker uses.

The checker needs to know why a server was promoted, and which other replicas could have been. A
replica could have been promoted if the leader knew it, its priority is not 0, and it was up and
reachable from before the failover began. The model does not take the leader's word against a
replica. But one that the leader itself found eligible counts too, whatever faults it has had.

After a restart of a primary, its replicas can have different histories. Redis still takes the
greater offset, so the other replica could not have been promoted. Nor could a replica that lost its
link long before the leader's SDOWN, even if only TILT or the leader's restart made that SDOWN late.
``best-copy`` looks at the histories, but it has to choose as Redis does if INFO shows none.
"""

from typing import TYPE_CHECKING, Final, NamedTuple, cast

from pyredis.lab.checks.failover_model import ElectionRecord, FailoverModel, Suspect
from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.run.addresses import expand_text
from pyredis.lab.sentinel.process import SimSentinelNode
from pyredis.lab.world.world import US_PER_MS, US_PER_S
from pyredis.sentinel.model.events import (
    ElectionStarted,
    FailoverStateChanged,
    GroupReset,
    MarkedSdown,
    Member,
    ReplicaAdded,
    ReplicaPromoted,
    ReplicaSelected,
    Role,
)
from pyredis.sentinel.model.failover import Transition

if TYPE_CHECKING:
    from pyredis.lab.nodes.server import SimDataNode
    from pyredis.lab.run.simulation import Simulation

_RECONNECT_US: Final = 4 * US_PER_S  # time until a replica that has returned is eligible again
# The greatest age of an eligible replica's INFO, with the primary down and with it up.
_INFO_AGE_ODOWN_US: Final = 5 * US_PER_S
_INFO_AGE_US: Final = 30 * US_PER_S
_INFO_PERIOD_US: Final = US_PER_S  # A failover asks a replica again only if its INFO is this old.
_LINK_DOWN_FACTOR: Final = 10  # A replica may have lost its link 10 x down-after before SDOWN.


class _Selection(NamedTuple):
    """A Sentinel's choice of the replica to promote, with the simulation's names and times."""

    time_us: int
    begun_us: int  # when the failover started
    leader: SimSentinelNode
    group: str
    old: str  # the primary that is replaced
    is_odown: bool  # that primary was ODOWN, so it could not hand over
    offsets: tuple[tuple[str, int], ...]  # of the servers that the leader found eligible
    is_handover: bool  # the leader meant to let that primary hand over

    @property
    def ignores_data(self) -> bool:
        """Whether the leader chooses as Redis does, by priority and offset alone."""
        return "best-copy" not in self.leader.sentinel.settings.ha_extensions

    @property
    def down_after_us(self) -> int:
        """The leader's down-after for the group, or 0 if it no longer monitors it."""
        group = self.leader.sentinel.groups.get(self.group)
        return 0 if group is None else group.settings.down_after_ms * US_PER_MS

    @property
    def sdown_us(self) -> int:
        """When the leader last marked the primary as SDOWN, or else when the failover started."""
        times = (
            time_us
            for time_us, event in self.leader.decisions
            if isinstance(event, MarkedSdown)
            and (event.group, event.member.role) == (self.group, Role.PRIMARY)
        )
        return max((each for each in times if each <= self.begun_us), default=self.begun_us)


class _Data(NamedTuple):
    """What the INFO of a server can show about its data, apart from the offset."""

    replid: str
    has_keys: bool

    @classmethod
    def of(cls, node: SimDataNode) -> _Data:
        """Describe the data that a server has now."""
        has_keys = any(db.data for db in node.engine.ks.dbs)
        return cls(node.parts.replication.history.replid, has_keys)


class SentinelFailoverModel(FailoverModel):
    """The rules that explain Sentinel's promotions to the checker of lost writes."""

    run: Simulation
    is_automatic = True

    def __init__(self, run: Simulation) -> None:
        super().__init__(run)
        self._used: set[_Selection] = set()  # those that have explained a promotion
        self._data: dict[str, list[tuple[int, _Data]]] = {}  # by server: since when, and which
        # By server and process: since when its link to a primary has been up, or down.
        self._links: dict[tuple[str, int], list[tuple[int, bool]]] = {}

    def on_batch(self, node: SimDataNode) -> None:
        """Also record a change of the server's ``_Data``, or of its link to a primary."""
        super().on_batch(node)
        data = _Data.of(node)
        changes = self._data.setdefault(node.name, [])
        if not changes or changes[-1][1] != data:
            changes.append((self.run.world.now_us, data))
        links = self._links.setdefault((node.name, node.incarnation), [(0, False)])
        if (is_up := node.parts.replication.link_up) != links[-1][1]:
            links.append((self.run.world.now_us, is_up))

    def _data_at(self, node: SimDataNode, time_us: int) -> _Data:
        """Describe the data that a server had at an earlier time."""
        for since_us, data in reversed(self._data.get(node.name, [])):
            if since_us <= time_us:
                return data
        return _Data.of(node)

    def election(self, node: SimDataNode, old: SimDataNode | None, since_us: int) -> ElectionRecord:
        """Return how ``node``, which has just been promoted, was chosen."""
        plain = super().election(node, old, since_us)
        selection = self._selection(node, 0)
        if plain.is_named:
            return plain
        if selection is None:  # an operator's FAILOVER, or a promotion that has no reason
            return plain._replace(is_handover=plain.request is not None)
        return self._election(node, selection)

    def reelection(self, node: SimDataNode, since_us: int) -> ElectionRecord | None:
        """Return the election that selected ``node`` again after ``since_us``, or None.

        This covers a server that was already a primary when a Sentinel selected it.
        """
        selection = self._selection(node, since_us + 1) or self._promoted_by_restart(node)
        return None if selection is None else self._election(node, selection)

    def was_selected(self, name: str, since_us: int, until_us: int) -> bool:
        """Return whether the latest selection of a server by any Sentinel was in this period."""
        node = self.run.nodes.get(name)
        selection = None if node is None else self._selection(node, since_us)
        return selection is not None and selection.time_us < until_us

    def _promoted_by_restart(self, node: SimDataNode) -> _Selection | None:
        """Return the selection whose leader took a restart of ``node`` for its promotion, or None.

        Redis' leader waits for the primary role in INFO, which a target also reports if it restarts
        without ``replicaof`` in its file.
        """
        selection = self._selection(node, 0)
        if selection is None or selection in self._used or node.incarnation == 1:
            return None
        leader = selection.leader
        is_mistaken = any(
            isinstance(event, ReplicaPromoted) and self._name_of(event.replica) == node.name
            for time_us, event in leader.decisions
            if time_us >= max(selection.time_us, node.booted_us)
        )
        return selection if is_mistaken else None

    def _election(self, node: SimDataNode, selection: _Selection) -> ElectionRecord:
        self._used.add(selection)
        commands = self.commands_at(
            selection.leader.name,
            selection.begun_us,
            "SENTINEL",
            "FAILOVER",
            selection.group.upper(),
        )
        request = commands[-1] if commands else None
        is_handover = request is not None and "COORDINATED" in request.words
        if is_handover and selection.is_odown:
            # The failover has become an automatic one, so the request justifies no loss.
            request = None
            is_handover = False
        candidates = self._candidates(node, selection)
        priority = node.engine.config.replica_priority
        return ElectionRecord(
            {each.name: time_us for each, time_us in candidates.items()},
            request,
            is_handover=is_handover or self._has_handed_over(selection),
            replaced=selection.old,
            suspect=Suspect(selection.old, self._suspected_us(selection)),
            outranked=frozenset(
                each.name for each in candidates if each.engine.config.replica_priority > priority
            ),
            ignores_data=selection.ignores_data,
        )

    def _has_handed_over(self, selection: _Selection) -> bool:
        """Return whether the leader began a handover, and no Sentinel has forced the switch."""
        since_us = selection.time_us - US_PER_S  # A rival's SLAVEOF may still be under way.
        return selection.is_handover and not any(
            _forces(event, selection.group)
            for sentinel in self._sentinels()
            for time_us, event in sentinel.decisions
            if time_us >= since_us
        )

    def _candidates(self, node: SimDataNode, selection: _Selection) -> dict[SimDataNode, int]:
        """Return the replicas that the leader could have selected instead of ``node``.

        Each has a time: the leader must have known of the writes that it had received by then.
        """
        info_age_us = _INFO_AGE_ODOWN_US if selection.is_odown else _INFO_AGE_US
        eligible = [each for each in self.replicas() if each.name in dict(selection.offsets)]
        candidates = dict.fromkeys(eligible, selection.time_us - info_age_us)
        # Only ``best-copy`` waits for an INFO from after the failure.
        lag_us = _INFO_PERIOD_US if selection.ignores_data else 0
        for each in self._healthy_replicas(node, selection):
            candidates[each] = selection.begun_us - lag_us
        return {
            each: time_us
            for each, time_us in candidates.items()
            if not self._is_ahead_in_another_history(node, each, selection)
        }

    def _is_ahead_in_another_history(
        self, node: SimDataNode, rival: SimDataNode, selection: _Selection
    ) -> bool:
        """Return whether Redis' rule prefers ``node`` by an offset of another history."""
        offsets = dict(selection.offsets)
        if not {node.name, rival.name} <= offsets.keys():
            return False
        if not selection.ignores_data and self._can_compare(node, rival, selection.time_us):
            return False
        if offsets[node.name] < offsets[rival.name]:
            return False
        history = node.parts.replication.history
        # By now the rival may have copied the winner, together with its replication ID.
        replid = self._data_at(rival, selection.time_us).replid
        return replid not in (history.replid, history.replid2)

    def _can_compare(self, node: SimDataNode, rival: SimDataNode, time_us: int) -> bool:
        """Return whether ``best-copy`` could see which of two servers had the better data.

        It cannot if ``node`` had keys, and ``rival`` had a replication ID that no other server has
        ever had. That is the case after a restart from an AOF, which stores no ID.
        """
        if not self._data_at(node, time_us).has_keys:
            return True
        replid = self._data_at(rival, time_us).replid
        others = (changes for name, changes in self._data.items() if name != rival.name)
        return any(data.replid == replid for changes in others for _, data in changes)

    def _healthy_replicas(self, node: SimDataNode, selection: _Selection) -> list[SimDataNode]:
        """Return the other replicas that the leader has had no reason to exclude."""
        old = self.run.nodes.get(selection.old)
        healthy_by_us = selection.begun_us - _RECONNECT_US
        if old is not None and old.state is ProcessState.DOWN:
            healthy_by_us = max(healthy_by_us, min(old.ended_us, selection.begun_us))
        known = self._replicas_known_to(selection)
        return [
            each
            for each in self.replicas()
            if each not in (node, old)
            and each.name in known
            and each.engine.config.replica_priority != 0
            and self.faults.fault_free_since_us(each, [selection.leader]) <= max(0, healthy_by_us)
            and each.last_command_us <= healthy_by_us
            and not self._is_outdated(each, selection)
        ]

    def _is_outdated(self, node: SimDataNode, selection: _Selection) -> bool:
        """Return whether a replica had been without its link for too long when it was judged."""
        limit_us = selection.sdown_us - _LINK_DOWN_FACTOR * selection.down_after_us
        # A replica that has never had a link cannot report for how long it has been down.
        for since_us, is_up in reversed(self._links.get((node.name, node.incarnation), [])[1:]):
            if since_us <= selection.time_us:
                return not is_up and since_us < limit_us
        return False

    def _suspected_us(self, selection: _Selection) -> int:
        """Return the earliest time at which a fault can have caused this failover's SDOWN."""
        # SDOWN takes one down-after. The rest allows for the next PING, and for a new link.
        return selection.sdown_us - 2 * selection.down_after_us - US_PER_S

    def chosen_primaries(self) -> set[str]:
        """Return the primary of each group, by the greatest config epoch of a running Sentinel."""
        running = (each for each in self._sentinels() if each.state is not ProcessState.DOWN)
        groups = [group for each in running for group in each.sentinel.groups.values()]
        latest = {group.name: group for group in sorted(groups, key=lambda it: it.config_epoch)}
        addresses = (group.primary for group in latest.values())
        return {self.run.node_at(each.host, str(each.port)) for each in addresses}

    def _sentinels(self) -> list[SimSentinelNode]:
        return [cast(SimSentinelNode, self.run.servers[name]) for name in self.run.monitors()]

    def _selection(self, node: SimDataNode, since_us: int) -> _Selection | None:
        """Return the latest selection of ``node`` by any Sentinel since ``since_us``, or None."""
        found = []
        for sentinel in self._sentinels():
            begun_us: dict[str, int] = {}  # by group
            for time_us, event in sentinel.decisions:
                if isinstance(event, ElectionStarted):
                    begun_us[event.group] = time_us
                elif (
                    isinstance(event, ReplicaSelected)
                    and time_us >= since_us
                    and self._name_of(event.replica) == node.name
                ):
                    group = event.group
                    old = self._name_of(event.primary)
                    offsets = tuple((self._name_of(each), it.offset) for each, it in event.ranking)
                    selection = _Selection(
                        time_us,
                        begun_us[group],
                        sentinel,
                        group,
                        old,
                        event.is_odown,
                        offsets,
                        event.is_handover,
                    )
                    found.append(selection)
        return max(found, key=lambda selection: selection.time_us, default=None)

    def _replicas_known_to(self, selection: _Selection) -> set[str]:
        """Return the names of the replicas that the leader knew when its failover started."""
        known = set()
        for line in self.run.scenario.directives(selection.leader.name):
            match expand_text(self.run, line).split():
                case [_, "known-replica" | "known-slave", selection.group, host, port, *_]:
                    known.add(self.run.node_at(host, port))
        for time_us, event in selection.leader.decisions:
            if time_us >= selection.begun_us:
                break
            if isinstance(event, ReplicaAdded) and event.group == selection.group:
                known.add(self._name_of(event.replica))
            elif isinstance(event, GroupReset) and event.group == selection.group:
                known.clear()
        return known

    def _name_of(self, member: Member) -> str:
        """Return the name of the simulated node at a member's address."""
        return self.run.node_at(member.host, str(member.port))


def _forces(event: object, group: str) -> bool:
    """Return whether a Sentinel has decided to promote a replica without a handover."""
    if isinstance(event, ReplicaSelected):
        return event.group == group and not event.is_handover
    if isinstance(event, FailoverStateChanged):
        return event.group == group and event.transition is Transition.HANDOVER_FAILED
    return False
