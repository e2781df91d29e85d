"""The moves of the directed runs: an opening for each situation, and random moves after it."""

from collections.abc import Iterator
from random import Random
from typing import Final, NamedTuple

from pyredis.course.exercises.algorithms.raft.directed_run import Action, Move
from pyredis.course.exercises.algorithms.raft.directed_run import DirectedRun as Run
from pyredis.course.exercises.algorithms.raft.elections import ELECTIONS_COMPARED
from pyredis.course.exercises.algorithms.raft.rule import Topic

_RANDOM_MOVES: Final = 12  # after an opening
_SMALL_SIZES: Final = (3, 3, 4)
_LARGE_SIZES: Final = (5, 5, 5, 6, 7)

_FIRST_TOPIC: Final[dict[Action, Topic]] = {
    Run.command: Topic.REPLICATION,
    Run.replicate: Topic.REPLICATION,
    Run.restart: Topic.PERSISTENCE,
    Run.delay_replies: Topic.LATE_MESSAGES,
    Run.late_replies: Topic.LATE_MESSAGES,
    Run.repeat_reply: Topic.LATE_MESSAGES,
    Run.late_votes: Topic.LATE_MESSAGES,
    Run.compact: Topic.SERVER,
    Run.install_snapshot: Topic.SERVER,
}
"""The moves that the earlier levels leave out."""

_ANY_MOVE: Final[list[Action]] = [
    *_FIRST_TOPIC,
    Run.wait,
    Run.time_out,
    Run.heartbeat,
    Run.depose,
    Run.show_term,
    Run.win,
    Run.new_candidate,
    Run.rival,
    Run.old_candidate,
    Run.repeat_request,
    Run.new_leader,
    Run.append,
    Run.old_leader,
    Run.reply,
    Run.reply_with_later_term,
]
_WITHIN_A_TERM: Final[list[Action]] = [
    Run.old_leader,
    Run.old_candidate,
    Run.rival,
    Run.reply,
    Run.late_replies,
]
_ENDS_OF_A_ROLE: Final[list[Action]] = [
    Run.new_candidate,
    Run.new_leader,
    Run.reply_with_later_term,
    Run.show_term,
    Run.append,
    Run.depose,
    Run.restart,
]


class Script(NamedTuple):
    """What a directed run does."""

    size: int  # of the group
    moves: list[Move]


_COMMIT: Final[list[Action]] = [Run.command, Run.replicate]
_BALLOT: Final[list[Action]] = [Run.wait, Run.new_candidate, Run.repeat_request, Run.rival]
_FOLLOW: Final[list[Action]] = [Run.new_leader, Run.append, Run.append, Run.append]
_SECOND_OFFICE: Final[list[Action]] = [Run.win, Run.command, Run.depose, Run.win]


def _election_openings() -> Iterator[list[Action]]:
    # A voter gets requests from candidates, and then from the winner.
    yield [*_BALLOT, Run.append, Run.wait, *_WITHIN_A_TERM] * 4
    # The subject receives each kind of message in each role.
    for enter_role in (Run.time_out, Run.win, Run.new_leader):
        actions = [enter_role, *_WITHIN_A_TERM]
        for end_role in _ENDS_OF_A_ROLE:
            actions += [enter_role, Run.wait, end_role, Run.reply, Run.rival]
        yield actions
    # The same without a wait, during which a leader may step down by itself.
    yield [action for end_role in _ENDS_OF_A_ROLE for action in (Run.win, end_role)]
    # A leader needs only a bare majority, and a follower sticks only to a leader that it hears.
    stale = [Run.new_leader, Run.new_leader, Run.wait, Run.old_leader, Run.new_candidate]
    yield [Run.win, Run.keep_leading, *stale]
    # Elections fail, with some votes or with none.
    yield [Run.almost_win, Run.reply, Run.reply, Run.reply, Run.reply_with_later_term] * 4
    yield [Run.time_out] * ELECTIONS_COMPARED
    # Each method that sets the timer does so in many elections.
    yield [Run.time_out, Run.new_candidate, Run.append, Run.wait] * ELECTIONS_COMPARED


def _replication_openings() -> Iterator[list[Action]]:
    # Candidates have all sorts of logs.
    candidates = [Run.new_candidate] * 12
    yield [*_FOLLOW, Run.wait, *candidates] * 4
    # Leaders overwrite each other's entries (Figure 7), and those of the subject.
    many_leaders = _FOLLOW * 20
    yield [Run.revive_branch, *many_leaders]
    yield [Run.win, Run.command, *_FOLLOW] * 4
    # The log grows while requests are under way, and the subject leads a second time.
    overlap = [Run.command, Run.reply, Run.reply] * 3
    yield [*_FOLLOW, Run.win, *_COMMIT, *overlap] * 2
    # A leader with state that it must keep receives each kind of message, and goes on committing.
    yield [*_FOLLOW, Run.win, *_COMMIT, *_WITHIN_A_TERM, *_COMMIT, *_COMMIT]


def _persistence_openings() -> Iterator[list[Action]]:
    # Crashes follow votes and entries.
    yield [*_BALLOT, Run.restart, Run.rival, *_FOLLOW, Run.restart] * 3
    yield [Run.win, Run.command, Run.heartbeat, Run.restart, Run.rival] * 2


def _late_message_openings() -> Iterator[list[Action]]:
    # A majority gets entries of an earlier term, without a new one or before it (Figure 8).
    yield [*_SECOND_OFFICE, Run.replicate, *_COMMIT]
    replies = [Run.reply] * 12
    yield [*_SECOND_OFFICE, Run.command, *replies, Run.replicate]
    # A minority confirms entries, and in a later term another minority confirms their replacements.
    commands = [Run.command] * 6
    first_office = [Run.win, *commands, Run.almost_replicate]
    yield [*first_office, Run.overwrite, Run.win, Run.command, Run.almost_replicate] * 2
    # Votes arrive twice, in the next election, or after the candidate has given up.
    late_votes = [Run.time_out, Run.late_votes, Run.depose, Run.late_votes]
    yield [Run.almost_win, Run.repeat_reply, Run.reply, *late_votes] * 3
    # Acknowledgments arrive twice, out of order, and in the subject's next term as the leader.
    repeated = [Run.command, Run.reply, Run.repeat_reply, Run.replicate, Run.late_replies]
    delayed = [Run.command, Run.delay_replies, Run.depose, Run.late_replies]
    yield [Run.win, Run.late_replies, *repeated, Run.late_votes, *delayed] * 3


def _server_openings() -> Iterator[list[Action]]:
    yield [Run.win, Run.large_command, Run.replicate]
    yield [Run.win_far_ahead, *_COMMIT]
    # A snapshot leaves no entry in the log of a voter, a follower, a candidate and a leader.
    yield [Run.install_snapshot, *_BALLOT, *_BALLOT, *_FOLLOW, Run.compact, *_FOLLOW] * 3
    yield [Run.install_snapshot, Run.win, *_COMMIT, Run.compact, *_COMMIT, Run.restart] * 2
    # A leader is cut off for a long time, while its clients keep sending commands.
    silence = [Run.command, Run.wait, Run.heartbeat, Run.heartbeat] * 12
    yield [Run.win, *_COMMIT, *silence, Run.wait_long, Run.replicate]
    # Long waits and repeated messages must not change a vote, an election or Figure 8's rule.
    rivals = [Run.wait_long, Run.rival] * 12
    yield [*_BALLOT, *rivals, *_FOLLOW, Run.wait_long, *_WITHIN_A_TERM] * 2
    abandoned = [Run.time_out, Run.reply, Run.depose] * 12
    repeated = [Run.almost_win] * 24
    yield [*abandoned, *repeated]
    heartbeats = [Run.heartbeat] * 60
    yield [*_SECOND_OFFICE, Run.replicate, *heartbeats, Run.wait_long, Run.reply]


_OPENINGS: Final = {
    Topic.ELECTIONS: _election_openings,
    Topic.REPLICATION: _replication_openings,
    Topic.PERSISTENCE: _persistence_openings,
    Topic.LATE_MESSAGES: _late_message_openings,
    Topic.SERVER: _server_openings,
}


def draw_scripts(level_topic: Topic, rng: Random) -> Iterator[Script]:
    """Yield the directed runs of a level. Its own openings get both a small and a large group."""
    left_out = [action for action, topic in _FIRST_TOPIC.items() if topic > level_topic]
    allowed = [action for action in _ANY_MOVE if action not in left_out]
    for topic, openings in _OPENINGS.items():
        if topic > level_topic:
            return
        for opening in openings():
            sizes = [rng.choice(_SMALL_SIZES), rng.choice(_LARGE_SIZES)]
            for size in sizes if level_topic in (topic, Topic.SERVER) else [rng.choice(sizes)]:
                actions = [action for action in opening if action not in left_out]
                actions += rng.choices(allowed, k=_RANDOM_MOVES)
                yield Script(size, [Move(action, rng.getrandbits(32)) for action in actions])
