// Each server's stream of writes: which of the acknowledged writes it has, lacks or has discarded.
//
// All servers of a group share one row of cells, so equal columns are equal writes. Each
// replication ID has cells of its own, in the order of acknowledgement. What a server has is read
// from its recorded ledgers. A story of real processes has none; there equal parts of the
// primary's offset stand in for the writes, which are not counted.

const COLORS = 5;
const PARTS_MAX = 512; // into which the streams of real processes are cut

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
    for (const name of run.names("data")) this.#findForks(name);
    // By node: { time, before }, whenever it lost a write. `before` is its previous state.
    this.drops = new Map(run.names("data").map((name) => [name, this.#drops(name)]));
    const writes = (this.isCounted ? this.#acknowledged() : this.#sampled()).sort(
      (a, b) => a.time - b.time,
    );
    this.groups = run.groups.map((names) => {
      // A client's writes move to another group together with their slot.
      const states = names.flatMap((name) => run.statesOf(name));
      const clients = new Set(states.flatMap((state) => Object.keys(state.writes ?? {})));
      const own = writes.filter((each) => names.includes(each.node) || clients.has(each.client));
      // A primary that has acknowledged nothing needs a color for its ID too.
      const origins = [...own, ...states.filter((state) => state.role === "primary")];
      const replids = new Set(origins.map((each) => each.replid).filter(Boolean));
      return { names, writes: own, replids: [...replids] };
    });
  }

  #findForks(name) {
    for (const { time, role, replid, fork } of this.run.statesOf(name)) {
      if (role === "primary" && fork && !this.forks.has(replid)) {
        this.forks.set(replid, { parent: fork[0], offset: fork[1], time, node: name });
      }
    }
  }

  #drops(name) {
    const states = this.run.statesOf(name);
    const isKept = (before, state) => {
      if (!this.isCounted) return before.replid === state.replid || this.#covers(state, before);
      if (before.writes === state.writes) return true;
      const isWithin = (ranges, [from, to]) => ranges.some(([a, b]) => a <= from && to <= b);
      return Object.entries(before.writes ?? {}).every(([client, ranges]) =>
        ranges.every((range) => isWithin(ledger(state.writes, client), range)),
      );
    };
    return states.flatMap((state, at) => {
      const before = states[at - 1];
      return before?.replid && !isKept(before, state) ? [{ time: state.time, before }] : [];
    });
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

  /** Cut the primaries' streams into equal parts. Their samples are sparser the older they are. */
  #sampled() {
    const histories = this.run.names("data").flatMap((node) => {
      const states = this.run.statesOf(node).filter((s) => s.role === "primary" && s.replid);
      return [...Map.groupBy(states, (state) => state.replid)].map(([replid, samples]) => {
        const start = this.forks.get(replid)?.offset ?? 0;
        return { node, replid, samples, start, end: samples.at(-1).offset };
      });
    });
    const total = histories.reduce((sum, { start, end }) => sum + Math.max(0, end - start), 0);
    // With a power of two, the parts stay where they are until the streams are twice as long.
    const size = 2 ** Math.ceil(Math.log2(Math.max(1, total / PARTS_MAX)));
    return histories.flatMap(({ node, replid, samples, start, end }) => {
      const forks = [...this.forks.values()].filter((fork) => fork.parent === replid);
      const ends = new Set([end, ...forks.map((fork) => fork.offset)]);
      for (let offset = start + size; offset < end; offset += size) ends.add(offset);
      return [...ends]
        .filter((offset) => start < offset && offset <= end)
        .sort((a, b) => a - b)
        .map((offset) => {
          const { time } = samples.find((sample) => sample.offset >= offset);
          return { node, replid, time, offset };
        });
    });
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
  loss({ client, number, node }) {
    return this.run.story.losses.find((loss) =>
      this.isCounted ? loss.client === client && inRanges(loss.ranges, number) : loss.node === node,
    );
  }

  /**
   * Return whether writes that no running server has at `time` are still in the network. They are
   * if a running server gets them all before any process starts.
   */
  isInFlight(writes, time) {
    const { run } = this;
    const start = run.story.events.find(
      (event) => event.type === "process" && event.status === "up" && event.time > time,
    );
    const until = start ? start.time - 1 : run.story.end;
    return run.names("data").some((name) => {
      const later = run.state(name, until);
      const isRunning = run.state(name, time).status !== "down";
      return isRunning && writes.every((write) => this.#holds(later, write));
    });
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
        this.#holds(drop.before, write) || (write.node === name && write.time < drop.time);
      if (!isAt(state)) {
        if (drops.some(wasHere) && !primaries.some(isAt)) found.gone.push(write);
        else if (isAt(source)) found.missing.push(write);
      } else if (isReplaced && isAlone() && this.loss(write)) found.gone.push(write);
      else {
        found.held.push(write);
        if (isAlone()) found.alone.push(write);
        if (state.journal && !inLedgers(state.journal, write)) found.unsynced.push(write);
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
