"""Epochs and the vote: the state that makes elections safe. Only this module changes it.

    ``Shared.current_epoch``   the largest epoch seen, in any group (Raft: ``currentTerm``)
    ``Group.vote``             our last vote for the group, with its epoch (Raft: ``votedFor``)
    ``Group.config_epoch``     the epoch of the election that produced the group's primary

All three epochs are kept in the configuration file, where none ever decreases. If one of them
did go back, a Sentinel could vote twice in an epoch, or restore a primary that has been replaced.

``Shared`` holds what all groups of one Sentinel have in common. Its ``save`` has the file written
before any further message is sent.
"""

from pyredis.base.quorum import epoch_limit
from pyredis.sentinel.model.events import EpochAdvanced
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.model.shared import Shared
from pyredis.sentinel.model.votes import Vote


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
        _report(group, epoch)


def begin(group: Group, epoch: int) -> None:
    """Raise the current epoch for an election of our own. It is saved later, with our vote.

    So our vote requests need not wait for the disk, and fewer peers become rivals meanwhile. That
    is safe because a request is not a vote. If we crash before the write, nobody has counted a vote
    of ours in this epoch, and we are still free to cast one.
    """
    if adopt(group.shared, epoch):
        _report(group, epoch)


def _report(group: Group, epoch: int) -> None:
    group.emit(EpochAdvanced(group.name, epoch))
    # If we are a candidate in any group, we must now ask for votes in the new epoch.
    for other in group.shared.groups:
        if other.failover.is_undecided:
            other.schedule_rules()


def admit(shared: Shared, epoch: int) -> bool:
    """Return whether a message's epoch is small enough to be believed.

    Without a limit, one message with the largest 64-bit number would leave no epoch for elections.
    """
    limit = epoch_limit(shared.current_epoch)
    if epoch > limit:
        # The sender may really be that far ahead, so each of its messages lets us catch up a part.
        adopt(shared, limit)
    return epoch <= limit


def cast_vote(group: Group, now_ms: int, candidate: str, epoch: int) -> None:
    """Record our vote, and have it saved before it is sent."""
    group.vote = Vote(candidate, epoch)
    group.voted_ms = now_ms
    group.shared.save()


def use_up_vote(group: Group, epoch: int) -> None:
    """Rule out a vote in ``epoch``, in which we may have voted already, as before a restart."""
    group.vote = Vote(epoch=epoch)
    adopt(group.shared, epoch)


def set_config_epoch(group: Group, epoch: int) -> None:
    """Record that the election in ``epoch`` produced the group's primary. The caller saves it."""
    group.config_epoch = epoch
    adopt(group.shared, epoch)  # The next election must get a greater number.
