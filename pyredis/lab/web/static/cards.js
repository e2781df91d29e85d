// What the stage says about each node: the facts, or what one observer believes.
//
// A card is { look, role, lines, corner?, tag?, isWrong?, timer?, lease?, keys?, target?, redirect? }. `look`
// selects shape and color, and `target` is the other end of its arrow. `lines` are { text, short?,
// alert?, timed?, marks?, isUrgent? } in order of importance;
// A line's `terms`, `roleTerm` and `tagTerm` name the glossary's entries for a text (see terms.js).
// `short` and `shortest` replace a text that is too long.
// A line's `part` has the words by which a caption can mark it (see subjects.js). A marked line with
// `pieces` is not shortened, but broken into these.

import { clock, count, counted, duration, namedSlots, shortId, wrap } from "./dom.js";
import { HEADER, ROW, WIDE_CARD } from "./layout.js";
import { lastIndex, termColor } from "./logs.js";
import { appearance, lastAtMost, roleName } from "./run.js";
import { PAD, TEXT } from "./shapes.js";

const IDLE_US = 200_000; // after a client's last write
const REDIRECT_US = 90_000; // how long a command and its redirection stay on the stage
const MOVE_US = 2_000_000; // how long a card tells of a claim or a deletion

const line = (text, alert = false) => ({ text, alert });

/** Return a line, if there is one, as a part of its card. */
const named = (part, content) => content && { ...content, part };

/** Return a line with the glossary's entries that explain it. */
const defined = (terms, content) => ({ ...content, terms });

const roleTermOf = (state) => (roleName(state) === "leader" ? "leader-of-raft" : roleName(state));

/** Return the nodes that a node believes to be primaries. */
function primariesOf({ primaries, groups, primary, server }) {
  return primaries ?? (groups ? Object.values(groups) : [primary ?? server]);
}

function suspicions(run, { suspects = [], failed = [], reports }) {
  const [suspected, confirmed] = run.story.flags;
  const isCounting = run.shows("votes") && reports && !failed.includes(reports.about);
  const unconfirmed = suspects.filter(
    (name) => !failed.includes(name) && !(isCounting && name === reports.about),
  );
  const flag = (names, words, code) =>
    names.length > 0 && {
      text: `${words(names.join(", "))} (${code})`,
      short: `${code} ${names.length > 2 ? `${names.length} nodes` : names.join(" ")}`,
      terms: code.toLowerCase(),
      alert: true,
    };
  return [
    flag(failed, (names) => `agreed: ${names} down`, confirmed),
    isCounting && {
      text: `${suspected} ${reports.about}: ${counted(reports.count, "report")}, needs ${reports.needed}`,
      short: `${suspected} ${reports.about}, needs ${reports.needed}`,
      shortest: suspected,
      terms: `${suspected.toLowerCase()} report`,
      marks: { names: Array(reports.count).fill(""), needed: reports.needed },
      alert: true,
    },
    flag(unconfirmed, (names) => `suspects ${names}`, suspected),
  ];
}

// An introduction shows the reports first, and the votes only together with the epochs.
const showsBallot = (run) => run.shows("votes") && (!run.isPlain || run.shows("epochs"));

/** Return the words that follow the names of the voters on a narrow card. */
function shortestTally({ voters, needed, won }) {
  if (won) return "won";
  return voters.length > needed ? "votes" : `needs ${needed}`;
}

/** Return a line if a node has received enough reports or votes, but has not acted on them. */
function countLine(run, { role, phase, reports, ballot, failed = [] }) {
  if (!run.shows("votes") || phase === "tilt") return undefined;
  const hasReports = reports?.count >= reports?.needed && !failed.includes(reports.about);
  const isCandidate = showsBallot(run) && ballot?.won === false;
  const hasVotes = isCandidate && ballot.voters.length >= ballot.needed;
  // A cluster node counts its reports only when another one arrives.
  const occasion = role === "sentinel" ? "tick" : "report";
  return (
    (hasReports || hasVotes) && {
      text: `counts ${hasVotes ? "the votes " : ""}at its next ${occasion}`,
      short: `counts at next ${occasion}`,
      terms: occasion,
      part: hasVotes ? "votes" : "suspicion",
      timed: true,
      isUrgent: true,
    }
  );
}

/** Return the lines on what a Sentinel or a cluster node suspects, and on its part in an election. */
function activity(run, name, state, time) {
  const { deadline, phase, ballot, vote, epoch } = state;
  const votes = ballot && `${counted(ballot.voters.length, "vote")}, needs ${ballot.needed}`;
  return [
    showsBallot(run) &&
      ballot && {
        part: "votes",
        text: `${votes} in epoch ${ballot.epoch}`,
        short: votes,
        shortest: shortestTally(ballot),
        terms: "vote majority",
        marks: { names: ballot.voters, needed: ballot.needed },
      },
    phase === "tilt" && named("status", defined("tilt", line("TILT mode", true))),
    ...suspicions(run, state).map((each) => named("suspicion", each)),
    countLine(run, state),
    run.shows("votes") &&
      vote &&
      vote !== name &&
      epoch > 0 &&
      named("votes", defined("vote", line(`last vote: ${vote}`))),
    run.shows("timers") &&
      time < deadline?.at && {
        text: `timer: ${deadline.name}`,
        short: deadline.name,
        terms: "timer",
        part: "timer",
        timed: true,
      },
  ];
}

function openSlots(verb, ranges = []) {
  return (
    ranges.length > 0 && {
      text: `${verb} ${namedSlots(ranges)}`,
      short: verb,
      terms: `${verb} slot`,
      part: "slots",
      timed: true,
    }
  );
}

/** Return a line on a node's copy of slots that it does not serve. */
function hiddenLine({ hidden_count: keys = null }) {
  if (keys === null) return undefined;
  const size = keys ? counted(keys, "key") : "empty";
  return {
    text: `hidden copy: ${size}`,
    short: `hidden: ${size}`,
    terms: "hidden-copy",
    part: "move",
    look: "strong",
  };
}

/** Return a line if a node has just claimed the slots of an atomic move, or deleted its copy. */
function moveEndLine(run, name, time) {
  const event = run.moveEnds.findLast((each) => each.node === name && each.time <= time);
  if (!event || time - event.time >= MOVE_US) return undefined;
  const { slots, keys } = event.numbers;
  const ranges = slots.split(" ").map((range) => {
    const [first, last = first] = range.split("-").map(Number);
    return [first, last];
  });
  const [text, short, terms] =
    event.rule === "SlotsTrimmed"
      ? [`deleted its copy: ${counted(keys, "key")}`, "deleted its copy", "handoff"]
      : [`claimed ${namedSlots(ranges)}`, "claimed", "claim"];
  return { text, short, terms, part: "move", look: "strong" };
}

/** Return the tag and its term for a card whose data has just been lost, replaced or recovered. */
function dataChangeTag(changes) {
  const { change, fields } = changes.findLast((each) => each.change !== "kept") ?? {};
  const tags = {
    incomplete: [fields?.is_empty ? "came back empty" : "came back incomplete"],
    erased: ["data erased", "full-sync"],
    replayed: ["journal replayed", "journal"],
    "taken-back": ["data taken back", "startup-guard"],
  };
  return tags[change] ?? [];
}

const keptLine = (changes) =>
  changes.some(({ change }) => change === "kept") && {
    text: "a copy is in kept/",
    short: "copy kept",
    terms: "kept",
    timed: true,
  };

const epochOf = (run, { epoch }) => run.shows("epochs") && epoch !== undefined && `epoch ${epoch}`;

/** Return the part of a lease that is left at a time, or undefined if none is. */
function remaining(lease, time) {
  const left = lease?.until - time;
  return left > 0 ? { left, share: Math.min(1, left / (lease.until - lease.from)) } : undefined;
}

const leaseLine = ({ left }) => ({
  text: `lease ${duration(left, 2)}`,
  terms: "lease",
  part: "lease",
  timed: true,
});

/** Return a line if a partition separates a client from the server that it tries to use. */
function unreachable(run, name, server, time) {
  const sides = run.sides(run.state("", time).blocked ?? []);
  const isApart = server && !sides.some((side) => side.includes(name) && side.includes(server));
  return (
    isApart && {
      text: `cut off from ${server}`,
      short: `${server} cut off`,
      terms: "partition",
      alert: true,
    }
  );
}

/** Return the card of a client whose operations are recorded, or undefined for any other client. */
function actorCard(run, name, state, time) {
  const { history, events } = run.story;
  const { process, functions } = run.nodes.get(name);
  if (!functions || !history) return undefined;
  // Two connections of one client have the same name in the client history.
  const isOwn = (bar) => bar.client === process && functions.includes(bar.function);
  const last = history.bars.findLast((bar) => isOwn(bar) && bar.call_time <= time);
  const isOpen = last && (last.end_time === null || time < last.end_time);
  const call = last?.call_label;
  const result = last?.label === call ? `${call} ✓` : last?.label.replace("->", "→");
  const grant = events.findLast((e) => e.type === "lock" && e.node === name && e.time <= time);
  const lease = remaining(grant && { from: grant.time, until: grant.until }, time);
  // The holder of a lock goes on asking for it. Those refusals would read as if it had lost the lock.
  const refusal = lease && "has the lock";
  const outcome = { ok: result, fail: refusal, info: `${call}: no reply` }[last?.status];
  const isUnknown = !isOpen && last?.status === "info";
  const isWaiting = !!run.outage(name, time);
  const status = isOpen ? `${call} …` : (outcome ?? last?.label ?? (isWaiting ? "waits" : "idle"));
  return {
    look: "client",
    role: "client",
    roleTerm: "client",
    lines: [
      lease && leaseLine(lease),
      {
        part: "status",
        text: status,
        short: isUnknown ? `${call}: ?` : call,
        alert: isUnknown,
        look: "strong",
      },
    ].filter(Boolean),
    lease,
    target: last && (isOpen ? (last.instants[0]?.node ?? state.server) : last.node || state.server),
    broken: isWaiting,
  };
}

/** Return a line on the database of a client that uses its server as a cache. */
function databaseLine({ queue }) {
  if (queue === undefined) return undefined;
  const short = `queue: ${count(queue)}`;
  return { text: `DB ${short}`, short, part: "queue", alert: queue > 1 };
}

function clientCard(run, name, state, time) {
  const actor = actorCard(run, name, state, time);
  if (actor) return actor;
  const outage = run.outage(name, time);
  const error = run.messages.findLast((e) => e.to === name && e.fields.error && e.time <= time);
  const redirect = time - error?.time < REDIRECT_US ? run.redirect(error) : undefined;
  const acks = run.story.acks?.filter((each) => each.client === name);
  const times = acks?.flatMap((each) => each.times);
  // The count is that of the servers' last sample, so that it matches their streams.
  // At the end it is that of the summary.
  const sampled = run.samples[lastAtMost(run.samples, time)];
  const until = time - sampled < IDLE_US && time < run.story.end ? sampled : time;
  const done = times?.filter((each) => each <= until).length;
  const isRefused = error?.time >= outage?.from;
  // A client that is refused has reached a server, which need not be the one that served it last.
  const contact = isRefused && !run.redirect(error) ? error.node : state.server;
  const server = time > times?.at(-1) + IDLE_US && !outage ? undefined : contact;
  const total = done && {
    part: "acked",
    text: `${count(done)} acknowledged`,
    short: counted(done, "write"),
    terms: "acknowledged",
    look: "quiet",
  };
  const replicas = run.nodes.get(name).wait_replicas;
  const waits = replicas !== undefined && {
    text: `with WAIT ${replicas}`,
    short: `WAIT ${replicas}`,
    terms: "wait",
    look: "strong",
  };
  const database = databaseLine(state);
  const connections = run.shows("connections") &&
    state.connections > 0 && {
      text: counted(state.connections, "connection"),
      short: `${count(state.connections)} conn.`,
      part: "connections",
    };
  // A student's client also reads, and so does one with a cache.
  const verb = run.story.unmeasured || database ? "uses" : "writes to";
  const waited = outage && duration(Math.min(time, outage.until) - outage.from);
  const tense = time > outage?.until ? "waited" : "waits"; // its work can end during an outage
  const status = outage
    ? { text: `${tense} ${waited}`, short: tense, terms: "outage", alert: true }
    : { text: server ? `${verb} ${server}` : "idle", short: server, terms: "client" };
  return {
    look: "client",
    role: "client",
    roleTerm: "client",
    lines: [
      named("status primary", status),
      isRefused && line(error.name, true),
      waits,
      database,
      total,
      connections,
    ].filter(Boolean),
    target: redirect ? undefined : server,
    broken: !!outage,
    redirect,
  };
}

/**
 * Return the card with the latest commands of an actor, or of the whole scenario if that is "", up
 * to the selected `event` or else `time`.
 */
export function consoleCard(run, actor, time, event, box) {
  const isPast = (each) => each && (event ? each.id <= event.id : each.time <= time);
  const isOwn = (each) => run.consoles().length === 1 || each.actor === actor;
  const sent = run.commands.filter((each) => isOwn(each) && isPast(each.event));
  const isAbout = (each) => [`pause ${actor}`, `resume ${actor}`].includes(each.action);
  const lastChange = run.story.events.findLast((e) => isAbout(e) && isPast(e));
  const isPaused = lastChange?.action === `pause ${actor}`;
  const grant = sent.findLast(
    (each) => / NX PX \d+$/.test(each.text) && each.answer?.reply === "OK",
  );
  const from = grant?.event.time;
  const lease = remaining(
    grant && { from, until: from + 1000 * grant.text.split(" ").at(-1) },
    time,
  );
  const isWide = box.width >= WIDE_CARD;
  const exchanges = sent.map(({ node, text, answer }, at) => {
    const reply = isPast(answer) && answer.reply.replace(/^\(\w+\) /, "");
    const style = { isOwnRow: true, look: at < sent.length - 1 ? "quiet" : "strong" };
    const waits = answer?.time > time && run.state(node, time).pauses_writes && "(waits)";
    const texts = [`${node}> ${text}`, reply ? `→ ${reply}` : waits].filter(Boolean);
    const rows = (isWide ? [texts.join("  ")] : texts).flatMap((each) =>
      wrap(each, box.width - 2 * PAD, TEXT, 600),
    );
    return rows.map((each) => ({ text: each, ...style }));
  });
  // Older commands leave as a whole. Of one that is too long alone, the beginning stays.
  const room = Math.floor((box.height - HEADER) / ROW);
  while (exchanges.length > 1 && exchanges.flat().length > room) exchanges.shift();
  const { node, answer, event: step } = sent.at(-1) ?? {};
  const redirect = isPast(answer) ? run.redirect(answer) : undefined;
  const isRecent = time - (isPast(answer) ? answer : step)?.time < REDIRECT_US;
  return {
    look: isPaused ? "paused" : "client",
    role: isPaused ? "paused" : "",
    lease: actor && lease,
    tag: actor && grant && (lease ? leaseLine(lease).text : "lease expired"),
    tagPart: "lease",
    tagTerm: "lease",
    isWrong: !lease,
    lines: exchanges.flat(),
    target: (isRecent && !redirect) || (answer && !isPast(answer)) ? node : undefined,
    redirect: isRecent ? redirect : undefined,
  };
}

function diskLine({ synced, journal, snapshots, unsaved }) {
  if (synced === undefined) return undefined;
  if (synced !== null) return defined("aof", line("AOF on"));
  if (journal) return defined("journal", line("journal on"));
  if (!snapshots) return { text: "saves nothing to disk", short: "no disk", timed: true };
  const short = `${count(unsaved)} unsaved`;
  return (
    unsaved > 0 && {
      text: `${counted(unsaved, "change")} in no snapshot`,
      short,
      terms: "snapshot",
      timed: true,
    }
  );
}

/** Return a warning if a replica needs bytes that the backlog of its primary has dropped. */
function backlogLine(run, { primary, link, status, replid, offset }, time) {
  const source = primary && !(link && status === "up") ? run.state(primary, time) : {};
  const isTooOld = run.shows("backlog") && source.replid === replid && offset + 1 < source.backlog;
  const text = `what it needs has left the backlog of ${primary}`;
  return (
    isTooOld && {
      text,
      short: "beyond the backlog",
      terms: "backlog",
      part: "backlog",
      alert: true,
    }
  );
}

function idLine({ streams, isPlain }, name, { replid }) {
  const isShown = replid && streams.has(name) && !isPlain;
  return (
    isShown && {
      text: shortId(replid),
      terms: "replication-id",
      part: "id",
      look: `id ${streams.color(name, replid)}`,
    }
  );
}

function offsetLine(run, { offset }) {
  const isShown = offset > 0 && run.shows("streams") && !run.isPlain;
  return (
    isShown && { text: `offset ${count(offset)}`, terms: "offset", part: "offset", look: "quiet" }
  );
}

/** Return a line with the time for which a primary's replicas still permit it to accept writes. */
function writeLeaseLine({ lease }, time) {
  if (!lease) return undefined;
  const left = lease.at - time;
  return left > 0
    ? leaseLine({ left })
    : named("lease", defined("lease", line("lease expired", true)));
}

function linkLine({ primary, link, syncing }) {
  if (link) return line(`follows ${primary}`);
  return syncing ? line(`syncs with ${primary}`) : line(`no link to ${primary}`, true);
}

/** Count a server's keys. Ledgers are drawn as cells, and count only if they have a chip too. */
function keyCount({ key_count: total = 0, keys = [], writes = {} }) {
  const ledgerChips = keys.filter(([key]) => key.startsWith("ledger:"));
  return total - Object.keys(writes).length + ledgerChips.length;
}

function dataCard(run, name, state, time) {
  const { role, primary, link, syncing, priority } = state;
  const slots = (state.slots ?? []).reduce((sum, [first, last]) => sum + last - first + 1, 0);
  const rivals = primary ? [] : run.rivals(name, time);
  const disputed = run.shows("keys") && run.disputedKey(name, time);
  const changes = run.recentDataChanges(time).filter(({ node }) => node === name);
  const warning = rivals.length
    ? [`${rivals.length > 1 ? rivals.length + 1 : "two"} primaries!`, "split-brain"]
    : disputed && ["one key, two values!"];
  const [tag, tagTerm] =
    warning || (state.pauses_writes ? ["writes paused"] : dataChangeTag(changes));
  return {
    look: role,
    role,
    roleTerm: role,
    target: primary,
    broken: !(link || syncing) || run.state(primary, time).status === "down",
    isWrong: !!warning,
    tag,
    tagPart: !warning && state.pauses_writes ? "pause" : undefined,
    tagTerm,
    corner: epochOf(run, state),
    keys:
      run.shows("keys") &&
      (state.keys ?? []).map(([key, value]) => [
        key,
        value,
        remaining(run.lease(name, key, time), time),
        state.hidden_keys?.includes(key),
      ]),
    keyCount: keyCount(state),
    hasLedger: Object.keys(state.writes ?? {}).length > 0,
    lines: [
      keptLine(changes),
      hiddenLine(state) ?? moveEndLine(run, name, time),
      openSlots("migrating", state.migrating),
      openSlots("importing", state.importing),
      ...activity(run, name, state, time),
      state.refuses && {
        text: "refuses clients",
        short: "refuses",
        terms: "clusterdown",
        part: "status",
        alert: true,
      },
      state.busy === "guard" && {
        text: "holds clients back",
        short: "on hold",
        terms: "startup-guard",
        timed: true,
      },
      writeLeaseLine(state, time),
      backlogLine(run, state, time),
      run.shows("priorities") &&
        primary &&
        priority >= 0 && {
          text: `priority ${priority}`,
          terms: "priority",
          part: "priority",
          look: "strong",
        },
      primary && named("primary", defined("link", linkLine(state))),
      run.shows("disk") && named("disk", diskLine(state)),
      slots > 0 &&
        run.shows("slots") &&
        named("slots", defined("slot", line(counted(slots, "slot")))),
      idLine(run, name, state),
      offsetLine(run, state),
    ],
  };
}

function sentinelCard(run, name, state, time) {
  if (state.notes) {
    const lines = [`primary: ${state.primary ?? "none"}`, ...state.notes].map((text) => line(text));
    return { look: "sentinel", role: "monitor", lines };
  }
  const short = `primary: ${primariesOf(state).join(", ") || "none"}`;
  const hasEpoch = epochOf(run, state) && primariesOf(state).length === 1 && !run.isPlain;
  const pieces = hasEpoch ? [short, `config epoch ${state.config_epoch}`] : [short];
  const terms = hasEpoch ? "primary config-epoch" : "primary";
  const belief = { text: pieces.join(", "), short, pieces, terms, part: "primary" };
  const doing = activity(run, name, state, time).filter(Boolean);
  const urgent = doing.filter((each) => each.alert || each.marks || each.isUrgent);
  const leads = ({ ballot, status }) => status === "up" && !!ballot?.won;
  const isRival = (other) => leads(other) && other.ballot.epoch === state.ballot.epoch;
  const isLeading = leads(state);
  // With several groups, two ballots may be about different ones.
  const isWrong =
    isLeading &&
    primariesOf(state).length === 1 &&
    run.names("sentinel").some((each) => each !== name && isRival(run.state(each, time)));
  const office = isLeading ? ["leader", "leader-of-a-failover"] : ["candidate", "candidate"];
  const [role, roleTerm] = showsBallot(run) && state.ballot ? office : ["Sentinel", "sentinel"];
  return {
    look: "sentinel",
    isWrong,
    tag: isWrong ? "two leaders!" : undefined,
    role,
    roleTerm,
    corner: epochOf(run, state),
    lines: [...urgent, belief, ...doing.filter((each) => !urgent.includes(each))],
  };
}

/** Return a line with the members of which a leader knows that they have its next entry to commit. */
function copiesLine(run, name, state) {
  const { commit, matches } = state;
  const members = run.names("data");
  const names = members.filter((each) => each === name || matches[each] > commit);
  const needed = Math.floor(members.length / 2) + 1;
  const entry = `entry ${commit + 1}`;
  const text = `known copies of ${entry}`;
  return (
    lastIndex(state) > commit && {
      text,
      terms: "commit",
      part: "copies",
      short: entry,
      marks: { names, needed },
    }
  );
}

/** Return a line with what the latest leader has noted about the log of the member `name`. */
function progressLine(run, name, time) {
  const [leader] = run
    .names("data")
    .map((each) => ({ ...run.state(each, time), name: each }))
    .filter(({ status, nexts }) => status === "up" && nexts?.[name])
    .sort((a, b) => b.epoch - a.epoch);
  if (!leader) return undefined;
  const short = `next_index ${leader.nexts[name]}, match_index ${leader.matches[name]}`;
  return { text: `${leader.name} notes: ${short}`, short, part: "progress", isOwnRow: true };
}

/** Return the card of a member of a Raft group. */
function memberCard(run, name, state, time) {
  const { role, primary, phase, epoch, vote, ballot, held } = state;
  const isLeader = role === "primary";
  // A peer that the grader of an exercise plays has no state of its own.
  if (epoch === undefined) return { look: role, role: roleName(state), lines: [] };
  const terms = isLeader ? run.rivals(name, time).map((each) => run.state(each, time).epoch) : [];
  const isPreVoting = ballot && phase !== "candidate";
  const kind = isPreVoting ? "pre-vote" : "vote";
  const votes = ballot && `${counted(ballot.voters.length, kind)}, needs ${ballot.needed}`;
  const hasBallot = run.shows("votes") && ballot;
  const isWrong = terms.includes(epoch);
  const isReplaced = terms.some((term) => term > epoch);
  return {
    look: phase === "candidate" ? phase : role,
    role: roleName(state),
    roleTerm: roleTermOf(state),
    target: primary,
    broken: run.state(primary, time).status === "down",
    isWrong,
    tag: isWrong ? "two leaders!" : isReplaced ? "replaced, and unaware" : undefined,
    keys: run.shows("keys") && (state.keys ?? []),
    keyCount: keyCount(state),
    hasLedger: Object.keys(state.writes ?? {}).length > 0,
    lines: [
      run.shows("epochs") && {
        text: `term ${epoch}`,
        terms: "term",
        part: "epoch",
        look: `id ${termColor(epoch)}`,
      },
      hasBallot && {
        text: votes,
        terms: `${kind} majority`,
        part: "votes",
        marks: { names: ballot.voters, needed: ballot.needed },
      },
      held > 0 && {
        text: held > 1 ? `${held} replies held` : "1 reply held",
        terms: "held-reply",
        part: "held",
        timed: true,
      },
      isLeader && run.shows("logs") && copiesLine(run, name, state),
      !isLeader &&
        !hasBallot &&
        named("primary", line(primary ? `follows ${primary}` : "knows no leader", !primary)),
      run.shows("votes") &&
        vote &&
        vote !== name &&
        !isPreVoting && { text: `vote: ${vote}`, terms: "vote", part: "votes", look: "quiet" },
      run.shows("commit") && {
        text: `commit index ${state.commit}`,
        terms: "commit",
        part: "commit",
      },
      run.shows("progress") && progressLine(run, name, time),
    ],
  };
}

/** Return the card of a node as it really is. */
export function actualCard(run, node, time) {
  const card = processCard(run, node, time);
  if (!node.machine || !run.shows("machine")) return card;
  const machine = { text: `host: ${node.machine}`, part: "machine", look: "strong" };
  return { ...card, lines: [machine, ...card.lines] };
}

/** Return the card of a node, apart from where it runs. */
function processCard(run, node, time) {
  const state = run.state(node.name, time);
  const look = appearance(node, state);
  const isShown = (each) => each && !run.omitted.includes(each.part);
  if (look === "client") {
    const card = clientCard(run, node.name, state, time);
    const apart = unreachable(run, node.name, card.target, time);
    return apart ? { ...card, lines: card.lines.toSpliced(1, 0, apart) } : card;
  }
  if (look === "down" || look === "paused") {
    const since = run.spans(node.name, (each) => each.status).findLast((s) => s.from <= time);
    const lines = [
      backlogLine(run, state, time),
      since && line(`since ${clock(since.from)}`),
      state.role && defined(roleTermOf(state), line(`was ${roleName(state)}`)),
      node.type === "data" && run.shows("disk") && named("disk", diskLine(state)),
      idLine(run, node.name, state),
      offsetLine(run, state),
    ];
    return { look, role: look, roleTerm: look, lines: lines.filter(isShown) };
  }
  // What it has is known only afterwards. A replica that loads a full sync keeps its arrow.
  if (state.busy === "loading") {
    const lines = [{ text: "loads its data", timed: true }];
    return { look, role: roleName(state), target: state.primary, lines };
  }
  // An introduction explains only the timer that leads to a suspicion.
  const shown = run.isPlain && state.suspects?.length ? { ...state, deadline: null } : state;
  const cardOf = look === "sentinel" ? sentinelCard : state.log ? memberCard : dataCard;
  const card = cardOf(run, node.name, shown, time);
  const { since, at } = shown.deadline ?? {};
  const timer = run.shows("timers") &&
    time < at && { left: at - time, share: (at - time) / Math.max(1, at - since) };
  return { ...card, timer, lines: card.lines.filter(isShown) };
}

/** Return the card of a node as `observer` believes it to be. A wrong belief gets a tag. */
export function believedCard(run, node, time, observer) {
  const actual = actualCard(run, node, time);
  if (node.name === observer)
    return { ...actual, tag: "observer", tagTerm: undefined, isWrong: false };
  const view = run.state(observer, time);
  const primaries = primariesOf(view);
  const monitors = view.suspects !== undefined;
  const isRunning = run.nodes.get(observer).type === "client" || view.status !== "down";
  if (!isRunning || node.type === "client" || !(monitors || primaries.includes(node.name))) {
    return { look: "unknown", role: "", lines: [line("not tracked")] };
  }
  const [suspected, confirmed] = run.story.flags;
  const flag =
    (view.failed?.includes(node.name) && confirmed) ||
    (view.suspects?.includes(node.name) && suspected);
  let role = primaries.includes(node.name) ? "primary" : "replica";
  if (node.type === "sentinel") role = "sentinel";
  // A failed primary that has lost its slots has not become a replica.
  if (flag && role === "replica" && run.story.kind === "cluster") role = "no slots";
  const isStopped = actual.look === "down" || actual.look === "paused";
  const isRight = flag ? isStopped : role === actual.look;
  const word = run.story.kind === "raft" ? "leader" : "primary";
  return {
    look: flag ? "down" : role,
    role: { sentinel: "Sentinel", primary: word }[role] ?? role,
    lines: [
      flag ? line(`flagged ${flag}`, true) : line(monitors ? "not suspected" : `its ${word}`),
    ],
    tag: isRight ? undefined : `really ${flag ? "running" : actual.role}`,
  };
}
