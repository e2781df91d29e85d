"""The main loop: what a Sentinel does for each group at each tick (Redis: ``sentinelTimer``).

A *group* is a primary, its replicas and the other Sentinels (the *peers*) that monitor them. Most
replies and messages only record facts, on which the rules act at the next tick. So a failover
advances by one state per tick. Only a vote request, a hello message and a replica's INFO are acted
on at once.

Three kinds of call can be skipped at first. ``group.extensions`` does nothing with ``ha-extensions
none``. ``group.emit`` reports a decision to the log and the simulator. ``group.schedule_rules``
makes sure that the next tick runs, because idle ticks are left out (``scheduler.py``).
"""

from pyredis.base.interfaces.system import Rng
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.rules import detection, election, failover, monitoring

HZ = 10  # the lowest rate of ticks per second


def next_period_ms(rng: Rng) -> int:
    """Return the time to the next tick. The rate is drawn anew each time, from 10 to 19 Hz.

    Sentinels that ticked together would become candidates together, and each would vote for itself.
    """
    return 1000 // (HZ + rng.randrange(HZ))


def tick(group: Group, now_ms: int) -> None:
    """Run the rules once. Redis: ``sentinelHandleRedisInstance``."""
    # TILT means that this process was paused, so its timers cannot be trusted (tilt.py).
    if not group.shared.in_tilt:
        detection.check_sdown(group, now_ms)
        detection.check_odown(group, now_ms)
        group.extensions.act(now_ms)
        if not group.extensions.delay(now_ms):
            election.start_if_needed(group, now_ms)
            failover.step(group, now_ms)
        election.ask_peers(group, now_ms)
    monitoring.send_periodic_commands(group, now_ms)
