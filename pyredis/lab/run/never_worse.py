"""The check ``never-worse``: an extension delays the return of service by ``ha-data-wait`` at most.

No bound is derived here. The plain algorithm itself is the measure: a *twin* repeats the run, which
its seed makes possible, up to the end of the last fault. Then it goes on with ``ha-extensions
none``. The check fails if the run has no service although its twin has had it for longer than the
configured wait.

Hosts may stay down and disks full, since that is when a rule waits in vain. All routes must work.

A twin costs a second run, so it is made only after an outage that has outlasted the wait. Elections
depend on luck, so a failure needs several twins, each with other random numbers.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final, cast

from pyredis.lab.checks.fault_history import FaultHistory
from pyredis.lab.checks.losses import seconds
from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.world.world import US_PER_S

if TYPE_CHECKING:
    from pyredis.lab.nodes.program import EngineProgram
    from pyredis.lab.run.kinds import DeploymentKind
    from pyredis.lab.run.simulation import Simulation

_PERIOD_US: Final = US_PER_S // 2
_SLACK_US: Final = US_PER_S  # after the wait, a failover needs its periods once more
_HORIZON_US: Final = 30 * US_PER_S  # a run is prolonged to see whether the twin serves by then
_TWINS: Final = 6


class NeverWorse:
    """The check in one run with Sentinels or a cluster."""

    def __init__(
        self, run: Simulation, kind: DeploymentKind, again: Callable[[], Simulation]
    ) -> None:
        """``again`` returns a new simulation of the same scenario and seed, without this check."""
        self._run, self._kind, self._again = run, kind, again
        self._faults = FaultHistory(run.servers, run.network)
        self._twins: list[_Twin] = []
        self._quiet_us = 0  # the end of the last fault
        self._is_decided = True  # for the time since then; a run begins without a fault
        run.world.after(_PERIOD_US, self._check_periodically)

    def _check_periodically(self) -> None:
        self._run.world.after(_PERIOD_US, self._check_periodically)
        if self._applies() and self._run.world.now_us > self._quiet_us + self._allowed_us():
            self._check()

    def _applies(self) -> bool:
        """Return whether the faults have ended, and there is no verdict on the time since then."""
        run = self._run
        if (changed_us := self._faults.changed_us()) != self._quiet_us:
            self._quiet_us, self._is_decided, self._twins = changed_us, False, []
        return not (
            self._is_decided
            or self._faults.is_lossy
            or any(route.is_faulty for route in run.network.routes.values())
            or any(each.state is ProcessState.PAUSED for each in run.servers.values())
            or self._kind.data_wait_us(run) is None
        )

    def _allowed_us(self) -> int:
        return (self._kind.data_wait_us(self._run) or 0) + _SLACK_US

    def _check(self) -> None:
        now_us, outages = self._run.world.now_us, self._kind.outages(self._run)
        for name, outage in outages.items():
            if (plain_us := self._plain_recovery_us(name, now_us - self._allowed_us())) is not None:
                detail = (
                    f"{outage}, {seconds(now_us - self._quiet_us)} after the last fault; without "
                    f"extensions there is service after {seconds(plain_us - self._quiet_us)}, and "
                    f"they may wait for {seconds(self._allowed_us() - _SLACK_US)}"
                )
                self._run.checkers.fail("never-worse", detail)
                self._decide()
                return
        if not outages or now_us > self._quiet_us + self._allowed_us() + _HORIZON_US:
            self._decide()

    def _plain_recovery_us(self, name: str, limit_us: int) -> int | None:
        """Return since when all twins serve ``name``; None unless that is ``limit_us`` at most."""
        latest_us = 0
        for luck in range(_TWINS):
            if luck == len(self._twins):
                self._twins.append(_Twin(self._again(), self._kind, self._quiet_us, luck))
            since_us = self._twins[luck].serves_since_us(name, self._run.world.now_us)
            if since_us > limit_us:
                return None
            latest_us = max(latest_us, since_us)
        return latest_us

    def _decide(self) -> None:
        self._is_decided, self._twins = True, []
        self._run.checkers.checks_made["never-worse"] += 1

    def unsettled(self) -> str:
        """Return the outage on which there is no verdict yet, or ""."""
        return next(iter(self._kind.outages(self._run).values()), "") if self._applies() else ""

    def finish(self, complete: bool) -> None:
        """Count a run that ends with service, before the wait is over, as checked."""
        if complete and self._applies() and not self.unsettled():
            self._decide()


class _Twin:
    """A repetition of a run, in which the extensions are disabled when the faults have ended."""

    def __init__(self, run: Simulation, kind: DeploymentKind, quiet_us: int, luck: int) -> None:
        self._run, self._kind, self._quiet_us = run, kind, quiet_us
        self._unserved_us: dict[str, int] = {}  # the end of the last period with an outage
        run.start()
        run.world.run(quiet_us)
        for name, server in run.servers.items():
            if server.state is ProcessState.UP:
                if luck:
                    seed = run.world.stream(f"luck {luck} {name}").getrandbits(64)
                    cast("EngineProgram", server.program).rng.seed(seed)
                prefix = [b"SENTINEL"] if name in run.scenario.sentinels else []
                server.ask([*prefix, b"CONFIG", b"SET", b"ha-extensions", b"none"], lambda _: None)

    def serves_since_us(self, name: str, now_us: int) -> int:
        """Run until ``now_us``. Return since when ``name`` has had service without a break."""
        world = self._run.world
        while world.now_us < now_us:
            outages = self._kind.outages(self._run)
            world.run(min(now_us, world.now_us + _PERIOD_US))
            self._unserved_us.update(dict.fromkeys(outages, world.now_us))
        if name in self._kind.outages(self._run):  # it began in the last period, as at a shutdown
            return now_us
        return self._unserved_us.get(name, self._quiet_us)
