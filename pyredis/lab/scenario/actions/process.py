"""The actions that end, suspend and start the process of a server."""

from pyredis.lab.scenario.actions.base import (
    ANY_STATE,
    DOWN,
    EVERYWHERE,
    PAUSED,
    SCENARIOS_ONLY,
    UP,
    ServerAction,
    ServerSpec,
)


class Start(ServerAction):
    """Starts a process again, from its files."""

    spec = ServerSpec(
        "start NODES",
        runs_on=EVERYWHERE,
        acts_on={DOWN},
        leads_to=(UP,),
        undone_by=(),
        stalls=False,
        disturbs=False,
    )


class Restart(ServerAction):
    """Shuts a server down, and starts it again."""

    spec = ServerSpec(
        "restart NODES",
        runs_on=EVERYWHERE,
        acts_on=ANY_STATE,
        leads_to=(DOWN, UP),
        undone_by=(),
        stalls=False,
        disturbs=True,
    )


class Stop(ServerAction):
    """Shuts a server down in an orderly way."""

    spec = ServerSpec(
        "stop NODES",
        runs_on=EVERYWHERE,
        acts_on={UP, PAUSED},
        leads_to=(DOWN,),
        undone_by=(Start, Restart),
        stalls=False,
        disturbs=True,
    )


class Kill(ServerAction):
    """Ends a process at once. Its host resets its connections."""

    spec = ServerSpec(
        "kill NODES",
        runs_on=EVERYWHERE,
        acts_on={UP, PAUSED},
        leads_to=(DOWN,),
        undone_by=(Start, Restart),
        stalls=False,
        disturbs=True,
    )


class PowerOff(ServerAction):
    """Stops a host silently. Data that is not synced to disk is lost."""

    spec = ServerSpec(
        "power-off NODES",
        runs_on=SCENARIOS_ONLY,
        acts_on=ANY_STATE,
        leads_to=(DOWN,),
        undone_by=(Start, Restart),
        stalls=False,
        disturbs=True,
    )


class Resume(ServerAction):
    """Lets a suspended process continue."""

    spec = ServerSpec(
        "resume NODES",
        runs_on=EVERYWHERE,
        acts_on={PAUSED},
        leads_to=(UP,),
        undone_by=(),
        stalls=False,
        disturbs=False,
    )


class Pause(ServerAction):
    """Suspends a process, like SIGSTOP."""

    spec = ServerSpec(
        "pause NODES",
        runs_on=EVERYWHERE,
        acts_on={UP},
        leads_to=(PAUSED,),
        undone_by=(Resume,),
        stalls=True,
        disturbs=True,
    )


class KillChild(ServerAction):
    """Ends the child process that writes a snapshot or rewrites the AOF."""

    spec = ServerSpec(
        "kill-child NODES",
        runs_on=SCENARIOS_ONLY,
        acts_on={UP, PAUSED},
        leads_to=(),
        undone_by=(),
        stalls=False,
        disturbs=True,
    )


ProcessAction = Kill | PowerOff | Stop | Start | Restart | Pause | Resume | KillChild
