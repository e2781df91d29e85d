"""The check of the sentences about single events: steps, decisions and messages."""

import re
from collections.abc import Iterator
from itertools import pairwise
from typing import Any

from tests.soak.summaries.evidence import Evidence

TIME = r"(\d+\.\d{3}) s"
DURATION = r"([\d.]+ m?s)"

# How a sentence begins after its subject, the class of its decision, and its line in the log
_DECISIONS = (
    (r"marked (\S+) as down \(SDOWN\)", "MarkedSdown", r"\+sdown .*\b{}\b"),
    (r"no longer saw (\S+) as down", "ClearedSdown", r"-sdown .*\b{}\b"),
    (r"decided to demote (\S+) to", "ReconfigurationSent", r"convert-to-slave .*\b{}\b"),
    (r"saw \w+ answer again.* of PFAIL", "PfailCleared", ""),
    (r"saw (\w+) answer again.* of FAIL", "FailCleared", r"Clear FAIL state for node {}"),
    (r"reached the quorum of (\d+) for", "MarkedOdown", r"\+odown .*#quorum \d+/{}"),
    (r"became the leader for (\w+)", "Elected", r"\+elected-leader master {} "),
    (r"lost the election.*needed", "ElectionLost", r"-failover-abort-not-elected"),
    (r"selected (\w+) to replace", "ReplicaSelected", r"\+selected-slave slave \[?{}\b"),
    # A superseded attempt has no line of its own, but the event that superseded it has one.
    (r"aborted the failover.*superseded", "FailoverAborted", r"\+config-update|\+reset-master"),
    (r"aborted the failover", "FailoverAborted", r"-failover-abort"),
    (r"confirmed the promotion of (\w+)", "ReplicaPromoted", r"\+promoted-slave slave \[?{}\b"),
    (r"entered TILT", "TiltEntered", r"\+tilt"),
    (r"left TILT", "TiltExited", r"-tilt"),
    (r"suspected \w+ \(PFAIL\)", "MarkedPfail", ""),
    (r"marked (\w+) as failed", "MarkedFail", r"Marking node {} "),
    (r"won the election", "ElectionWon", r"Failover election won"),
    (r"became a (?:replica|primary)", "RoleChanged", ""),
    (r"left \w+ for", "ReplicaMigrated", r"Migrating to orphaned"),
    (r"gave up the manual failover", "ManualFailoverTimedOut", r"Manual failover timed out"),
    # The log calls the task of a target "Import task", and that of a source "Migrate task".
    (r"began to import slots?", "MigrationStarted", r"Import task .* started"),
    (r"began to export slots?", "MigrationStarted", r"Migrate task .* started"),
    (r"(?:began|paused its writes for) the handoff", "HandoffStarted", r"task .* pauses writes"),
    (r"claimed slots?", "MigrationCompleted", r"Import task .* completed"),
    (r"learned that \w+ had claimed slots?", "MigrationCompleted", r"Migrate task .* completed"),
    (r"gave up .* import .* state ([\w-]+):", "MigrationFailed", r"Import task .* state {}:"),
    (r"gave up .* export .* state ([\w-]+):", "MigrationFailed", r"Migrate task .* state {}:"),
    (r"gave up the handoff", "MigrationFailed", r"state (?:handoff|stream-eof): (?!Cancelled)"),
    (r"ended its import", "MigrationFailed", r"Import task .*: Cancelled"),
    (r"ended its export", "MigrationFailed", r"Migrate task .*: Cancelled"),
    (r"deleted its copy of slots?", "SlotsTrimmed", r"Trimmed \d+ keys"),
    (r"had not heard its leader (\w+)", "LeaderMissed", r"has not heard its leader {}:"),
    (r"became a candidate in term (\d+)", "ElectionStarted", r"candidate in term {}$"),
    (r"became the leader of term (\d+)", "Elected", r"leads term {},"),
    (r"stopped leading term (\d+)", "SteppedDown", r"stops leading term {}:"),
    (r"discarded its log from entry (\d+)", "EntriesDiscarded", r"from entry {} on"),
    (r"installed a snapshot .* (\d+)", "SnapshotInstalled", r"entries up to {}$"),
    (r"stayed the leader", "TransferAbandoned", r"stays the leader"),
    (r"had caught up after", "Recovered", r"may vote again"),
)
# A sentence about a message, and what its bytes must contain
_MESSAGES = (
    (r"began a partial resync of (\w+)", "+CONTINUE"),
    (r"sent (?:SLAVEOF|REPLICAOF) NO ONE to (\w+)", "NO\r\n$3\r\nONE"),
    (r"told (\w+) that its log had gone back", "Rejoin"),
    (r"asked (\w+) to take over", "TimeoutNow"),
    (r"asked (\w+) for the data that it had lost .*", "+GIVEBACK"),
    (r"replied to (\w+): ([A-Z]+)\b.*", "-{}"),
)
# The reason for a full sync, and the primary's line in the log
_FULL_SYNCS = (
    (r"full sync requested \(", "Full resync requested by replica {replica}:"),
    (r"unknown replication ID \(\w+ sent the ID (\w+); \w+ knows (\w+)", "mismatch.*'{}'.*'{}'"),
    (r"past the fork \(.* offset (\d+); the streams fork at (\d+)", r"offset {} of .* at {}\."),
    (r"not in backlog \(.* offset (\d+);", r"{replica}:.* lack of backlog: it needs offset {}\."),
)
# A sentence about a replica's link or a kept copy, and what its subject logs at that time
_LINKS = (
    (r"could not sync with \w+: timeout", "Timeout "),
    (r"could not sync with \w+: the snapshot could not be used \((.*)\)", "{}"),
    (r"could not sync with \w+: the primary was not ready \((.*)\)", "not ready for PSYNC.* {}"),
    (r"could not sync with \w+: (.*?)(?: \.\.\.)?", "{}"),
    (r"disconnected its replica (\w+): .*repl-timeout", "timedout replica .*: {}"),
    (r"disconnected its replica (\w+): .*buffer-limit", "addr={}.*output buffer limits"),
    (r"disconnected its replica \w+: the snapshot .*", "SYNC failed|transfer failed|Read error"),
    (r"got a full sync from \w+ with SYNC, .*", "sync: receiving"),
    (r"put a copy of the damaged end of its AOF .*", r"is kept as \S+\.end"),
    (r"put a copy of (?:its damaged|a) journal .*", r"is kept as \S+\.journal"),
    (r"put a copy of its old data .*", "is kept as "),
)
# A sentence that ends with what a server has afterwards, and what the server logs
_RECOVERIES = (
    (r"replayed its journal, .* has (\d+) (key|ack).*", "DB loaded from the journal"),
    (r"took its data back from \w+, and has (\d+) (key|ack).*", "The data is back"),
)
_DATA_CHANGE = re.compile(
    r"(?P<how>came back|replaced its data with that of \w+,)(?P<empty> (?:which is )?empty,)?"
    r" (?:without|and so erased) (?:(?P<gone>\d+) of )?its (?P<had>\d+) (?P<what>key|ack).*"
)
_REPETITION = re.compile(rf" \((?:(\d+) similar events, )?the last at {TIME}\)$")


def microseconds(text: str) -> int:
    """Convert "1.500", "1.5 s" or "15 ms"."""
    number, _, unit = text.partition(" ")
    return round(float(number) * (1000 if unit == "ms" else 1_000_000))


def is_rounded(text: str, time_us: int, slack_us: int = 0) -> bool:
    """Return whether a printed time or duration is ``time_us``, to its last digit."""
    number, _, unit = text.partition(" ")
    digit_us = (1000 if unit == "ms" else 1_000_000) / 10 ** len(number.partition(".")[2])
    return abs(microseconds(text) - time_us) <= digit_us / 2 + slack_us


def times_of(evidence: Evidence, sentence: str, is_exact: bool = True) -> list[int]:
    """Return the times at which what a sentence says has happened.

    Unless ``is_exact``, its numbers may differ, as they do between similar events.
    """
    node, _, rest = sentence.partition(" ")
    if node not in (*evidence.run.servers, *evidence.run.clients):
        return [*_steps(evidence, sentence)]
    for pattern, rule, log in _DECISIONS:
        if node in evidence.run.servers and (found := re.match(pattern, rest)):
            has_term = "term" in pattern and not is_exact
            log = log.format(*([r"\d+"] if has_term else map(re.escape, found.groups())))
            return [*_decisions(evidence, node, rest if is_exact else "", rule, log)]
    if found := re.fullmatch(r"began a full sync of (\w+): (.*)", rest):
        return [*_full_syncs(evidence, node, found[1], found[2], is_exact)]
    for pattern, log in _RECOVERIES:
        if found := re.fullmatch(pattern, rest):
            times = _logged(evidence, node, log)
            return [each for each in times if not is_exact or _has(evidence, node, each, found)]
    if found := _DATA_CHANGE.fullmatch(rest):
        return [*_data_changes(evidence, node, found, is_exact)]
    for pattern, log in _LINKS:
        if found := re.fullmatch(pattern, rest):
            return _logged(evidence, node, log.format(*map(re.escape, found.groups())))
    for pattern, content in _MESSAGES:
        if (found := re.fullmatch(pattern, rest)) and found[1] in evidence.run.network.hosts:
            wanted = content.format(*found.groups()[1:]).encode()
            sent = (each for each in evidence.sent if each[1:3] == (node, found[1]))
            return [time_us for time_us, _, _, data in sent if wanted in data]
    return [each[0] for each in evidence.records if _says(evidence, each, node, rest, is_exact)]


def _logged(evidence: Evidence, node: str, pattern: str) -> list[int]:
    """Return the times of a node's log lines that contain a pattern."""
    lines = evidence.run.servers[node].lines
    return [time_us for time_us, _, text in lines if re.search(pattern, evidence.named(text))]


def _full_syncs(
    evidence: Evidence, node: str, replica: str, reason: str, is_exact: bool
) -> Iterator[int]:
    """Yield the times of a replica's full syncs for which the primary has logged this reason."""
    logged = []
    name = re.escape(_announced_name(evidence, replica))
    for pattern, log in _FULL_SYNCS:
        if found := re.match(pattern, reason):
            values = [each if is_exact else r"\w+" for each in found.groups()]
            logged = _logged(evidence, node, log.format(*values, replica=name))
    previous_us = -1
    for time_us, sender, receiver, data in evidence.sent:
        if (sender, receiver) == (node, replica) and b"+FULLRESYNC" in data:
            if any(previous_us < each <= time_us for each in logged):
                yield time_us
            previous_us = time_us


def _has(evidence: Evidence, node: str, time_us: int, told: re.Match[str]) -> bool:
    """Return whether a server had as many keys or writes at a time as a sentence says."""
    *_, held = (each for each in evidence.changes[node] if each.time_us <= time_us)
    count = held.keys if told[2] == "key" else len(evidence.acknowledged(held, time_us))
    return count == int(told[1])


def _data_changes(
    evidence: Evidence, node: str, told: re.Match[str], is_exact: bool
) -> Iterator[int]:
    """Yield the times of the starts or full syncs that have cost a server what a sentence says."""
    is_start = told["how"] == "came back"
    times = _logged(evidence, node, "Ready to accept" if is_start else "Finished with success")
    for old, new in pairwise(evidence.changes[node]):
        if new.time_us not in times or (told["empty"] and new.keys):
            continue
        if told["what"] == "key":
            had = gone = old.keys
        else:
            writes = evidence.acknowledged(old, new.time_us)
            had, gone = len(writes), len(writes - evidence.acknowledged(new, new.time_us))
        if not is_exact or (had, gone) == (int(told["had"]), int(told["gone"] or told["had"])):
            yield new.time_us


def _announced_name(evidence: Evidence, replica: str) -> str:
    """Return what a primary's log calls a replica, which may have ``replica-announce-ip``."""
    for _, sender, _, data in evidence.sent:
        if sender == replica and (found := re.search(rb"ip-address\r\n\$\d+\r\n(\S+)", data)):
            return evidence.named(found[1].decode())
    return replica


def _says(evidence: Evidence, record: Any, node: str, rest: str, is_exact: bool) -> bool:
    """Return whether a record is the reply to a step, the grant of a lock, or an exit."""
    _, kind, name, *fields = record
    if name != node:
        return False
    if kind == "ask":
        reply = re.sub(r":2?6379\b", "", evidence.named(fields[1]))
        told, wanted = rest.rstrip(), f"replied to {fields[0]}: {reply}".rstrip()
        return told == wanted or not is_exact or ("\n" in reply and wanted.startswith(told))
    if kind == "lock" and (
        until := re.fullmatch(rf"took the lock, and holds it until {TIME}", rest)
    ):
        return not is_exact or is_rounded(until[1], fields[0])
    return kind == "down" and rest == f"went down ({fields[0]})"


def _steps(evidence: Evidence, sentence: str) -> Iterator[int]:
    """Yield the times of a step, of an operator's command, or of a failed check."""
    for time_us, kind, *fields in evidence.records:
        if kind == "fail":
            if sentence == f"the check '{fields[0]}' failed: {fields[1].splitlines()[0]}":
                yield time_us
        elif kind == "fault":
            command = re.match(r"operator to ([^:]+): (\w+)", sentence)
            name, _, words = fields[0].partition(": ")
            if (
                command and name in re.findall(r"\w+", command[1]) and words.startswith(command[2])
            ) or f", {fields[0]}, " in f", {sentence}, ":
                yield time_us


def _decisions(evidence: Evidence, node: str, rest: str, rule: str, log: str) -> Iterator[int]:
    """Yield the times of a node's decisions that have the names, numbers and reason of a text."""
    server = evidence.run.servers[node]
    for time_us, decision in server.decisions:
        if type(decision).__name__ != rule:
            continue
        lines = (evidence.named(text) for at_us, _, text in server.lines if at_us == time_us)
        is_logged = not log or any(re.search(log, each) for each in lines)
        if is_logged and _agrees(evidence, rest, evidence.named(repr(decision))):
            yield time_us


def _agrees(evidence: Evidence, sentence: str, fields: str) -> bool:
    words = set(re.findall(r"\w+", re.sub(r"port=\d+|: \d+>", "", fields)))
    lengths_us = [1000 * int(each) for each in re.findall(r"_ms=(-?\d+)", fields)]
    for length in re.findall(DURATION + r"\b", sentence):
        if not any(is_rounded(length, abs(each)) for each in lengths_us):
            return False
    sentence = re.sub(DURATION + r"\b", "", sentence)
    if (term := re.search(r"term (\d+)", sentence)) and not re.search(rf"term={term[1]}\b", fields):
        return False
    if (epoch := re.search(r"epoch (\d+)", sentence)) and f"epoch={epoch[1]}," not in fields:
        return False
    reason = re.search(r": ([a-z ]+?)(?: \(|$)", sentence)
    if reason and reason[1].upper().replace(" ", "_") not in words and reason[1] not in fields:
        return False
    named = re.findall(r"\w+", sentence)
    return all(
        each in words for each in named if each.isdigit() or each in evidence.run.network.hosts
    )


def check_event(evidence: Evidence, when: str, text: str) -> Iterator[str]:
    """Yield what is false about a line of "What happened", which may sum up similar events."""
    repetition = _REPETITION.search(text)
    sentence, _, likewise = _REPETITION.sub("", text).partition("; similarly ")
    others = [each.split()[0] for each in re.split(", | and ", likewise) if each]
    if together := re.fullmatch(r"(.+) ((?:entered|left) TILT.*)", sentence):
        first, *others = re.split(", | and ", together[1])
        sentence = f"{first} {together[2]}"
    times = times_of(evidence, sentence)
    if not any(is_rounded(when, each) for each in times):
        yield "it did not happen at that time"
    first_us = microseconds(when) - 500
    last_us = microseconds(repetition[2]) + 500 if repetition else first_us + 101_000
    rest = sentence.partition(" ")[2]
    similar = times_of(evidence, sentence, is_exact=False)
    for other in others:
        its = times_of(evidence, f"{other} {rest}", is_exact=False)
        if not any(first_us <= each <= last_us for each in its):
            yield f"{other} did not do likewise"
        similar += its
    if repetition and not any(is_rounded(repetition[2], each) for each in similar):
        yield "the last such event was at another time"
    if repetition and int(repetition[1] or 0) > sum(first_us <= t <= last_us for t in similar):
        yield "there were fewer similar events"
