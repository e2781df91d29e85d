"""The episodes that a level can name: a plot, with its kind of fault and its moment."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple

from pyredis.course.exercises.algorithms.failover import parts, plots, takeovers
from pyredis.course.exercises.algorithms.failover.nemesis import Nemesis


class Episode(NamedTuple):
    """A plot, and what a student is told who fails in it."""

    play: Callable[[Nemesis], None]
    title: str
    hint: str = ""  # By default it is that of the level.


_OFFSETS_HINT: Final = (
    "Offsets can be compared only within one history. Which servers have really got data from "
    "the latest primary? Look at master_replid."
)
_RETRY_HINT: Final = "Any command can fail. Who sends it again, and to the same server?"
_VOTES_HINT: Final = (
    "To one monitor, this looks just like a dead primary. Who else must agree before it acts, and "
    "what must they check before they agree?"
)
_RIVALS_HINT: Final = (
    "Two monitors can choose different replicas. What makes sure that the later choice has the "
    "higher epoch, and that the earlier one is then given up?"
)
_OVERLAP_HINT: Final = (
    "Two majorities may share only one monitor. What has it promised and stored, and does the "
    "later majority learn all of that before it acts?"
)
_EPOCHS_HINT: Final = (
    "The epochs of the monitors may be far apart. How does the one behind catch up? Can an epoch "
    "ever decrease, or be used twice?"
)
_MAJORITY_HINT: Final = (
    "Any two monitors must be able to fail over, whatever the third one does or can see."
)
_PATIENCE_HINT: Final = (
    "A fault can last for any time. Does a monitor give up, or wait longer and longer?"
)
_ABSENCE_HINT: Final = (
    "A monitor that has just returned has not heard from the primary for a while. Has it tried?"
)

EPISODES: Final = {
    "failover": Episode(plots.failover, "The primary fails, and returns"),
    "lagging-replica": Episode(plots.lagging_replica, "A replica lags, and the primary fails"),
    "distant-offsets": Episode(
        plots.distant_offsets,
        "A replica lags far behind, and the primary fails",
        "Which replica has the most data? Are the offsets compared as numbers?",
    ),
    "long-absence": Episode(
        plots.long_absence, "The primary fails, and returns after a minute", _PATIENCE_HINT
    ),
    "restarting-replica": Episode(plots.restarting_replica, "A replica crashes, and restarts"),
    "second-failure": Episode(
        partial(plots.second_failure, parts.replace_primary),
        "The new primary fails, and the old one returns",
    ),
    "rival-replica": Episode(
        plots.rival_replica,
        "The old primary returns with the largest offset, but cannot sync before the new one fails",
        _OFFSETS_HINT,
    ),
    "rival-candidate": Episode(
        partial(plots.second_failure, parts.replace_with_rival),
        "The new primary fails, and the old one returns with the largest offset",
        _OFFSETS_HINT,
    ),
    "hidden-primary": Episode(plots.hidden_primary, "No monitor reaches the primary"),
    "long-partition": Episode(
        plots.long_partition, "No monitor reaches the primary for a long time"
    ),
    "hidden-replica": Episode(
        partial(plots.hidden_replica, parts.fail_primary, Nemesis.tempt),
        "The primary fails while no monitor reaches the better replica",
    ),
    "long-hidden-replica": Episode(
        partial(plots.hidden_replica, parts.kill_primary, Nemesis.wait_long),
        "The primary fails, and no monitor reaches the better replica for a minute",
        _PATIENCE_HINT,
    ),
    "changing-replicas": Episode(
        plots.changing_replicas,
        "No monitor reaches the primary, and its replicas lag one after the other",
        "Which replica is the better one can change at any time. When are they compared?",
    ),
    "hidden-restart": Episode(
        plots.hidden_restart, "Neither the monitors nor a restarted replica reach the primary"
    ),
    "hidden-successor": Episode(
        plots.hidden_successor, "The old primary returns while no monitor reaches the new one"
    ),
    "lost-promotion": Episode(
        partial(plots.lost_command, parts.before_promotion), "REPLICAOF NO ONE is lost", _RETRY_HINT
    ),
    "lost-redirection": Episode(
        partial(plots.lost_command, parts.after_promotion),
        "A monitor is cut off just after it has sent REPLICAOF NO ONE",
        _RETRY_HINT,
    ),
    "lost-demotion": Episode(
        plots.lost_demotion,
        "The old primary returns, and the command to demote it is lost",
        _RETRY_HINT,
    ),
    "unseen-sync": Episode(
        plots.unseen_sync,
        "The new primary fails before a monitor has seen its replica connected",
        _OFFSETS_HINT,
    ),
    "unseen-promotion": Episode(
        plots.unseen_promotion,
        "No monitor sees the end of a failover, and the new primary fails too",
        _OFFSETS_HINT,
    ),
    "lone-suspicion": Episode(
        plots.lone_suspicion,
        "The primary is cut off from its replicas and one monitor",
        _VOTES_HINT,
    ),
    "single-witness": Episode(
        plots.single_witness,
        "The primary is cut off from its replicas and one monitor, which reaches only one peer",
        _VOTES_HINT,
    ),
    "half-blind-leader": Episode(
        plots.half_blind_leader, "The acting monitor is cut off from one server", _MAJORITY_HINT
    ),
    "long-separation": Episode(
        plots.long_separation, "The monitors have no majority for a minute", _PATIENCE_HINT
    ),
    "minority-with-replicas": Episode(
        plots.minority_with_replicas, "A monitor and both replicas are cut off", _VOTES_HINT
    ),
    "minority-with-primary": Episode(
        plots.minority_with_primary, "A monitor is cut off with the primary, and misses a failover"
    ),
    "each-monitor-away": Episode(
        plots.each_monitor_away, "The primary fails while a monitor is cut off", _MAJORITY_HINT
    ),
    "lost-monitor": Episode(plots.lost_monitor, "A monitor and the primary fail", _MAJORITY_HINT),
    "shifting-majority": Episode(
        plots.shifting_majority,
        "A monitor misses a failover, and returns as another one is cut off",
    ),
    "cut-off-leader": Episode(
        partial(plots.interrupted_leader, parts.cut_from_both, parts.at_any_moment),
        "A monitor is cut off in a failover, and returns after the next one",
    ),
    "cut-off-chooser": Episode(
        partial(plots.rival_choices, parts.cut_from_both, parts.at_a_store),
        "A monitor is cut off while it chooses a replica",
        _RIVALS_HINT,
    ),
    "cut-off-laggard": Episode(
        partial(takeovers.uneven_epochs, parts.cut_from_both),
        "A monitor is cut off while the others try in vain, and is then needed",
        _EPOCHS_HINT,
    ),
    "pause-before-promotion": Episode(
        partial(plots.interrupted_leader, Nemesis.pause, parts.before_promotion),
        "A monitor is paused at its last await before REPLICAOF NO ONE",
    ),
    "pause-in-promotion": Episode(
        partial(plots.interrupted_leader, Nemesis.pause, parts.during_promotion),
        "A monitor is paused in lab.send, before its REPLICAOF NO ONE has left",
    ),
    "pause-before-redirection": Episode(
        partial(plots.interrupted_leader, Nemesis.pause, parts.before_redirection),
        "A monitor is paused at its last await before it redirects a replica",
    ),
    "paused-leader": Episode(
        partial(plots.interrupted_leader, Nemesis.pause, parts.at_any_await),
        "A monitor is paused in a failover, and wakes up after the next one",
    ),
    "paused-election": Episode(
        plots.paused_election,
        "A monitor is paused during an election",
        "Does a vote bind the voter? And does a candidate that wakes up learn that it is too late?",
    ),
    "paused-chooser": Episode(
        partial(plots.rival_choices, Nemesis.pause, parts.at_a_store),
        "A monitor is paused while it chooses a replica",
        _RIVALS_HINT,
    ),
    "overtaken-chooser": Episode(
        partial(plots.rival_choices, Nemesis.pause, parts.before_promotion),
        "A monitor is paused before REPLICAOF NO ONE, until the others have chosen anew",
    ),
    "paused-successor": Episode(
        takeovers.overtaken_winners,
        "A monitor is paused as it takes over, and its predecessor returns",
        _OVERLAP_HINT,
    ),
    "suspended-successor": Episode(
        partial(takeovers.late_attempts, Nemesis.suspend, Nemesis.suspend),
        "A monitor is paused as it takes over, and no message waits for it when it wakes up",
        _OVERLAP_HINT,
    ),
    "late-bid": Episode(
        takeovers.late_bid,
        "Two monitors are paused as they take over, and the earlier one wakes up first",
        _EPOCHS_HINT,
    ),
    "interrupted-rival": Episode(
        takeovers.interrupted_rival,
        "A monitor wakes up after a peer has begun to take over, unknown to the third",
        _EPOCHS_HINT,
    ),
    "paused-witnesses": Episode(
        partial(plots.absent_witnesses, Nemesis.pause),
        "Only two monitors reach the primary, and they are paused for a while",
        _ABSENCE_HINT,
    ),
    "outdated-witness": Episode(
        plots.outdated_witness,
        "A monitor is paused while it suspects the primary, and reaches it when it wakes up",
        "How old may an observation be, if a monitor's vote rests on it?",
    ),
    "simultaneous-candidates": Episode(
        plots.simultaneous_candidates, "All monitors wake up at once in a failover", _RIVALS_HINT
    ),
    "changing-majorities": Episode(
        plots.changing_majorities,
        "One monitor after the other is away during failovers",
        _OVERLAP_HINT,
    ),
    "restarted-witnesses": Episode(
        partial(plots.absent_witnesses, Nemesis.kill),
        "Only two monitors reach the primary, and they restart",
        _ABSENCE_HINT,
    ),
    "restarted-voters": Episode(
        partial(takeovers.late_attempts, Nemesis.kill, Nemesis.pause),
        "A monitor is paused as it takes over, and the other two restart",
        _OVERLAP_HINT,
    ),
    "repeated-attempts": Episode(
        takeovers.repeated_attempts,
        "A monitor is paused after several attempts to take over, and the other two restart",
        _OVERLAP_HINT,
    ),
    "crashed-successor": Episode(
        takeovers.rival_attempts,
        "A monitor crashes as it takes over, and its predecessor returns",
        _OVERLAP_HINT,
    ),
    "crashed-laggard": Episode(
        partial(takeovers.uneven_epochs, Nemesis.crash),
        "A monitor crashes while the others try in vain, and is then needed",
        _EPOCHS_HINT,
    ),
    "crashed-voter": Episode(
        plots.crashed_voter,
        "A monitor crashes as it agrees to a failover",
        "Does a monitor answer only after lab.store has returned? Does its peer wait for that?",
    ),
    "unshared-outcome": Episode(
        plots.unshared_outcome,
        "Two monitors restart at the end of a failover; then the third and the new primary crash",
        "What must a majority have stored, before any monitor sends the client to a new primary?",
    ),
    "crashed-leader": Episode(
        partial(plots.interrupted_leader, Nemesis.crash, parts.at_any_moment),
        "A monitor crashes in a failover, and restarts after the next one",
    ),
    "crashed-chooser": Episode(
        partial(plots.rival_choices, Nemesis.crash, parts.at_a_store),
        "A monitor crashes while it chooses a replica",
        _RIVALS_HINT,
    ),
    "restart-before-promotion": Episode(
        partial(plots.restart_in_failover, parts.before_promotion),
        "All monitors crash before a promotion",
    ),
    "restart-after-promotion": Episode(
        partial(plots.restart_in_failover, parts.after_promotion),
        "All monitors crash after a promotion",
    ),
    "restart-of-all-but-primary": Episode(
        plots.restart_of_all_but_primary, "After a failover, all monitors and both replicas restart"
    ),
    "restart-with-one-witness": Episode(
        plots.restart_with_one_witness, "Two monitors restart, of which one has missed a failover"
    ),
    "restart-with-hidden-primary": Episode(
        plots.restart_with_hidden_primary, "All monitors restart, and do not reach the primary"
    ),
}
"""By the names that an exercise's file uses."""
