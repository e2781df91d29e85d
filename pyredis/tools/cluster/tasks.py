"""Reads the tasks of atomic slot migrations from a node, and tells which of them are stuck.

A migration has one task on its target and one on its source, with the same ID. After a failure the
target starts again, without a limit, and the source keeps its failed task for that next attempt.
Neither task ends until an attempt succeeds or somebody cancels it.
"""

from typing import Final, NamedTuple

from pyredis.cluster.model import slots
from pyredis.protocol.client import error_texts
from pyredis.protocol.client.blocking import Client, ResponseError
from pyredis.protocol.client.info import parse_info
from pyredis.tools.console import reading_replies

_TRIM_RUNNING: Final = "cluster_slot_migration_active_trim_running"
_BEFORE_THE_SNAPSHOT: Final = (
    "none connecting auth-reply send-handshake handshake-reply send-syncslots syncslots-reply "
    "init-rdbchannel"
).split()
_HANDSHAKE_MS: Final = 15_000  # The servers have no timeout for the states above.


class Task(NamedTuple):
    """One element of the reply to CLUSTER MIGRATION STATUS."""

    id: str
    slots: int  # a bitmap
    source_id: str
    is_import: bool
    state: str
    last_error: str
    retries: int
    attempt_began_ms: int  # Unix time, on the clock of the node
    write_pause_ms: int

    @property
    def has_ended(self) -> bool:
        """Whether the task is over. A failed task is not, since it waits for the next attempt."""
        return self.state in ("completed", "canceled")

    @property
    def failures(self) -> int:
        """The number of attempts that have failed."""
        return self.retries + 1 if self.state == "failed" else self.retries


class Stuck(NamedTuple):
    """A task that is unlikely to end by itself."""

    task: Task
    symptom: str  # sentences, without the node's name


def query_tasks(client: Client, task_id: str = "") -> list[Task]:
    """Return the task with this ID if the node knows it, or without an ID all of its tasks.

    Raises ClientError.
    """
    selection = ("ID", task_id) if task_id else ("ALL",)
    with reading_replies(client.target.name):
        return [_read(each) for each in client.call("CLUSTER", "MIGRATION", "STATUS", *selection)]


def _read(reply: list[bytes | int]) -> Task:
    words = [each.decode("utf-8", "replace") if type(each) is bytes else each for each in reply]
    fields = {name: str(value) for name, value in zip(words[::2], words[1::2], strict=True)}
    return Task(
        id=fields["id"],
        slots=slots.parse(fields["slots"]),
        source_id=fields["source"],
        is_import=fields["operation"] == "import",
        state=fields["state"],
        last_error=fields["last_error"],
        retries=int(fields["retries"]),
        attempt_began_ms=max(int(fields["create_time"]), int(fields["start_time"])),
        write_pause_ms=int(fields["write_pause_ms"]),
    )


def is_trimming(client: Client) -> bool:
    """Return whether a node is still deleting keys after a migration. Raises ClientError."""
    with reading_replies(client.target.name):
        return parse_info(client.call("CLUSTER", "INFO")).get(_TRIM_RUNNING, "0") != "0"


def lacks_command(error: ResponseError) -> bool:
    """Return whether an error of ``query_tasks`` means that the node has no atomic migration."""
    return error_texts.UNKNOWN_SUBCOMMAND in error.reply.lower()


def unfinished_tasks(client: Client) -> list[Task]:
    """Return the tasks of a node that have not ended. Raises ClientError."""
    try:
        return [task for task in query_tasks(client) if not task.has_ended]
    except ResponseError as error:
        if lacks_command(error):
            return []
        raise


def stuck_tasks(client: Client) -> list[Stuck]:
    """Return the tasks of a node that are stuck. Raises ClientError."""
    tasks = unfinished_tasks(client)
    if not tasks:
        return []
    with reading_replies(client.target.name):
        now_ms = int(client.info("server")["server_time_usec"]) // 1000
    return [Stuck(task, text) for task in tasks if (text := symptom(task, now_ms))]


def symptom(task: Task, now_ms: int) -> str:
    """Return what shows that a task is stuck at this time of its node's clock, or else ""."""
    moved = slots.describe(task.slots)
    error = f"Its last error: {task.last_error.rstrip('.')}."
    if not task.is_import:
        if task.state != "failed":
            return ""
        return f"The export of slots {moved} has failed, and blocks SETSLOT for them. {error}"
    # A second attempt that is under way is normal after a failover of the source.
    if task.state == "failed" or task.retries > 1:
        count = "once" if task.failures == 1 else f"{task.failures} times"
        return f"The import of slots {moved} has failed {count}, and keeps starting again. {error}"
    waited_ms = now_ms - task.attempt_began_ms
    if task.state in _BEFORE_THE_SNAPSHOT and waited_ms > _HANDSHAKE_MS:
        return (
            f"The import of slots {moved} has received no key in {waited_ms // 1000} seconds. "
            f"Its state is {task.state}."
        )
    return ""
