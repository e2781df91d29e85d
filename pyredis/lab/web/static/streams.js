// Each server's stream of writes: which of the acknowledged writes it has, lacks or has discarded.
//
// All servers of a group share one row of cells, so equal columns are equal writes. Each
// replication ID has cells of its own, in the order of acknowledgement. What a server has is read
// from its recorded ledgers. A story of real processes has none; there a cell is a sample of the
// primary's offset, and no write is counted.

const COLORS = 5;

const inRanges = (ranges, number) =>
  !!ranges?.some(([first, last]) => first <= number && number <= last);
// A client can have the name of an inherited property, such as "valueOf".
const ledger = (ledgers, client) => (Object.hasOwn(ledgers ?? {}, client) ? ledgers[client] : []);
const inLedgers = (ledgers, { client, number }) => inRanges(ledger(ledgers, client), number);

export class Streams {
  constructor(run) {
    this.run = run;
    this.isCounted = !!run.story.acks;
    this.forks = new Map(); // by replication ID: { parent, offset, time, node }
    this.drops = new Map(); // by node: { time, before }, whenever its ledgers lost a write
    for (const name of run.names("data")) this.#scan(name);
    const writes = (this.isCounted ? this.#acknowledged() : this.#sampled()).sort(
      (a, b) => a.time - b.time,
    );
    this.groups = run.groups.map((names) => {
      // A client's writes move to another group together with their slot.
      const states = names.flatMap((name) => run.history(name));
      const clients = new Set(states.flatMap((state) => Object.keys(state.writes ?? {})));
      const own = writes.filter((each) => names.includes(each.node) || clients.has(each.client));
      // A primary that has acknowledged nothing needs a color for its ID too.
      const origins = [...own, ...states.filter((state) => state.role === "primary")];
      const replids = new Set(origins.map((each) => each.replid).filter(Boolean));
      return { names, writes: own, replids: [...replids] };
    });
  }

  #scan(name) {
    const drops = [];
    let before = {};
    for (const { time, role, replid, fork, writes = before } of this.run.history(name)) {
      if (role === "primary" && fork && !this.forks.has(replid)) {
        this.forks.set(replid, { parent: fork[0], offset: fork[1], time, node: name });
      }
      const isKept = ([client, ranges]) =>
        ranges.every(([from, to]) => ledger(writes, client).some(([a, b]) => a <= from && to <= b));
      if (writes !== before && !Object.entries(before).every(isKept)) drops.push({ time, before });
      before = writes;
    }
    this.drops.set(name, drops);
  }

  #acknowledged() {
    return this.run.story.acks.flatMap(({ client, node, replid, numbers, times, offsets }) =>
      numbers.map((number, at) => ({
        client,
        node,
        replid,
        number,
        time: times[at],
        offset: offsets[at],
      })),
    );
  }

  #sampled() {
    return this.run.names("data").flatMap((node) =>
      this.run
        .history(node)
        .filter((state, at, all) => state.replid && state.offset > all[at - 1]?.offset)
        .filter((state) => state.role === "primary")
        .map(({ replid, time, offset }) => ({ node, replid, time, offset })),
    );
  }

  #group(name) {
    return this.groups.find((group) => group.names.includes(name));
  }

  /** Return whether the stage draws a stream for this server. */
  has(name) {
    return this.run.shows("streams") && this.#group(name)?.writes.length > 0;
  }

  /** Return the class that colors a replication ID in the group of the server `name`. */
  color(name, replid) {
    const { replids } = this.#group(name);
    return `history-${(replids.includes(replid) ? replids.indexOf(replid) : replids.length) % COLORS}`;
  }

  /** Return whether a write is part of the stream that leads to a server's ID and offset. */
  #covers({ replid, offset }, write) {
    for (let depth = 0; replid !== write.replid; depth++) {
      const fork = this.forks.get(replid);
      if (!fork || depth > this.forks.size) return false;
      replid = fork.parent;
      offset = Math.min(offset, fork.offset);
    }
    return write.offset <= offset;
  }

  #holds(state, write) {
    return this.isCounted ? inLedgers(state.writes, write) : this.#covers(state, write);
  }

  /** Return whether a running server has a write. */
  isElsewhere(write, time) {
    const states = this.run.names("data").map((name) => this.run.state(name, time));
    return states.some((state) => state.status !== "down" && this.#holds(state, write));
  }

  /** Return the report of the run's end that lists a write as lost, if there is one. */
  loss({ client, number }) {
    return this.run.story.losses.find(
      (each) => each.client === client && inRanges(each.ranges, number),
    );
  }

  /**
   * Return a server's relation to the writes of its group until `time`. Each key is a list of them:
   * it has those in `held`, of which `alone` are on no other running server, `backlog` are in its
   * backlog, and `unsynced` are not yet fsynced. Its primary has those in `missing`. It once had
   * those in `gone`, and no running primary has them. `isLast` says that no other server runs.
   */
  at(name, time) {
    const { run } = this;
    const { names, writes } = this.#group(name);
    const state = run.state(name, time);
    const others = run
      .names("data")
      .filter((each) => each !== name)
      .map((each) => run.state(each, time))
      .filter((each) => each.status !== "down");
    const primaries = others.filter((each) => each.role === "primary");
    const source = state.primary ? run.state(state.primary, time) : {};
    const drops = this.drops.get(name).filter((drop) => drop.time <= time);
    const isDown = state.status === "down";
    const isReplaced = isDown && names.some((each) => primaries.includes(run.state(each, time)));
    const found = { held: [], alone: [], backlog: [], unsynced: [], missing: [], gone: [] };
    for (const write of writes) {
      if (write.time > time) break;
      const isAt = (other) => this.#holds(other, write);
      const isAlone = () => this.isCounted && names.length > 1 && !others.some(isAt);
      const wasHere = (drop) =>
        inLedgers(drop.before, write) || (write.node === name && write.time < drop.time);
      if (!isAt(state)) {
        if (drops.some(wasHere) && !primaries.some(isAt)) found.gone.push(write);
        else if (isAt(source)) found.missing.push(write);
      } else if (isReplaced && isAlone() && this.loss(write)) found.gone.push(write);
      else {
        found.held.push(write);
        if (isAlone()) found.alone.push(write);
        if (!this.#covers(state, write)) continue;
        if (!isDown && write.offset >= (state.backlog ?? Infinity)) found.backlog.push(write);
        if (write.offset > (state.synced ?? Infinity)) found.unsynced.push(write);
      }
    }
    return { ...found, isLast: !isDown && !others.length };
  }

  /**
   * Distribute the writes of a server's group over at most `most` cells. Return the `cell` of each
   * write, the number of `cells`, the most writes in one (`size`), and the `forks` until `time`.
   */
  scale(name, time, most) {
    const { writes } = this.#group(name);
    const horizon = Math.max(time, this.run.horizon);
    const shown = writes.filter((write) => write.time <= horizon);
    const forks = [...this.forks.values()]
      .map((fork) => {
        const isShared = (write) => write.replid === fork.parent && write.offset <= fork.offset;
        return { ...fork, last: shown.findLast(isShared) };
      })
      .filter((fork) => fork.last);
    // Two primaries can acknowledge writes in turns. A cell with those of both would count twice.
    const series = [...Map.groupBy(shown, (write) => write.replid).values()];
    const ends = new Set([...series.map((own) => own.at(-1)), ...forks.map((fork) => fork.last)]);
    const size = Math.max(1, Math.ceil(shown.length / Math.max(most / 2, most - ends.size + 1)));
    const cell = new Map();
    let index = 0;
    let filled = 0;
    for (const write of series.flat()) {
      cell.set(write, index);
      if (++filled === size || ends.has(write)) {
        index += 1;
        filled = 0;
      }
    }
    const past = forks.filter((fork) => fork.time <= time);
    return { cell, size, cells: index, forks: past };
  }

  /**
   * Compare the writes that only the server `name` has or had with the history of a primary that
   * lacks them. Return the writes that both have (`shared`), `ours` and `theirs`, and that `rival`.
   */
  histories(name, time) {
    const { run } = this;
    const { names, writes } = this.#group(name);
    const { gone, alone } = this.at(name, time);
    const ours = gone.length ? gone : alone;
    const lacks = (state) => state.status === "up" && !this.#holds(state, ours[0]);
    const candidates = names.filter((each) => lacks(run.state(each, time)));
    const rival = candidates.find((each) => !run.state(each, time).primary) ?? candidates[0];
    const state = run.state(rival, time);
    const kept = writes.filter((write) => write.time <= time && this.#holds(state, write));
    const shared = kept.filter((write) => write.time < ours[0].time);
    return { shared, ours, theirs: kept.slice(shared.length), rival, isGone: gone.length > 0 };
  }
}
