// What the stage says about each node: the facts, or what one observer believes.
//
// A card is { look, role, lines, corner?, tag?, isWrong?, timer?, keys?, target?, redirect? }. `look`
// selects shape and color, and `target` is the other end of its arrow. `lines` are { text, short?,
// alert?, timed?, marks? } in order of importance; `short` and `shortest` replace a text that is too long.

import { clock, count, counted, duration, namedSlots, shortId } from "./dom.js";
import { HEADER, ROW, WIDE_CARD } from "./layout.js";
import { appearance, lastAtMost } from "./run.js";

const IDLE_US = 200_000; // after a client's last write
const REDIRECT_US = 90_000; // how long a command and its redirection stay on the stage

const line = (text, alert = false) => ({ text, alert });

function failureFlags(run) {
  return run.story.kind === "cluster" ? ["PFAIL", "FAIL"] : ["SDOWN", "ODOWN"];
}

/** Return the nodes that a node believes to be primaries. */
function primariesOf({ primaries, groups, primary, server }) {
  return primaries ?? (groups ? Object.values(groups) : [primary ?? server]);
}

function suspicions(run, { suspects = [], failed = [], reports }) {
  const [suspected, confirmed] = failureFlags(run);
  const isCounting = run.shows("votes") && reports && !failed.includes(reports.about);
  const unconfirmed = suspects.filter(
    (name) => !failed.includes(name) && !(isCounting && name === reports.about),
  );
  const flag = (names, words, code) =>
    names.length > 0 && {
      text: `${words(names.join(", "))} (${code})`,
      short: `${code} ${names.length > 2 ? `${names.length} nodes` : names.join(" ")}`,
      alert: true,
    };
  return [
    flag(failed, (names) => `agreed: ${names} down`, confirmed),
    isCounting && {
      text: `${reports.about} down? ${counted(reports.count, "report")}, needs ${reports.needed}`,
      short: `${reports.about} down? needs ${reports.needed}`,
      marks: { names: Array(reports.count).fill(""), needed: reports.needed },
      alert: true,
    },
    flag(unconfirmed, (names) => `suspects ${names}`, suspected),
  ];
}

/** Return the lines on what a Sentinel or a cluster node suspects, and on its part in an election. */
function activity(run, name, state, time) {
  const { deadline, phase, ballot, vote, epoch } = state;
  const votes = ballot && `${counted(ballot.voters.length, "vote")}, needs ${ballot.needed}`;
  return [
    run.shows("votes") &&
      ballot && {
        text: `${votes} in epoch ${ballot.epoch}`,
        short: votes,
        shortest: `needs ${ballot.needed}`,
        marks: { names: ballot.voters, needed: ballot.needed },
      },
    phase === "tilt" && line("TILT mode", true),
    ...suspicions(run, state),
    run.shows("votes") && vote && vote !== name && epoch > 0 && line(`last vote: ${vote}`),
    run.shows("timers") &&
      time < deadline?.at && { text: `timer: ${deadline.name}`, short: deadline.name, timed: true },
  ];
}

function openSlots(verb, ranges = []) {
  return ranges.length > 0 && { text: `${verb} ${namedSlots(ranges)}`, short: verb, timed: true };
}

const epochOf = (run, { epoch }) => run.shows("epochs") && epoch !== undefined && `epoch ${epoch}`;

/** Return the card of a client that only reads, or undefined for any other client. */
function readerCard({ story }, name, time) {
  const load = story.scenario.match(
    `\nload ${name} .* (?:register|counter) read(?: as (\\S+))?\\s`,
  );
  if (!load) return undefined;
  const isRead = (bar) => bar.client === (load[1] ?? name) && bar.label.startsWith("read");
  const last = story.history?.bars.findLast((bar) => isRead(bar) && bar.end_time <= time);
  const server = last?.node || undefined;
  const text = server ? `reads from ${server}` : "only reads";
  return { look: "client", role: "client", lines: [{ text, short: server }], target: server };
}

function clientCard(run, name, state, time) {
  const reader = readerCard(run, name, time);
  if (reader) return reader;
  const outage = run.outage(name, time);
  const error = run.messages.findLast((e) => e.to === name && e.fields.error && e.time <= time);
  const redirect = time - error?.time < REDIRECT_US ? run.redirect(error) : undefined;
  const acks = run.story.acks?.filter((each) => each.client === name);
  const times = acks?.flatMap((each) => each.times);
  // The count is that of the servers' last sample, so that it matches their streams.
  const sampled = run.samples[lastAtMost(run.samples, time)];
  const until = time - sampled < IDLE_US ? sampled : time;
  const done = times?.filter((each) => each <= until).length;
  const server = time > times?.at(-1) + IDLE_US && !outage ? undefined : state.server;
  const total = done && {
    text: `${count(done)} acknowledged`,
    short: counted(done, "write"),
    look: "quiet",
  };
  const [, replicas] = run.story.scenario.match(`\nload ${name} .*\\bwait (\\d+)`) ?? [];
  const waits = replicas && {
    text: `with WAIT ${replicas}`,
    short: `WAIT ${replicas}`,
    look: "strong",
  };
  const verb = run.story.unmeasured ? "uses" : "writes to"; // a student's client also reads
  const waited = outage && duration(Math.min(time, outage.until) - outage.from);
  const tense = time > outage?.until ? "waited" : "waits"; // its work can end during an outage
  const status = outage
    ? { text: `${tense} ${waited}`, short: tense, alert: true }
    : { text: server ? `${verb} ${server}` : "idle", short: server };
  return {
    look: "client",
    role: "client",
    lines: [status, error?.time >= outage?.from && line(error.name, true), waits, total].filter(
      Boolean,
    ),
    target: redirect ? undefined : server,
    broken: !!outage,
    redirect,
  };
}

/** Return the card with the scenario's latest commands, up to the selected `event` or else `time`. */
export function consoleCard(run, time, event, box) {
  const isPast = (each) => each && (event ? each.id <= event.id : each.time <= time);
  const sent = run.commands.filter((each) => isPast(each.event));
  const isWide = box.width >= WIDE_CARD;
  const lines = sent.flatMap(({ node, text, answer }, at) => {
    const reply = isPast(answer) && answer.reply.replace(/^\(\w+\) /, "");
    const style = { isOwnRow: true, look: at < sent.length - 1 ? "quiet" : "strong" };
    const texts = [`${node}> ${text}`, reply && `→ ${reply}`].filter(Boolean);
    return (isWide ? [texts.join("  ")] : texts).map((each) => ({ text: each, ...style }));
  });
  const { node, answer, event: step } = sent.at(-1) ?? {};
  const redirect = isPast(answer) ? run.redirect(answer) : undefined;
  const isRecent = time - (isPast(answer) ? answer : step)?.time < REDIRECT_US;
  return {
    look: "client",
    role: "",
    lines: lines.slice(-Math.floor((box.height - HEADER) / ROW)),
    target: (isRecent && !redirect) || (answer && !isPast(answer)) ? node : undefined,
    redirect: isRecent ? redirect : undefined,
  };
}

function diskLine({ synced, snapshots, unsaved }) {
  if (synced === undefined) return undefined;
  if (synced !== null) return line("AOF on");
  if (!snapshots) return { text: "saves nothing to disk", short: "no disk", timed: true };
  const short = `${count(unsaved)} unsaved`;
  return (
    unsaved > 0 && { text: `${counted(unsaved, "change")} in no snapshot`, short, timed: true }
  );
}

/** Return a warning if a replica needs bytes that the backlog of its primary has dropped. */
function backlogLine(run, { primary, link, status, replid, offset }, time) {
  const source = primary && !(link && status === "up") ? run.state(primary, time) : {};
  const isTooOld = run.shows("backlog") && source.replid === replid && offset + 1 < source.backlog;
  const text = `what it needs has left the backlog of ${primary}`;
  return isTooOld && { text, short: "beyond the backlog", alert: true };
}

function idLine({ streams }, name, { replid }) {
  const isShown = replid && streams.has(name);
  return isShown && { text: shortId(replid), look: `id ${streams.color(name, replid)}` };
}

function dataCard(run, name, state, time) {
  const { role, primary, link, offset, priority } = state;
  const slots = (state.slots ?? []).reduce((sum, [first, last]) => sum + last - first + 1, 0);
  const rivals = primary ? [] : run.rivals(name, time);
  const disputed = run.shows("keys") && run.disputedKey(name, time);
  const tag = rivals.length
    ? `${rivals.length > 1 ? rivals.length + 1 : "two"} primaries!`
    : disputed && "one key, two values!";
  return {
    look: role,
    role,
    target: primary,
    broken: !link || run.state(primary, time).status === "down",
    isWrong: !!tag,
    tag: tag || undefined,
    corner: epochOf(run, state),
    keys: run.shows("keys") && (state.keys ?? []),
    keyCount: state.key_count ?? 0,
    lines: [
      openSlots("migrating", state.migrating),
      openSlots("importing", state.importing),
      ...activity(run, name, state, time),
      state.ok === false && { text: "refuses clients", short: "refuses", alert: true },
      backlogLine(run, state, time),
      run.shows("priorities") &&
        primary &&
        priority >= 0 && { text: `priority ${priority}`, look: "strong" },
      primary && line(`${link ? "follows" : "no link to"} ${primary}`, !link),
      run.shows("disk") && diskLine(state),
      slots > 0 && run.shows("slots") && line(counted(slots, "slot")),
      idLine(run, name, state),
      run.shows("streams") && offset > 0 && { text: `offset ${count(offset)}`, look: "quiet" },
    ],
  };
}

function sentinelCard(run, name, state, time) {
  const short = `primary: ${primariesOf(state).join(", ")}`;
  const hasEpoch = epochOf(run, state) && primariesOf(state).length === 1;
  const belief = { text: hasEpoch ? `${short}, config epoch ${state.config_epoch}` : short, short };
  const doing = activity(run, name, state, time).filter(Boolean);
  const urgent = doing.filter((each) => each.alert || each.marks);
  const leads = ({ ballot, status }) => status === "up" && ballot?.voters.length >= ballot?.needed;
  const isRival = (other) =>
    other !== state && leads(other) && other.ballot.epoch === state.ballot.epoch;
  const isLeading = leads(state);
  // With several groups, two ballots may be about different ones.
  const isWrong =
    isLeading &&
    primariesOf(state).length === 1 &&
    run.names("sentinel").some((each) => isRival(run.state(each, time)));
  return {
    look: "sentinel",
    isWrong,
    tag: isWrong ? "two leaders!" : undefined,
    role: run.shows("votes") && state.ballot ? (isLeading ? "leader" : "candidate") : "Sentinel",
    corner: epochOf(run, state),
    lines: [...urgent, belief, ...doing.filter((each) => !urgent.includes(each))],
  };
}

/** Return the card of a node as it really is. */
export function actualCard(run, node, time) {
  const state = run.state(node.name, time);
  const look = appearance(node, state);
  if (look === "client") return clientCard(run, node.name, state, time);
  if (look === "down" || look === "paused") {
    const since = run.spans(node.name, (each) => each.status).findLast((s) => s.from <= time);
    const lines = [
      backlogLine(run, state, time),
      since && line(`since ${clock(since.from)}`),
      state.role && line(`was ${state.role}`),
      node.type === "data" && run.shows("disk") && diskLine(state),
      idLine(run, node.name, state),
    ];
    return { look, role: look, lines: lines.filter(Boolean) };
  }
  const card = (look === "sentinel" ? sentinelCard : dataCard)(run, node.name, state, time);
  const { since, at } = state.deadline ?? {};
  const timer = run.shows("timers") &&
    time < at && { left: at - time, share: (at - time) / Math.max(1, at - since) };
  return { ...card, timer, lines: card.lines.filter(Boolean) };
}

/** Return the card of a node as `observer` believes it to be. A wrong belief gets a tag. */
export function believedCard(run, node, time, observer) {
  const actual = actualCard(run, node, time);
  if (node.name === observer) return { ...actual, tag: "observer", isWrong: false };
  const view = run.state(observer, time);
  const primaries = primariesOf(view);
  const monitors = view.suspects !== undefined;
  const isRunning = run.nodes.get(observer).type === "client" || view.status !== "down";
  if (!isRunning || node.type === "client" || !(monitors || primaries.includes(node.name))) {
    return { look: "unknown", role: "", lines: [line("not tracked")] };
  }
  const [suspected, confirmed] = failureFlags(run);
  const flag =
    (view.failed?.includes(node.name) && confirmed) ||
    (view.suspects?.includes(node.name) && suspected);
  let role = primaries.includes(node.name) ? "primary" : "replica";
  if (node.type === "sentinel") role = "sentinel";
  // A failed primary that has lost its slots has not become a replica.
  if (flag && role === "replica" && run.story.kind === "cluster") role = "no slots";
  const isStopped = actual.look === "down" || actual.look === "paused";
  const isRight = flag ? isStopped : role === actual.look;
  return {
    look: flag ? "down" : role,
    role: role === "sentinel" ? "Sentinel" : role,
    lines: [
      flag ? line(`flagged ${flag}`, true) : line(monitors ? "not suspected" : "its primary"),
    ],
    tag: isRight ? undefined : `really ${flag ? "running" : actual.role}`,
  };
}
