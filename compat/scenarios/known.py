"""The scenarios in which the simulator and Redis do not agree, each with its reason."""

_POWER = "a real process can only be killed: its disk keeps what a simulated power cut loses"

KNOWN: dict[str, str] = {
    "power-cuts": _POWER,
    "lesson/power-cuts/cuts": _POWER,
    "pitfall/everysec/harm": _POWER,
    "pitfall/open-server/locked": "for Redis all of 127.0.0.0/8 is local, so protected mode admits "
    "the clients of real processes",
    "orderly-stops": "restarts of four servers collide by a few milliseconds; Redis' own outages "
    "range from 2.5 s to 5 s, and the simulator's 4.5 s is one of them",
    "cluster/majority": "two commands of the same instant split the vote; real processes get them "
    "one after the other, and both elections succeed",
    "lesson/replica-choice/nobody": "no primary is left, so real processes cannot count the lost "
    "writes; the simulator knows that 20 are on no server",
    "pitfall/shared-host/harm": "the shard has no primary left, so real processes cannot count the "
    "lost writes; the simulator knows that the power cut has taken 9",
    "histories/deposed-primary": "the partition begins when a PING is due, and the client asks "
    "at 9.5 s, just when a promotion after the later PING is confirmed. Redis' outages range from "
    "5 s to 8 s; the simulator's is 5 s, or 8 s if the partition begins 100 ms later",
    "hazards/isolated-restart": "a proxy accepts connections during a partition, so the restarted "
    "node pings at once, and stops serving after 5 s. If its connection attempts are dropped, as "
    "in the simulator, Redis and pyredis both stop after 7.5 s",
    "hazards/lost-election": "chance decides whether the Sentinel that reaches the replicas leads "
    "the last election of the run, on Redis as in the simulator",
    "resharding": "the source is killed 20 ms after the migration begins; by then the simulator "
    "has moved the client's slot, which is down only from FAIL to the election, and real processes "
    "have not, so that it is down from the kill",
    "pitfall/shared-host/cure": "both sides elect between 4.9 s and 5.7 s, but the client asks one "
    "node after the other, two of which are silent; if it is too early for the last living one, it "
    "needs 1.5 s more. Both sides have outages of about 2.7 s and of 4.2 s",
    "pitfall/stale-client/cure": "the client asks again at about 5.4 s and 6.5 s, and both sides "
    "promote within 0.3 s of the first; so each loses 22 writes in some runs, and 32 in others",
    "loss-late-claim": "both sides lose writes, but the pause is 1.5 s longer here, because "
    "the source waits until the target has acknowledged the last write",
    "cluster/open-slots": "on real processes, 'repair' cannot wait for the liveness checks, and "
    "begins before Redis has held its election",
}
