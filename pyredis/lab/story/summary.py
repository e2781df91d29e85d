"""The summary that ends ``lab run``: the major events, the outages and the losses.

Each sentence is of one of three kinds. What is none of them is not said.

    a measurement   a time, a count, or the servers that had a write
    a decision      a node's own typed event, or its own reason with the time for which that held
    a cause         a step without which an effect was gone (``counterfactual.py``)

The summary is a function of the story's other values, so whoever changes those calls ``summarize``
again. Each line has a ``kind``, by which pages and lessons select the lines that they show.
"""

from collections.abc import Iterator, Sequence
from typing import Final

from pyredis.lab.checks.losses import seconds
from pyredis.lab.history.picture import Picture
from pyredis.lab.story.format import (
    CacheTotals,
    Event,
    LineKind,
    Loss,
    Outage,
    Phase,
    Story,
    SummaryLine,
)
from pyredis.lab.story.inference import is_suspicion
from pyredis.lab.story.phases import SHORTEST_US
from pyredis.lab.story.queries import length_us, rival_primaries
from pyredis.lab.story.similar import describe_group, group_similar
from pyredis.lab.wording import counted, duration, listed

_EVENT_LINES_MAX: Final = 12
_CLIENTS_MAX: Final = 3
_LOSSES_MAX: Final = 4
_REASONS_MAX: Final = 3  # of one phase
_MINOR_SHARE: Final = 0.05  # A shorter phase of an outage gets no line of its own.
_LABEL_WIDTH: Final = 12
_DETAIL_INDENT: Final = " " * (_LABEL_WIDTH + 4)


def summarize(story: Story) -> list[SummaryLine]:
    """Return the summary of a story that has its ``totals``, in about fifteen lines."""
    lines = list(event_lines(story["events"]))
    if any(node["type"] == "client" for node in story["nodes"]):
        lines += _outage_lines(story)
        lines += _loss_lines(story)
        lines += map(_cache_line, story["totals"]["caches"])
    else:
        lines.append(note("No load ran, so outages and losses were not measured."))
    if "history" in story:
        lines += _history_lines(story["history"])
    return lines


def note(text: str) -> SummaryLine:
    """Return a line with a remark on the run as a whole."""
    return _line("note", text)


def _line(kind: LineKind, text: str, label: str = "") -> SummaryLine:
    return {"kind": kind, "label": label, "text": text}


# Layout for a terminal


def summary_text(story: Story) -> list[str]:
    """Return the lines of a story's summary as a terminal shows them."""
    return [format_line(line) for line in story["summary"]]


def format_line(line: SummaryLine) -> str:
    """Return a line with its label or its indentation."""
    if line["label"]:
        return labelled(line["label"], line["text"])
    if line["kind"] == "reason":
        return _DETAIL_INDENT + line["text"]
    if line["kind"] in ("event", "culprit"):
        return "  " + line["text"]
    return line["text"]


def labelled(label: str, text: str) -> str:
    """Return a label and a text in two columns. Further lines of the text are indented."""
    indented = text.replace(" \n", "\n").replace("\n", "\n" + _DETAIL_INDENT)
    return f"{label:>{_LABEL_WIDTH}}  {indented}"


# Events


def event_lines(events: Sequence[Event]) -> Iterator[SummaryLine]:
    """Yield a heading, and the most important events after the startup, in order of time."""
    yield _line("heading", "What happened")
    first_step = next((event["id"] for event in events if event["type"] == "fault"), 0)
    first = next((event["id"] for event in events[:first_step] if _is_trouble(event)), first_step)
    # A replica's further attempts are minor events, but their number shows how long it was refused.
    groups = group_similar(
        event for event in events[first:] if event["major"] or event["type"] == "link"
    )
    if not groups:
        yield _line("event", "no fault, and no change of role")
    shown = sorted(groups, key=lambda group: min(map(_priority, group)))[:_EVENT_LINES_MAX]
    for group in sorted(shown, key=lambda group: group[0]["id"]):
        yield _line("event", describe_group(group), label=seconds(group[0]["time"]))
    if omitted := len(groups) - len(shown):
        yield _line("event", f"and {omitted} more, which 'pyredis lab explain' lists", label="...")


def _is_trouble(event: Event) -> bool:
    """Return whether an event cannot be part of an ordinary startup."""
    return event["type"] == "violation" or (event["major"] and is_suspicion(event))


def _priority(event: Event) -> int:
    """Return an event's priority, 0 being the highest. A long summary omits the lowest first."""
    if event["type"] == "violation":
        return 0
    if event["type"] == "fault" or "successor" in event:
        return 1
    if "clears" in event:
        return 6
    if event.get("incidental"):
        return 5
    if event["type"] in ("decision", "process", "data"):
        return 2
    if event["type"] == "link" or event.get("name") == "FULLRESYNC":
        return 3
    return 4


# Outages


def _outage_lines(story: Story) -> Iterator[SummaryLine]:
    """Yield the longest outage of each client, with its phases."""
    if not story["outages"]:
        yield _no_outage_line(story)
        return
    by_client: dict[str, list[Outage]] = {}
    for outage in sorted(story["outages"], key=length_us, reverse=True):
        by_client.setdefault(outage["client"], []).append(outage)
    clients = list(by_client)
    for client in clients[:_CLIENTS_MAX]:
        longest, *shorter = by_client[client]
        text = f"Outage: {outage_sentence(longest)}"
        if shorter:
            total = duration(sum(map(length_us, shorter)))
            together = ", together" if len(shorter) > 1 else " of"
            text += f"; also {counted(len(shorter), 'shorter outage')}{together} {total}"
        yield _line("outage", text)
        yield from phase_lines(longest, _MINOR_SHARE)
    if omitted := clients[_CLIENTS_MAX:]:
        yield _line("outage", f"Outage: shorter ones also for {listed(omitted)}")


def _no_outage_line(story: Story) -> SummaryLine:
    """Return the line for a run without outages. It names a step that no client could notice."""
    totals = story["totals"]
    text = "Outage: none"
    if longest_us := totals["longest_outage"]:
        text += f" of {duration(SHORTEST_US)} or more; the longest was {duration(longest_us)}"
    for event in story["events"]:
        if event["type"] == "fault" and event["time"] > totals["load_end"]:
            text += f"; the load ended at {seconds(totals['load_end'])}, before '{event['action']}'"
            break
    return _line("no-outage", text)


def outage_sentence(outage: Outage) -> str:
    """Describe an outage, without its phases."""
    length = duration(length_us(outage))
    text = f"{outage['client']} had no service for {length} from {seconds(outage['from'])}"
    if "because" in outage:
        text += f", {outage['because']['text']}"
    if not outage["ended"]:  # The client or the run has stopped, so nothing later is known.
        text += f", and still had none at {seconds(outage['until'])}"
    if "note" in outage:
        text += f"; {outage['note']}"
    return text


def phase_lines(outage: Outage, minor_share: float) -> Iterator[SummaryLine]:
    """Yield the phases with their reasons. Those under ``minor_share`` get one line together."""
    minor = []
    for phase in outage["phases"]:
        if length_us(phase) == 0:
            continue
        length = duration(length_us(phase))
        if length_us(phase) < minor_share * length_us(outage):
            minor.append(f"{phase['name']} {length}")
            continue
        if phase["text"]:
            yield _line("phase", f"{phase['name']}: {phase['text']}", label=length)
        elif len(outage["phases"]) > 1:  # A single phase would only repeat the outage's length.
            yield _line("phase", phase["name"], label=length)
        yield from _reason_lines(phase)
    if minor:
        yield _line("phase", ", ".join(minor), label="the rest")


def _reason_lines(phase: Phase) -> Iterator[SummaryLine]:
    """Yield the reasons that held longest, in order of time."""
    longest = sorted(phase["reasons"], key=length_us, reverse=True)[:_REASONS_MAX]
    for reason in phase["reasons"]:
        if reason in longest:
            when = f"for {duration(length_us(reason))} from {seconds(reason['from'])}"
            yield _line("reason", f"{when}, {reason['node']} {reason['text']}")


# Losses


def _loss_lines(story: Story) -> Iterator[SummaryLine]:
    """Yield the number of lost writes, the largest losses, and the unavailable writes."""
    rivals = rival_primaries(story) if story["totals"]["acknowledged"] else []
    yield _line("loss-total", f"Lost: {_loss_total(story, is_open=bool(rivals))}")
    losses = sorted(story["losses"], key=lambda loss: loss["count"], reverse=True)
    for loss in losses[:_LOSSES_MAX]:
        yield _line("loss", loss_sentence(loss), label=str(loss["count"]))
    if omitted := sum(loss["count"] for loss in losses[_LOSSES_MAX:]):
        yield _line("loss", "more, which 'pyredis lab explain' lists", label=str(omitted))
    for unavailable in story["unavailable"]:
        writes = f"{counted(unavailable['count'], 'write')} of {unavailable['client']}"
        yield _line("unavailable", f"Unavailable: {writes}, held only by {unavailable['where']}")
    if rivals:
        claim = f"{listed(rivals)} are primaries of the same data"
        yield _line("open", f"The outcome is open: {claim}, so writes may yet be lost")


def _loss_total(story: Story, *, is_open: bool) -> str:
    totals = story["totals"]
    if not totals["losses_known"]:
        return "unknown, since no primary could be asked at the end"
    if not totals["acknowledged"]:
        return "nothing to count, since no client has counted an acknowledged write"
    lost = sum(loss["count"] for loss in story["losses"])
    text = f"{lost or 'none'} of {counted(totals['acknowledged'], 'acknowledged write')}"
    if is_open:
        text += " so far"
    if totals["has_mix"]:
        text += "; the commands of a mix are not counted"
    return text


def loss_sentence(loss: Loss) -> str:
    """Describe a loss, without its number of writes."""
    text = f"of {loss['client']}, acknowledged by {loss['node']}"
    if loss["count"] > 1:
        text += f" from {seconds(loss['from'])} to {seconds(loss['until'])}"
    else:
        text += f" at {seconds(loss['from'])}"
    if loss["reached"] is not None:
        text += f", and copied to {listed(loss['reached']) or 'no other server'}"
    if "because" in loss:
        text += f"; lost {loss['because']['text']}"
    return text


# Caches and client histories


def _cache_line(cache: CacheTotals) -> SummaryLine:
    counts = f"hits {cache['hits']}, misses {cache['misses']}, bypassed {cache['bypasses']}"
    text = f"Cache of {cache['client']}: {counts}"
    if cache["misses"] or cache["bypasses"]:
        slowest = f"took {duration(cache['longest_wait'])}, at {seconds(cache['longest_wait_at'])}"
        text += f"; the slowest database query {slowest}"
    return _line("cache", text)


def _history_lines(history: Picture) -> Iterator[SummaryLine]:
    for verdict in history["verdicts"]:
        kind: LineKind = "broken-guarantee" if verdict["holds"] is False else "guarantee"
        yield _line(kind, f"History: {verdict['headline']}")
        for culprit in verdict["culprits"]:
            yield _line("culprit", culprit)
