"""The safety state of elections, and the only code that changes it.

    ``Shared.current_epoch``   the largest epoch seen, in any group (Raft: ``currentTerm``)
    ``Group.vote``             our last vote for the group, with its epoch (Raft: ``votedFor``)
    ``Group.config_epoch``     the epoch of the election that produced the group's primary

None of the three epochs ever decreases, and all are kept in the configuration file. If one of them
did go back, a Sentinel could vote twice in an epoch, or restore a primary that has been replaced.
``tests/sentinel/test_structure.py`` checks that no other module assigns them.
"""

from pyredis.base.quorum import epoch_limit
from pyredis.sentinel.model.events import EpochAdvanced, VoteGranted
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.model.shared import Shared
from pyredis.sentinel.model.votes import Vote, VoteRecord

# The current epoch


def adopt(shared: Shared, epoch: int) -> bool:
    """Raise the current epoch to ``epoch``, without saving it. Return whether it has changed."""
    if epoch <= shared.current_epoch:
        return False
    shared.current_epoch = epoch
    return True


def advance(group: Group, epoch: int) -> None:
    """Raise the current epoch to ``epoch``, save it and report it. Ignore a smaller epoch."""
    if adopt(group.shared, epoch):
        group.shared.save()
        group.emit(EpochAdvanced(group.name, epoch))
        for each in group.shared.groups:
            if each.failover.is_undecided:  # a candidate must ask for votes in the new epoch
                each.schedule_rules()


def admit(shared: Shared, epoch: int) -> bool:
    """Return whether a message with this epoch may be used (``epoch_limit``).

    If not, the current epoch is raised to that limit.
    """
    limit = epoch_limit(shared.current_epoch)
    if epoch > limit:
        # Advance as far as one message may. A Sentinel that only ignored such messages would never
        # catch up with peers that are ahead.
        adopt(shared, limit)
    return epoch <= limit


# The vote


def cast_vote(group: Group, now_ms: int, candidate: str, epoch: int) -> None:
    """Record our vote, and have it saved before it is sent."""
    group.vote, group.voted_ms = Vote(candidate, epoch), now_ms
    group.shared.save()
    group.emit(VoteGranted(group.name, candidate, epoch))
    if candidate != group.my_id:
        group.record_vote(VoteRecord(group.my_id, candidate, epoch, group.vote))
    group.schedule_rules()


def use_up_vote(group: Group, epoch: int) -> None:
    """Record that our vote in ``epoch`` is gone, although no candidate is known to have it."""
    group.vote = Vote(epoch=epoch)
    adopt(group.shared, epoch)


# The config epoch


def set_config_epoch(group: Group, epoch: int) -> None:
    """Record that the election in ``epoch`` produced the group's primary. The caller saves it."""
    group.config_epoch = epoch
    adopt(group.shared, epoch)  # the next election must come later
