// A history: each operation is a bar from its call to its reply, in the row of its client.
//
// The axis shows the order of the events, not their times: an operation takes a millisecond, and
// only the order decides whether a history is linearizable. The data is that of history/picture.py.

import { clock, count, fill, fit, html, svg, textWidth, zoom } from "./dom.js";
import { sentence } from "./run.js";

const FONT = 14;
const GAP = 7; // between two events
const PITCH = 30;
const MARGINS = 30; // of the panel, on both sides together
const NARROW = 400; // with less room, a fault is named by its verb alone
const ROWS_Y = 46;
const CLIENT_ROWS_MAX = 8;
const NEIGHBORS = [Infinity, 4, 2, 1, 0]; // how many stay on each side of a marked operation
const ORDINALS = new Intl.PluralRules("en", { type: "ordinal" });
const ENDINGS = { one: "st", two: "nd", few: "rd", other: "th" };
const OUTCOMES = {
  ok: "it took effect",
  fail: 'the answer was "no"',
  refused: "an error reply, so no effect",
  info: "no reply: it may take effect at any later time, or never",
};

export class Operations {
  static label = "Operations";

  static suits(story) {
    return Boolean(story.history);
  }

  /** `onTime(time)` is called for a click on a bar, `onEvent(event)` for one on a fault. */
  constructor(run, onTime, onEvent) {
    this.run = run;
    this.onTime = onTime;
    this.onEvent = onEvent;
    this.showsAll = false;
    this.growth = 1; // by which the bars are enlarged
    this.points = [];
    this.verdictX = 0; // where the marked operations begin, with their fault; else the right end
    this.cursor = svg("path.now");
    this.scroller = html("div.bars", { tabindex: 0, role: "group", "aria-label": "Operations" });
    this.element = html("div.operations");
  }

  get #scale() {
    return zoom() * this.growth;
  }

  /** Draw everything but the cursor. */
  resize() {
    const { history, events = [] } = this.run.story;
    const drawn = [history, this.showsAll, this.#scale, this.element.clientWidth];
    if (!history || this.drawn?.every((each, at) => each === drawn[at])) return;
    const isUpdate = this.drawn && drawn.every((each, at) => !at || each === this.drawn[at]);
    const scrolled = this.scroller.scrollLeft;
    this.drawn = drawn;

    // Fold away more and more of the other operations, until the marked ones are in view, and
    // the last fault before them.
    const available = this.element.clientWidth / this.#scale - MARGINS;
    const brief = (fault) => ({ ...fault, text: fault.text.match(/^(\S+: )?\S+/)[0] });
    const faults = events
      .filter((event) => event.type === "fault")
      .map((fault) => (available < NARROW ? brief(fault) : fault));
    let shown, names, marked, start;
    for (const neighbors of this.showsAll ? [Infinity] : NEIGHBORS) {
      ({ shown, names, points: this.points } = arrange(history.bars, neighbors, faults));
      marked = shown.filter((bar) => bar.marked);
      if (!marked.length) break;
      start = (this.points.findLast((e) => e.fault && e.x < marked[0].x) ?? marked[0]).x;
      if (marked.at(-1).until - start <= available - namesWidth(names)) break;
    }
    const width = this.points.at(-1).x + 60;
    this.verdictX = start ?? width;
    this.bottom = ROWS_Y + names.length * PITCH;
    const box = (wide) => ({
      viewBox: `0 0 ${wide} ${this.bottom}`,
      width: wide * this.#scale,
      height: this.bottom * this.#scale,
    });
    const left = namesWidth(names);
    const room = available - left;
    const rows = names.map((name, row) => svg("text", { x: 8, y: rowY(row) + 17 }, name));
    const barShapes = shown.map((bar) => this.#bar(bar, width));
    fill(this.scroller, svg("svg", box(width), this.#notes(), this.cursor, barShapes));
    fill(
      this.element,
      history.verdicts.length > 0 &&
        this.#heading(history, this.showsAll || shown.length < history.bars.length),
      html("div.rows", {}, this.scroller, svg("svg.names", box(left), rows)),
      legend(history),
    );
    const end = marked.at(-1)?.until ?? 0;
    // Without marked operations, what follows the first fault is of most interest.
    const firstFault = this.points.find((point) => point.fault)?.x ?? -Infinity;
    const middle = marked.length
      ? Math.max((start + end) / 2, end - room / 2)
      : Math.max(0, firstFault + room / 3);
    this.scroller.scrollLeft = isUpdate && !marked.length ? scrolled : this.#centered(middle);
  }

  draw({ time }) {
    if (!this.points.length) return;
    const x = (this.points.findLast((point) => point.time <= time)?.x ?? 0) + GAP / 2;
    this.cursor.setAttribute("d", `M${x} ${ROWS_Y - 4}V${this.bottom}`);
    const offset = x * this.#scale - this.scroller.scrollLeft;
    const isVisible = offset >= 0 && offset <= this.scroller.clientWidth;
    // At first the marked operations are in view, wherever the cursor is.
    if (time !== (this.time ?? time) && !isVisible) this.scroller.scrollLeft = this.#centered(x);
    this.time = time;
  }

  /** Scroll toward the latest operations, as far as the marked ones stay in view. */
  showLatest() {
    const { scroller } = this;
    scroller.scrollLeft = Math.max(scroller.scrollLeft, (this.verdictX - GAP) * this.#scale);
  }

  #centered(x) {
    return x * this.#scale - this.scroller.clientWidth / 2;
  }

  #heading({ verdicts, holds, bars, total }, canFold) {
    const onchange = () => {
      this.showsAll = !this.showsAll;
      this.resize();
      this.draw({ time: this.time });
      this.element.querySelector("input").focus();
    };
    const checked = this.showsAll ? "" : null;
    const all = bars.length < total ? `${count(bars.length)} of` : "all";
    return html(
      "div.verdicts",
      {},
      html("strong", { class: holds === false ? "broken" : "" }, verdicts[0].headline),
      verdicts.slice(1).map((each) => html("span.chip", { title: verdictText(each) }, each.answer)),
      canFold
        ? html(
            "label",
            {},
            html("input", { type: "checkbox", onchange, checked }),
            ` show ${all} ${count(total)} operations`,
          )
        : bars.length < total && html("span", {}, `showing ${all} ${count(total)} operations`),
    );
  }

  /** Draw the faults, the folds, and the times of some calls. */
  #notes() {
    let free = 0;
    return this.points.map(({ x, time, fault, folded, isCall, text }) => {
      const line = svg("path", { d: `M${x} 22V${this.bottom}` });
      if (fault) {
        const title = svg("title", {}, `${clock(time)}: ${fault.action}`);
        const label = svg("text", { x: x + 6, y: 36 }, text);
        return svg("g.step", { onclick: () => this.onEvent(fault) }, title, line, label);
      }
      if (folded) {
        const height = this.bottom - ROWS_Y - 6;
        const middle = { x: x + folded / 2, y: ROWS_Y + height / 2 + 5 };
        const area = svg("rect", { x, y: ROWS_Y, width: folded, height, rx: 4 });
        return svg("g.fold", {}, area, svg("text", middle, text));
      }
      if (!isCall || time === null || x < free) return null;
      free = x + 110;
      return svg(
        "g.when",
        {},
        svg("path", { d: `M${x} 4v14` }),
        svg("text", { x: x + 4, y: 15 }, clock(time)),
      );
    });
  }

  #bar(bar, width) {
    const { x, until, status, call_time: from, end_time: to } = bar;
    const y = rowY(bar.row);
    const times = from === null ? "" : `, ${clock(from, 4)} to ${to === null ? "?" : clock(to, 4)}`;
    const mayAct = status === "info" && bar.function !== "read";
    return svg(
      "g.operation",
      {
        class: `${status} ${bar.marked ? "culprit" : ""}`,
        onclick: () => from !== null && this.onTime(to ?? from),
      },
      svg("title", {}, `${bar.client}: ${bar.label}${times}; ${OUTCOMES[status]}`),
      mayAct && svg("path", { d: `M${until - 4} ${y + 24}q0 3 4 3H${width}` }),
      svg("rect", { x, y, width: until - x, height: 24, rx: 4 }),
      svg("text", { x: x + 6, y: y + 17 }, bar.text),
      bar.instants.map(({ time, node }) =>
        svg(
          "circle.instant",
          { cx: this.#place(time), cy: y + 24, r: 4 },
          svg("title", {}, `${node} executed it at ${clock(time, 4)}`),
        ),
      ),
    );
  }

  /** Return where a time lies between the calls and replies around it. */
  #place(time) {
    const timed = this.points.filter((point) => point.time !== null && point.time !== undefined);
    const before = timed.findLast((point) => point.time <= time) ?? timed[0];
    const after = timed.find((point) => point.time > time);
    const share = after ? (time - before.time) / (after.time - before.time || 1) : 0;
    return before.x + (after ? share * (after.x - before.x) : GAP);
  }
}

/**
 * Return a history as far as it is known at a time. It has its verdicts once they are certain, and
 * the checker's order only if `hasOrder`.
 */
export function historyUntil(history, time, hasOrder) {
  const isOpen = (bar) => (bar.end_time ?? bar.call_time) > time;
  const deciding = history.bars.filter((bar) => bar.marked || history.holds !== false);
  const verdicts = deciding.some(isOpen) ? [] : history.verdicts;
  const known = (bar) => {
    const marked = bar.marked && verdicts.length > 0;
    const instants = bar.instants.filter((instant) => instant.time <= time);
    const rank = hasOrder ? bar.rank : null;
    if (!isOpen(bar)) return { ...bar, marked, instants, rank };
    const label = `${bar.call_label} …`;
    return { ...bar, marked, instants, rank, label, status: "info", end: null, end_time: null };
  };
  const bars = history.bars.filter((bar) => bar.call_time <= time).map(known);
  return { ...history, verdicts, bars, total: bars.length };
}

const namesWidth = (names) => Math.max(0, ...names.map((name) => textWidth(name, FONT, 600))) + 16;

const rowY = (row) => ROWS_Y + row * PITCH;

const ordinal = (number) => number + ENDINGS[ORDINALS.select(number)];

const byName = (a, b) => a.localeCompare(b, "en", { numeric: true });

/** Return the bars to draw with their texts and places, the names of the rows, and all events. */
function arrange(bars, neighbors, faults) {
  const [kept, folds] = fold(bars, neighbors, faults);
  const hasKeys = new Set(bars.map((bar) => bar.key)).size > 1;
  const clients = [...new Set(kept.map((bar) => bar.client))].sort(byName);
  const hasRows = clients.length <= CLIENT_ROWS_MAX;
  const shown = kept.map((bar) => {
    const client = `${bar.client.replace(/^process /, "p")}:`;
    const rank = bar.rank && `${ordinal(bar.rank)}:`;
    const server = bar.node && `(${bar.node})`;
    const words = [rank, !hasRows && client, hasKeys && bar.key, bar.label, server];
    const text = fit(words.filter(Boolean).join(" ").replace("->", "→"), 320, FONT);
    return { ...bar, text, width: textWidth(text, FONT, bar.marked ? 600 : 400) + 12 };
  });
  const points = place(shown, folds, faults);
  return { shown, points, names: assignRows(shown, hasRows ? clients : []) };
}

/**
 * Return the bars to draw, and the runs of bars that are far from all marked ones. A run ends at a
 * fault, which could otherwise be drawn only after all of its operations.
 */
function fold(bars, neighbors, faults) {
  if (neighbors === Infinity || !bars.some((bar) => bar.marked)) return [bars, []];
  const shown = [];
  const folds = [];
  let run = [];
  const endRun = () => {
    if (run.length > 1) folds.push(run);
    else shown.push(...run);
    run = [];
  };
  bars.forEach((bar, at) => {
    if (faults.some(({ time }) => run.at(-1)?.call_time < time && time <= bar.call_time)) endRun();
    if (bars.slice(Math.max(0, at - neighbors), at + neighbors + 1).some((each) => each.marked)) {
      endRun();
      shown.push(bar);
    } else run.push(bar);
  });
  endRun();
  return [shown, folds];
}

/** Give each bar `x` and `until`, so that its text fits. Return all events, each with its `x`. */
function place(bars, folds, faults) {
  const points = [
    ...bars.flatMap((bar) => [
      { bar, order: bar.call, time: bar.call_time, isCall: true },
      { bar, order: bar.end ?? Number.MAX_VALUE, time: bar.end_time ?? Infinity },
    ]),
    ...folds.map(({ 0: first, length }) => {
      const text = `${count(length)} more`;
      return { order: first.call, time: first.call_time, text, folded: textWidth(text, FONT) + 16 };
    }),
  ].sort((a, b) => a.order - b.order);
  for (const fault of faults) {
    const at = points.findIndex(({ time, fault: other }) => !other && time >= fault.time);
    const text = fit(sentence(fault), 320, FONT, 600);
    points.splice(at < 0 ? points.length : at, 0, { fault, time: fault.time, text });
  }
  let x = 0;
  let labelEnd = 0;
  for (const point of points) {
    const { bar, fault, text } = point;
    x += GAP;
    if (fault) {
      x = Math.max(x, labelEnd);
      labelEnd = x + textWidth(text, FONT, 600) + 16;
    } else if (point.isCall) bar.x = x;
    else if (bar) x = bar.until = Math.max(x, bar.x + bar.width);
    point.x = x;
    x += point.folded ?? 0;
  }
  return [...points, { x: Math.max(x, labelEnd - 60), time: Infinity }];
}

/** Give each bar a `row` in which it overlaps no other. Return the client's name for each row. */
function assignRows(bars, clients) {
  const names = [];
  for (const client of clients.length ? clients : [""]) {
    const ends = [0];
    for (const bar of bars.filter((each) => !client || each.client === client)) {
      const free = ends.findIndex((end) => end < bar.x);
      const row = free < 0 ? ends.length : free;
      ends[row] = bar.until;
      bar.row = names.length + row;
    }
    names.push(...ends.map(() => fit(client, 140, FONT, 600)));
  }
  return names;
}

function legend({ bars }) {
  const has = (status) => bars.some((bar) => bar.status === status);
  return html(
    "p.note",
    {},
    "Each bar goes from a call to its reply, in order but not to scale.",
    bars.some((bar) => bar.instants.length) && " A dot: the instant at which a server executed it.",
    bars.some((bar) => bar.rank) && " 1st, 2nd, …: an order that explains all replies for a key.",
    bars.some((bar) => bar.marked) && " Filled: the operations of the verdict.",
    has("info") && " Dashed: no reply, so it may take effect at any later time, or never.",
  );
}

/** Return the headline of a verdict, with its culprits indented below it. */
const verdictText = ({ headline, culprits }) => [headline, ...culprits].join("\n  ");

/** Show a history without a run, with the whole text of its verdicts. */
export function showHistory(root, { title, history }) {
  const ignoreClick = () => {};
  const operations = new Operations({ story: { history } }, ignoreClick, ignoreClick);
  const text = html("pre", {}, history.verdicts.map(verdictText).join("\n"));
  const pane = html("section.pane", {}, operations.element);
  fill(root, html("div.history-page", {}, html("h1", {}, title), pane, text));
  operations.resize();
  addEventListener("resize", () => operations.resize());
}
