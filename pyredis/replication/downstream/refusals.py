"""The log messages that tell an operator why a replica gets no partial resync."""

from typing import TYPE_CHECKING

from pyredis.replication.history import Refusal, ReplicationHistory

if TYPE_CHECKING:
    from pyredis.engine.engine import LogFn


def log_refusal(
    log: LogFn, history: ReplicationHistory, refusal: Refusal, name: str, replid: str, offset: int
) -> None:
    """Log why ``PSYNC replid offset`` from the replica ``name`` leads to a full sync.

    Tools look for each line's first words.
    """
    texts = {
        Refusal.FULL_SYNC_REQUESTED: f"Full resync requested by replica {name}",
        Refusal.UNKNOWN_REPLID: (
            "Partial resynchronization not accepted: Replication ID mismatch. The replica "
            f"has '{replid}'; this server has '{history.replid}', and had '{history.replid2}' "
            "before."
        ),
        Refusal.PAST_THE_FORK: (
            f"Partial resynchronization not accepted: the replica wants offset {offset} of "
            f"the previous replication ID, which ended at {history.second_offset}."
        ),
        Refusal.NOT_IN_BACKLOG: (
            f"Unable to partial resync with replica {name} for lack of backlog: "
            f"it needs offset {offset}."
        ),
    }
    log("notice", texts[refusal])
    if refusal is Refusal.NOT_IN_BACKLOG and offset > history.offset:
        log(
            "warning",
            f"Warning: replica {name} claims to be ahead of this server in the replication stream.",
        )
