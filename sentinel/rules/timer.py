"""The main loop: what a Sentinel does for each group at each tick (Redis: ``sentinelTimer``).

Replies and messages only record facts, with two exceptions: a vote request is answered at once, and
so is a hello message with a newer primary. Everything else waits for the next tick, and a failover
advances by one state per tick.

``group.extensions`` marks the *attachment points* (``model/attachment.py``). With ``ha-extensions
none`` they change nothing, so skip them at first.
"""

from pyredis.base.interfaces.system import Rng
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.rules import detection, election, failover, monitoring

HZ = 10


def next_period_ms(rng: Rng) -> int:
    """Return the time to the next tick. The rate is drawn anew each time, from 10 to 19 Hz.

    Sentinels that ticked together would become candidates together, and each would vote for itself.
    """
    return 1000 // (HZ + rng.randrange(HZ))


def tick(group: Group, now_ms: int) -> None:
    """Run the rules once. Redis: ``sentinelHandleRedisInstance``."""
    if not group.shared.in_tilt:  # a Sentinel that distrusts its timing only monitors (tilt.py)
        detection.check_sdown(group, now_ms)
        detection.check_odown(group, now_ms)
        group.extensions.act(now_ms)
        if not group.extensions.delay(now_ms):
            election.start_if_needed(group, now_ms)
            failover.step(group, now_ms)
        election.ask_peers(group, now_ms)
    monitoring.send_periodic_commands(group, now_ms)
