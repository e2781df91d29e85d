"""The next step that the sandbox offers after a run: a few sentences, and one button.

The advice is about the end of the run. It settles an open outcome, or else repairs what is still
broken, or else proposes another experiment. After a run without a loss, it says what one needs.
"""

from collections.abc import Iterable, Mapping
from typing import Any, Final, NamedTuple

from pyredis.lab.story.format import State, Story
from pyredis.lab.story.queries import rival_primaries, states_at
from pyredis.lab.web.editing import DEMOTION_US
from pyredis.lab.wording import counted, listed

_HINT: Final = "Click a node to kill, pause or cut it off. Each click adds a line to the scenario."
_NEEDS: Final = (
    "A loss needs writes that the final primary lacks: those of a client that is cut off together "
    "with the old primary, or those that a restart drops and no replica gives back."
)
_RAFT_NEEDS: Final = (
    "A leader replies only when a majority has the write on disk, so a loss would need the "
    "disks of a majority to be erased."
)


class Button(NamedTuple):
    """A label, and the request of ``api.py`` that it makes, without the scenario and the time."""

    label: str
    request: dict[str, Any]


def advice(story: Story, choices: Mapping[str, str]) -> dict[str, Any]:
    """Return the keys ``text``, ``label`` and ``request``. ``choices`` are the switches'."""
    text, button = _Adviser(story, choices).advise()
    return {"text": text, **button._asdict()}


def _steps(label: str, *actions: str) -> Button:
    return Button(label, {"type": "add-steps", "actions": list(actions)})


class _Adviser:
    """The reader of one story."""

    def __init__(self, story: Story, choices: Mapping[str, str]) -> None:
        self._story = story
        self._choices = choices
        self._states = states_at(story, story["end"])
        self._step_times = [event["time"] for event in story["events"] if event["type"] == "fault"]

    def advise(self) -> tuple[str, Button]:
        """Return the text and the button."""
        story = self._story
        if rivals := rival_primaries(story):
            return self._open_outcome(rivals)
        if not self._names("client"):
            text = "No client writes, so no write can be lost." if self._step_times else _HINT
            return text, self._repair() or Button("Add a writing client", {"type": "add-client"})
        if not self._step_times:
            return _HINT, self._experiment()
        if lost := sum(loss["count"] for loss in story["losses"]):
            text = f"The run has lost {counted(lost, 'acknowledged write')}. Its Story says how."
            return text, self._repair() or self._variation()
        needs = _RAFT_NEEDS if story["kind"] == "raft" else _NEEDS
        return f"No write is lost. {needs}", self._repair() or self._experiment()

    def _names(self, node_type: str) -> list[str]:
        return [node["name"] for node in self._story["nodes"] if node["type"] == node_type]

    def _with_status(self, status: str, names: Iterable[str]) -> list[str]:
        return [name for name in names if self._states[name].get("status") == status]

    # Two primaries

    def _open_outcome(self, rivals: list[str]) -> tuple[str, Button]:
        winner = max(rivals, key=self._rank)
        losers = [name for name in rivals if name != winner]
        text = f"The outcome is open: {listed(rivals)} are primaries at the same time. "
        if at_risk := self._count_only_on(losers, winner):
            text += (
                f"{winner} lacks {counted(at_risk, 'write')} that {listed(losers)} acknowledged."
            )
        else:
            others = listed(losers)
            text += f"So far, {winner} has every acknowledged write that is on {others}. "
            text += f"A client that wrote to {others} now could lose its writes."
        return text, self._settlement(winner, losers)

    def _rank(self, name: str) -> tuple[int, int]:
        """Return the config epoch of a primary's claim, and when it was last promoted."""
        views = (self._states[sentinel] for sentinel in self._names("sentinel"))
        epochs = [view["config_epoch"] for view in views if view.get("primary") == name]
        own = (change for change in self._story["states"] if change["node"] == name)
        promoted_us = max(change["time"] for change in own if "role" in change["set"])
        return max(epochs, default=self._states[name].get("config_epoch", -1)), promoted_us

    def _count_only_on(self, names: list[str], winner: str) -> int:
        """Return how many acknowledged writes one of these servers has, and the winner lacks."""
        return sum(
            any(_has(self._states[name], series["client"], number) for name in names)
            and not _has(self._states[winner], series["client"], number)
            for series in self._story["acks"]
            for number in series["numbers"]
        )

    def _settlement(self, winner: str, losers: list[str]) -> Button:
        """Return the button after which only one of the primaries is left."""
        story = self._story
        repairs = self._repairs(self._names("sentinel"))
        has_waited = story["end"] - max(self._step_times, default=0) >= DEMOTION_US
        # Without a protocol that demotes a primary, that is the operator's job.
        is_manual = story["kind"] == "replication" or (has_waited and not repairs)
        if is_manual and story["kind"] != "cluster":
            orders = [f"{name}: REPLICAOF {winner}" for name in losers]
            return _steps(f"Settle it: {listed(losers)} follows {winner}", *repairs, *orders)
        if repairs:
            return _steps(f"Settle it: {listed(repairs)}", *repairs)
        return Button("Settle it: run longer", {"type": "extend", "times": 2})

    # Other steps

    def _repairs(self, stopped: list[str]) -> list[str]:
        """Return the actions that heal the network, resume all servers, and start ``stopped``."""
        network = self._states.get("", {})
        servers = [*self._names("data"), *self._names("sentinel")]
        return [
            *(["heal"] if network.get("blocked") or network.get("slow") else []),
            *(f"resume {name}" for name in self._with_status("paused", servers)),
            *(f"start {name}" for name in self._with_status("down", stopped)),
        ]

    def _stranded(self) -> tuple[list[str], str] | None:
        """Return the replicas of a stopped primary, and the one that was promoted instead."""
        if self._story["kind"] != "replication":  # Any other group redirects its replicas itself.
            return None
        running = self._with_status("up", self._names("data"))
        primaries = [name for name in running if self._states[name].get("role") == "primary"]
        if len(primaries) != 1:
            return None
        own = (change["set"] for change in self._story["states"] if change["node"] == primaries[0])
        followed = {old for change in own if (old := change.get("primary"))}
        stopped = self._with_status("down", followed & self._states.keys())
        replicas = [name for name in running if self._states[name].get("primary") in stopped]
        return (replicas, primaries[0]) if replicas else None

    def _repair(self) -> Button | None:
        if stranded := self._stranded():
            replicas, primary = stranded
            orders = [f"{name}: REPLICAOF {primary}" for name in replicas]
            return _steps(f"Next: let {listed(replicas)} follow {primary}", *orders)
        actions = self._repairs([*self._names("data"), *self._names("sentinel")])
        return _steps(f"Next: {listed(actions)}", *actions) if actions else None

    def _experiment(self) -> Button:
        """Return the button for the fault that is most likely to lose writes."""
        for client in self._names("client"):
            primary = self._states[client].get("server", "")
            if self._states.get(primary, {}).get("role") != "primary":
                continue
            if self._story["kind"] == "replication":
                label = f"Try it: crash and restart {primary}"
                return _steps(label, f"kill {primary}", f"start {primary}")
            label = f"Try it: cut off {primary} with {client}"
            return _steps(label, f"partition {{{primary},{client}}}")
        return Button("Run ten seconds longer", {"type": "extend"})

    def _variation(self) -> Button:
        if self._choices.get("defaults") == "redis":
            request = {"type": "choose", "switch": "defaults", "position": "pyredis"}
            return Button("Repeat it with pyredis' defaults", request)
        return Button("Try another kind of group…", {"type": "new-group"})


def _has(state: State, client: str, number: int) -> bool:
    return any(first <= number <= last for first, last in state.get("writes", {}).get(client, ()))
