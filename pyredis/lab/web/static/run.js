// A story, indexed for the questions that the views ask. All times are virtual microseconds.

import { Streams } from "./streams.js";

/** The names of the cards of whoever sends the scenario's commands begin so, and no node's does. */
export const CONSOLE = ">";

/** Return the name by which a caption refers to a card: that of a node or an actor, or "commands". */
export const subjectName = (card) => card.replace(CONSOLE, "") || "commands";

/** Return the index of the last item whose key is at most `value`, or -1. */
export function lastAtMost(items, value, key = (item) => item) {
  let low = 0;
  let high = items.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (key(items[middle]) <= value) low = middle + 1;
    else high = middle;
  }
  return low - 1;
}

const AFTERMATH_US = 1e6; // what is of interest after the last major event
const DATA_CHANGE_US = 2e6; // how long the stage tells what has become of a server's data
const STREAMS_MAX = 9; // with more servers, streams are drawn only on request

const latest = (items, time) => items[lastAtMost(items, time, (item) => item.time)];

/** Return whether an event is the claim of an atomic move, or the deletion of a copy. */
const isMoveEnd = ({ rule, numbers }) =>
  rule === "SlotsTrimmed" || (rule === "MigrationCompleted" && numbers.operation === "import");

/** Return how a node is drawn: "down", "paused", or else its role. */
export function appearance(node, state) {
  if (node.type === "client") return "client";
  if (state.status === "paused") return "paused";
  return state.status === "up" && state.role ? state.role : "down";
}

/** Return a server's role in the words of its protocol. */
export function roleName({ role, log, phase }) {
  if (!log) return role;
  return role === "primary" ? "leader" : phase || "follower";
}

/** Return an event's sentence, without the label that a step gives to its reply. */
export const sentence = ({ action, text }) =>
  action ? text.replace(/^(\S+: .*) -> \S+$/, "$1") : text;

export class Run {
  constructor(story) {
    this.story = story;
    this.nodes = new Map(story.nodes.map((node) => [node.name, node]));
    this.majorEvents = story.events.filter((event) => event.major);
    this.messages = story.events.filter((event) => event.type === "message");
    this.dataChanges = story.events.filter((event) => event.type === "data");
    this.moveEnds = story.events.filter(isMoveEnd);
    this.statesByNode = new Map();
    for (const { time, node, set } of story.states) {
      if (!this.statesByNode.has(node)) this.statesByNode.set(node, []);
      const states = this.statesByNode.get(node);
      states.push({ ...states.at(-1), ...set, time });
    }
    this.firstStep = story.events.find((event) => event.type === "fault" && event.time > 0);
    this.groups = this.#groups();
    this.commands = this.#commands();
    this.samples = story.states.filter(({ set }) => set.writes).map(({ time }) => time);
    // The keys of a cache are not named, but their number is of interest.
    this.hasKeys = story.states.some(({ set }) => set.keys?.length || "queue" in set);
    this.chosenParts = story.view.length > 0 ? story.view : undefined;
    this.parts = this.chosenParts ?? this.#usualParts();
    this.showsAll = false;
    this.hidden = new Set(); // the nodes that an introduction has not shown yet
    this.isPlain = false; // cards leave out the details of replication
    this.omitted = []; // the parts of cards that a lesson has not introduced yet
    // Streams and logs are scaled to the length that they have at this time.
    this.horizon = (this.majorEvents.at(-1)?.time ?? 0) + AFTERMATH_US;
    this.streams = new Streams(this);
  }

  /** Return this run as if it had been stopped at a time. */
  until(time) {
    const { events, states, outages, losses, end } = this.story;
    if (time >= end) return this;
    const isPast = (each) => each.time <= time;
    const begun = (spans) =>
      spans
        .filter((span) => span.from < time)
        .map((span) => ({ ...span, until: Math.min(span.until, time) }));
    const dropped = Math.max(
      0,
      ...[...this.streams.drops.values()]
        .flat()
        .filter(isPast)
        .map((drop) => drop.time),
    );
    return new Run({
      ...this.story,
      end: time,
      events: events.filter(isPast),
      states: states.filter(isPast),
      outages: begun(outages).map((outage) => ({ ...outage, phases: begun(outage.phases) })),
      // Writes are not known to be lost before a server has dropped them.
      losses: losses.filter((loss) => loss.until <= dropped),
    });
  }

  /** Return the names of the nodes of a type: "data", "sentinel" or "client". */
  names(type) {
    return this.story.nodes.filter((node) => node.type === type).map((node) => node.name);
  }

  /** Return all successive states of a node. The node "" is the network. */
  statesOf(name) {
    return this.statesByNode.get(name) ?? [];
  }

  state(name, time) {
    return latest(this.statesOf(name), time) ?? {};
  }

  /** Return the intervals in which `describe(state)` is constant and not empty. */
  spans(name, describe) {
    const spans = [];
    for (const state of this.statesOf(name)) {
      const value = describe(state);
      if (value === spans.at(-1)?.value) continue;
      if (spans.length) spans.at(-1).until = state.time;
      spans.push({ value, from: state.time, until: this.story.end });
    }
    return spans.filter((span) => span.value && span.until > span.from);
  }

  /** Return the data nodes, grouped by the primary that they follow first. It leads its group. */
  #groups() {
    if (this.story.kind === "raft") return [this.names("data")];
    const groups = new Map();
    const time = (this.firstStep?.time ?? this.story.end) - 1;
    const leader = (name, seen = []) => {
      const { primary } = this.state(name, time);
      if (seen.includes(name)) return seen.sort()[0];
      return this.nodes.has(primary) ? leader(primary, [...seen, name]) : name;
    };
    for (const name of this.names("data")) {
      const first = leader(name);
      groups.set(first, (groups.get(first) ?? new Set([first])).add(name));
    }
    return [...groups.values()].map((group) => [...group]);
  }

  /** Return the parts of the picture that suit this run, for a scenario that chooses none. */
  #usualParts() {
    const states = this.names("data").flatMap((name) => this.statesOf(name));
    const beginnings = new Set(states.map((state) => state.backlog));
    const steps = this.story.events.filter((event) => event.type === "fault");
    return [
      this.names("data").length <= STREAMS_MAX && "streams",
      ...["logs", "votes", "epochs", "timers", "slots"],
      beginnings.size > 3 * this.nodes.size && "backlog", // it is full, and slides
      steps.some((step) => step.action.startsWith("power-off")) && "disk",
      states.some((state) => state.priority !== states.at(-1).priority && state.role) &&
        "priorities",
      this.commands.some((each) => each.answer) && "commands",
      !(this.story.kind === "raft" && this.groups[0].length > 3) && "keys", // the logs need the room
    ];
  }

  /** Return whether the stage shows a part of the picture; the scenario's `view` lists them. */
  shows(part) {
    const isEmpty = {
      slots: this.story.kind !== "cluster",
      streams: this.story.kind === "raft",
      logs: this.story.kind !== "raft",
      keys: !this.hasKeys,
      commands: !this.commands.length,
    };
    const isWanted = this.showsAll || this.parts.includes(part);
    return isWanted && !isEmpty[part];
  }

  /** Return whether a server's card has a row of cells: its stream of writes, or its log. */
  hasCells(name) {
    return this.streams.has(name) || (this.shows("logs") && this.groups[0].includes(name));
  }

  /** Return the commands that steps have sent, each with its `event` and that of its `answer`. */
  #commands() {
    const { events } = this.story;
    const answers = new Map(events.filter((e) => e.type === "reply").map((e) => [e.cause, e]));
    return events.flatMap((event) => {
      const [, node, actor = "", text] =
        event.action?.match(/^([\w-]+)(?:\/(\S+))?: (.*?)(?: -> \S+)?$/) ?? [];
      return node ? [{ event, node, actor, text, answer: answers.get(event.id) }] : [];
    });
  }

  /** Return the names of the cards with commands: one for all, or one for each connection. */
  consoles() {
    if (!this.shows("commands")) return [];
    const actors = this.parts.includes("actors") ? this.commands.map((each) => each.actor) : [""];
    return [...new Set(actors)].map((actor) => CONSOLE + actor);
  }

  /** Return when a key that a server shows has got its present TTL, and when that ends. */
  lease(name, key, time) {
    const until = this.state(name, time).expiries?.[key];
    // The end is converted from the server's clock, which may drift.
    const isSame = (state) => Math.abs(state.expiries?.[key] - until) < 5000;
    return until && { from: this.statesOf(name).find(isSame).time, until };
  }

  /** Return { kind, from, to } if an event is the reply MOVED or ASK. */
  redirect(event) {
    const error = event.reply ?? event.fields?.error;
    const [, kind, to] = error?.match(/^(?:\(error\) )?(MOVED|ASK) \d+ (\S+)/) ?? [];
    return this.nodes.has(to) ? { kind, from: event.node, to } : undefined;
  }

  /** Return the sets of nodes between which all routes are blocked, the largest first. */
  sides(blocked) {
    const routes = new Set(blocked.map(String));
    const isLinked = (a, b) => !routes.has(`${a},${b}`) || !routes.has(`${b},${a}`);
    let sides = [];
    for (const name of this.nodes.keys()) {
      const joined = sides.filter((side) => side.some((other) => isLinked(name, other)));
      sides = [...sides.filter((side) => !joined.includes(side)), [...joined.flat(), name]];
    }
    return sides.sort((a, b) => b.length - a.length);
  }

  /** Sort nodes so that those on the first server's side of the first partition come first. */
  bySide(names) {
    const { blocked = [] } = this.statesOf("").find((state) => state.blocked.length) ?? {};
    const side = this.sides(blocked).find((each) => each.includes(this.groups[0]?.[0])) ?? [];
    return names.toSorted((a, b) => side.includes(b) - side.includes(a));
  }

  /**
   * Return whether one of two cluster nodes has paused its writes, and the other has the claim that
   * will win. They overlap until that claim arrives, but only one of them accepts writes.
   */
  #isHandoff(one, other, time) {
    const yields = (old, next) => old.pauses_writes && old.config_epoch < next.config_epoch;
    const [a, b] = [one, other].map((name) => this.state(name, time));
    return yields(a, b) || yields(b, a);
  }

  /** Return the other running primaries that claim the data of the primary `name`. */
  rivals(name, time) {
    const { slots } = this.state(name, time);
    const group = this.groups.find((each) => each.includes(name));
    return this.names("data").filter((each) => {
      const other = this.state(each, time);
      if (each === name || other.role !== "primary" || other.status !== "up") return false;
      if (!slots) return group.includes(each);
      if (this.#isHandoff(name, each, time)) return false;
      return slots.some(([a, b]) => other.slots?.some(([c, d]) => a <= d && c <= b));
    });
  }

  /** Return a key that has another value on another running primary of a cluster, or undefined. */
  disputedKey(name, time) {
    const keysOf = (each) => {
      const { role, status, keys = [], hidden_keys: hidden = [] } = this.state(each, time);
      const serves = this.story.kind === "cluster" && role === "primary" && status === "up";
      // A hidden copy may lag behind, since no client can read it.
      return serves ? keys.filter(([key]) => !hidden.includes(key)) : [];
    };
    const all = this.names("data")
      .filter((each) => !this.#isHandoff(name, each, time))
      .flatMap(keysOf);
    return keysOf(name).find(([key, value]) => all.some(([k, v]) => k === key && v !== value))?.[0];
  }

  /** Return the events that have just changed a server's data, such as an erasure. */
  recentDataChanges(time) {
    return this.dataChanges.filter(
      (each) => each.time <= time && time < each.time + DATA_CHANGE_US,
    );
  }

  lastMajorEvent(time) {
    return latest(this.majorEvents, time);
  }

  /** Return the major events from the one that has doomed lost writes to the one that ends them. */
  pathOf({ doom, discard, node, reached }) {
    const [first, last] = [doom.event, discard.event ?? this.story.events.length];
    const holders = [node, ...reached];
    const isOnPath = (event) =>
      event.type === "fault" ||
      holders.includes(event.numbers?.server) ||
      (holders.includes(event.node) &&
        (event.rule === "RoleChanged" || ["incomplete", "erased"].includes(event.change)));
    return this.majorEvents.filter((e) => first < e.id && e.id < last && isOnPath(e));
  }

  /** Return an event and its causes, the most recent first. */
  causes(event) {
    const chain = [event];
    while (event.cause !== null && event.cause < event.id) {
      event = this.story.events[event.cause];
      chain.push(event);
    }
    return chain;
  }

  /** Return a node's most recent answer to WHY for each group that it monitors. */
  answers(name, time) {
    const given = this.story.events.filter(
      (event) => event.type === "why" && event.node === name && event.time <= time,
    );
    return [...new Map(given.map((event) => [event.group, event])).values()];
  }

  /** Return the position of an answer's first unmet condition among the story's conditions. */
  unmetIndex(answer) {
    return this.story.conditions.findIndex((each) => each.name === answer.unmet);
  }

  nextDecision(name, time) {
    return this.story.events.find(
      (event) => event.type === "decision" && event.node === name && event.time > time,
    );
  }

  outage(client, time) {
    return this.story.outages.find(
      (each) => each.client === client && each.from < time && (time < each.until || !each.ended),
    );
  }

  /** Return the messages and heartbeats in transit, each with the share of its way behind it. */
  inTransit(time) {
    const found = [];
    for (const event of this.messages) {
      if (event.time > time) break;
      if (event.arrived <= time) continue;
      const progress = (time - event.time) / (event.arrived - event.time);
      found.push({ from: event.node, to: event.to, progress, message: event });
    }
    for (const { from, to, sent, delay } of this.story.heartbeats ?? []) {
      const index = lastAtMost(sent, time);
      const progress = (time - sent[index]) / delay[index];
      if (progress > 0 && progress < 1) found.push({ from, to, progress });
    }
    return found.filter(({ from, to }) => !this.hidden.has(from) && !this.hidden.has(to));
  }

  /** Return the event at which the page opens: what went wrong, or else what changed. */
  highlight() {
    const { events } = this.story;
    const first = this.story.kind === "raft" ? 1 : NaN; // That term's leader has replaced nobody.
    const promotions = this.names("data").flatMap((name) =>
      this.spans(name, (state) => state.role)
        .slice(1)
        .filter((span) => span.value === "primary" && this.state(name, span.from).epoch !== first),
    );
    const promoted = Math.min(...promotions.map((span) => span.from));
    const [worst] = this.story.losses.toSorted((a, b) => b.count - a.count);
    const isMove = ({ command, rule, time }) =>
      (command?.startsWith("MIGRATE") || rule === "HandoffStarted") && time < promoted;
    const afterLoss = this.majorEvents.find((event) => event.time >= worst?.until);
    // A source that learns of a late claim ends its task first, and then deletes the writes.
    const isDeletion = ({ rule, time }) => rule === "SlotsTrimmed" && time === afterLoss?.time;
    return (
      events.find((event) => event.type === "violation") ??
      this.majorEvents.find(isDeletion) ??
      afterLoss ??
      this.majorEvents.find(isMove) ??
      this.majorEvents.findLast((event) => event.time === promoted) ??
      this.majorEvents.find((event) => event.time > promoted && event.successor) ??
      this.majorEvents.find((event) => event.time > promoted) ??
      this.firstStep ??
      this.majorEvents[0]
    );
  }

  /** Return the time and the node at which a failover is stuck for good, or undefined. */
  obstacle() {
    const { outages, conditions, passed } = this.story;
    const rank = ({ text }) => conditions.findIndex((each) => each.waiting === text);
    const [furthest] = outages
      .flatMap((outage) => (outage.ended ? [] : outage.phases.at(-1).reasons))
      .filter((reason) => rank(reason) >= 0)
      .sort((a, b) => rank(b) - rank(a));
    if (!furthest || !passed) return undefined;
    return { node: furthest.node, time: Math.round((furthest.from + furthest.until) / 2) };
  }

  /**
   * Return the first major event of this run that `other` does not have at the same time. Before
   * the first step, the servers only start, in an order that any change of a scenario can shift.
   */
  firstDifference(other) {
    const starts = [this, other].flatMap((run) => run.firstStep?.time ?? []);
    const from = starts.length ? Math.min(...starts) : 0;
    const [own, others] = [this, other].map((run) => run.majorEvents.filter((e) => e.time >= from));
    return own.find((event, index) => {
      const peer = others[index];
      return peer?.time !== event.time || peer.node !== event.node || peer.rule !== event.rule;
    });
  }
}
