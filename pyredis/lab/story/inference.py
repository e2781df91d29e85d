"""What preceded the events that no recorded message has triggered, such as those of timers.

* The change of a process follows the step that asked for it.
* A suspicion (SDOWN, PFAIL) and TILT follow from silence, so no event precedes them.
* Any other decision follows the node's last one on the same matter: the same Sentinel group, and
  not the health of an unrelated node.

These links give the order of a protocol's steps. Only ``counterfactual.py`` finds causes.
"""

import re
from collections import defaultdict
from collections.abc import Mapping, Sequence
from itertools import chain
from typing import TYPE_CHECKING, Any, Final

from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.scenario.actions import BY_VERB
from pyredis.lab.scenario.actions.base import ServerAction

if TYPE_CHECKING:
    from pyredis.lab.story.format import Event, ProcessStatus

_SHUTDOWN: Final = re.compile(r"\S+: shutdown", re.IGNORECASE)


def _leads_to(action: str, status: ProcessStatus) -> bool:
    """Return whether the action with this text asks for a process to be up, paused or down."""
    action_type = BY_VERB.get(action.partition(" ")[0])
    if action_type is not None and issubclass(action_type, ServerAction):
        return ProcessState(status) in action_type.spec.leads_to
    return status == "down" and _SHUTDOWN.match(action) is not None


def subject(event: Event) -> str:
    """Return the node whose health a decision is about, or ""."""
    return "" if "successor" in event else event.get("subject", "")


def is_suspicion(event: Event) -> bool:
    """Return whether an event is a node's own conclusion from another one's silence."""
    return event.get("phase") == "detect"


def _group(event: Event) -> str:
    return str(event.get("numbers", {}).get("group", ""))


class CauseFinder:
    """Follows the events of a run, and sets the ``cause`` of each: the event before it."""

    def __init__(self, events: Sequence[Event]) -> None:
        """``events`` is the growing list of all events."""
        self._events = events
        self.steps: list[Event] = []
        self.by_node: dict[str, list[Event]] = defaultdict(list)  # decisions and process changes

    def on_process(self, event: Event) -> None:
        """Link the change of a process to its step, and remember that change."""
        name = event["node"]
        own = self.by_node[event["node"]]
        same = (each["id"] for each in reversed(own) if each.get("status") == event["status"])
        last_same_id = next(same, -1)  # Earlier steps have had their effect.
        for step in self.steps:
            is_request = name in step["nodes"] and _leads_to(step["action"], event["status"])
            if is_request and step["id"] > last_same_id:
                event["cause"] = step["id"]
        own.append(event)

    def on_decision(self, event: Event, triggers: Sequence[int], view: Mapping[str, Any]) -> None:
        """Set the cause of a decision, and remember that decision.

        ``triggers`` are the events that directly precede it, the nearest first. ``view`` is the
        node's state.
        """
        own = self.by_node[event["node"]]
        if not is_suspicion(event) and event["rule"] != "TiltEntered":
            earlier = chain((self._events[each] for each in triggers), reversed(own))
            related = (each["id"] for each in earlier if self._may_cause(each, event, view))
            event["cause"] = next(related, None)
        own.append(event)

    def _may_cause(self, earlier: Event, decision: Event, view: Mapping[str, Any]) -> bool:
        """Return whether an earlier event is on the same matter as a decision."""
        if decision["rule"] == "TiltExited":
            return earlier.get("rule") == "TiltEntered"
        group = _group(decision)
        primary = view.get("groups", {}).get(group, view.get("primary"))
        involved = [primary, *decision["numbers"].values()]
        if group:
            origin = self._origin(earlier)
            if _group(origin) not in ("", group) or subject(origin) not in ("", *involved):
                return False
        if earlier["type"] == "decision" and earlier["node"] == decision["node"]:
            return _continues(earlier, decision, involved)
        return True

    def _origin(self, event: Event) -> Event:
        """Return the event that began an exchange of messages; any other event is its own."""
        while event["type"] == "message" and event["cause"] is not None:
            event = self._events[event["cause"]]
        return event


def _continues(earlier: Event, decision: Event, involved: Sequence[object]) -> bool:
    """Return whether a decision continues an earlier one of the same node.

    ``involved`` has the node's primary and the values of the decision's fields.
    """
    if subject(decision):
        return subject(earlier) == subject(decision)
    if not subject(earlier) or decision["rule"] == "ClusterStateChanged":
        return True
    if is_suspicion(earlier) and not earlier["major"]:
        return False  # A Sentinel marks a replaced primary again, now as a replica.
    return subject(earlier) in involved
