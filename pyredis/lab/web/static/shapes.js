// The drawings on the stage that need no knowledge of the others: cards, streams, arrows and pills.

import {
  clock,
  count,
  counted,
  duration,
  fit,
  html,
  shortId,
  svg,
  tagged,
  textWidth,
} from "./dom.js";
import { CHIPS, HEADER, ROW, STREAM, WIDE_CARD } from "./layout.js";

export const TEXT = 14; // the size of the smallest text
export const PAD = 11;
const CELL = { pitch: 12, most: 44, height: 18 };

// Each look has its own symbol, so that color is never the only signal.
export const SYMBOLS = {
  primary: "M0-7.5 2.2-2.6 7.5-2 3.5 1.5 4.7 6.8 0 4-4.7 6.8-3.5 1.5-7.5-2-2.2-2.6Z",
  replica: "M-6-3h9v9h-9ZM-3-6h9v9",
  sentinel: "M-8 0Q0-10 8 0Q0 10-8 0ZM-1.5 0a1.5 1.5 0 1 0 3 0a1.5 1.5 0 1 0-3 0",
  candidate: "M-5 7V-6H6L3-2.5 6 1H-5",
  client: "M-6-4-2 0-6 4M1 4h5",
  down: "M-5-5 5 5M5-5-5 5",
  paused: "M-3-5v10M3-5v10",
  unknown: "M-4 0h8",
};

const round = (number) => Math.round(number * 10) / 10;
export const translate = ({ x, y }) => `translate(${round(x)} ${round(y)})`;
/** Draw a text. `terms` are the anchors of the glossary's entries that explain it (see terms.js). */
export const text = (look, x, y, content, terms) =>
  svg(terms ? "text.term" : "text", { class: look, x: round(x), y, "data-terms": terms }, content);
/** Group shapes as a part of a card, which a caption can mark (see subjects.js). */
export const part = (name, ...shapes) => svg("g", { "data-part": name }, shapes);
export const polyline = (points) => points.map(({ x, y }) => `${round(x)},${round(y)}`).join(" ");

export function arrow(classes, points) {
  if (points.length < 2) return null;
  const tip = points.at(-1);
  const isBehind = ({ x, y }) => Math.hypot(tip.x - x, tip.y - y) > 7;
  const last = Math.max(0, points.findLastIndex(isBehind));
  const angle = (Math.atan2(tip.y - points[last].y, tip.x - points[last].x) * 180) / Math.PI;
  return svg(
    "g",
    { class: classes, "data-ends": points.ends },
    svg("polyline", { points: polyline(last ? points.slice(0, last + 1) : points) }),
    svg("path", { d: "M1 0-10 5.5V-5.5Z", transform: `${translate(tip)} rotate(${round(angle)})` }),
  );
}

export const pillWidth = (label) => textWidth(label, TEXT, 600) + 16;

export function pill(look, label, place, terms) {
  const width = round(pillWidth(label));
  return svg(
    "g.pill",
    { class: look, transform: translate(place) },
    svg("rect", { x: -width / 2, y: -10, width, height: 20, rx: 10 }),
    text(undefined, 0, 5, label, terms),
  );
}

/** Draw the contents of a card (see cards.js). `stream`, if given, is a drawing for its bottom. */
export function cardShapes(name, card, { width, height }, stream) {
  const label = fit(name, width - 48, 16, 700);
  const nameWidth = textWidth(label, 16, 700) + 36;
  const roleWidth = textWidth(card.role, TEXT, 600);
  const bottom = height - 4 - (stream ? STREAM : 0) - (card.keys ? CHIPS : 0);
  const rows = Array.from({ length: Math.floor((bottom - HEADER) / ROW) }, (_, row) => ({
    x: PAD,
    y: HEADER + 13 + row * ROW,
  }));
  const beside = { x: nameWidth + roleWidth + 30, y: 22 };
  const isBeside = (width >= WIDE_CARD && !!card.role) || !rows.length;
  const corner = !isBeside && card.corner;
  const cornerWidth = corner ? textWidth(corner, TEXT) + 6 : 0;
  const hasCorner = corner && nameWidth + cornerWidth + 24 < width;
  const hasRole = card.role && nameWidth + roleWidth + (hasCorner ? cornerWidth : 0) + 24 < width;
  const isMarked = (line) => card.marked.some((name) => line.part?.split(" ").includes(name));
  const mustBreak = (line) =>
    line.pieces && isMarked(line) && textWidth(line.text, TEXT) > width - 2 * PAD;
  const cornerLine = card.corner && { text: card.corner, part: "epoch", terms: "epoch" };
  const lines = [...card.lines, !hasCorner && cornerLine]
    .filter(Boolean)
    .flatMap((line) =>
      mustBreak(line)
        ? line.pieces.map((text) => ({ text, part: line.part, terms: line.terms }))
        : line,
    );
  const setLines = (ordered) =>
    flow(ordered, isBeside ? [beside, ...rows] : rows, width - PAD, isBeside);
  let lineShapes = setLines(lines);
  // If there is no room for all lines, those that a caption speaks of go first.
  if (lines.some((line, at) => isMarked(line) && !lineShapes[at])) {
    lineShapes = setLines(lines.toSorted((a, b) => isMarked(b) - isMarked(a)));
  }
  return [
    svg("rect.body", { width: round(width), height, rx: 11 }),
    svg("rect.plate", { x: 6, y: 5, width: round(nameWidth), height: 23, rx: 7 }),
    svg("path.symbol", { d: SYMBOLS[card.look], transform: "translate(20 16.5) scale(0.9)" }),
    text("name", 33, 22, label),
    hasRole && text("role", nameWidth + 14, 22, card.role, card.roleTerm),
    hasCorner && part("epoch", text("corner", width - PAD, 22, corner, "epoch")),
    lineShapes,
    card.lease && leaseBar(card.lease, PAD, height - 5, width - 2 * PAD),
    card.keys && chips(card, bottom + 2, width),
    stream && svg("g.stream", { transform: `translate(${PAD} ${height - STREAM - 1})` }, stream),
    card.timer && timerRing(card.timer, width, height, card.tag),
    card.tag &&
      part(
        card.tagPart,
        pill(card.isWrong ? "tag held" : "tag", card.tag, tagPlace(card.tag, width), card.tagTerm),
      ),
  ];
}

/** Draw the time that a lease has left, as a bar that runs out. */
const leaseBar = ({ share }, x, y, width) =>
  svg(
    "g.lease",
    {},
    svg("rect.elapsed", { x, y, width: round(width), height: 4, rx: 2 }),
    svg("rect", { x, y, width: round(width * share), height: 4, rx: 2 }),
  );

const tagPlace = (tag, width) => ({ x: Math.min(width / 2, 64 + pillWidth(tag) / 2), y: -4 });

/** Set lines into rows, each of which begins at a point. Unless `isDense`, they prefer an empty one. */
function flow(lines, rows, right, isDense) {
  const ends = rows.map((row) => row.x);
  return lines.map((line, index) => {
    const marks = line.marks ? tally(line.marks) : { width: 0, shapes: [] };
    const weight = line.alert || line.marks || /^(strong|id)/.test(line.look) ? 600 : 400;
    const widthOf = (content) => marks.width + textWidth(content, TEXT, weight);
    const order = [...rows.keys()];
    const empty = order.filter((row) => ends[row] === rows[row].x);
    const tried = line.isOwnRow ? empty : isDense ? order : [...empty, ...order];
    const options = [line.text, line.short, line.shortest]
      .filter(Boolean)
      .flatMap((content) => tried.map((row) => ({ row, content })));
    let chosen = options.find(({ row, content }) => ends[row] + widthOf(content) <= right);
    if (!chosen && empty.length && (index === 0 || line.isOwnRow)) {
      const room = right - ends[empty.at(-1)] - marks.width;
      const row = line.isOwnRow ? empty[0] : empty.at(-1);
      chosen = room > 20 && { row, content: fit(line.short ?? line.text, room, TEXT, weight) };
    }
    if (!chosen) return null;
    const x = ends[chosen.row];
    const { y } = rows[chosen.row];
    ends[chosen.row] += line.isOwnRow ? Infinity : widthOf(chosen.content) + 16;
    const look = line.alert ? "alert" : line.timed ? "timed" : line.marks ? "strong" : line.look;
    return svg(
      "g.line",
      { "data-part": line.part },
      line.marks && svg("g.tally", { class: look, transform: translate({ x, y }) }, marks.shapes),
      text(look, x + marks.width, y, chosen.content, line.terms),
    );
  });
}

/** Draw a mark for each of `names`, which may be empty strings, and a hollow one for each missing. */
function tally({ names, needed }) {
  let width = 0;
  const shapes = Array.from({ length: Math.max(needed, names.length) }, (_, at) => {
    const label = needed <= 3 && names.length <= 3 && names[at];
    const size = label ? textWidth(label, TEXT, 600) + 10 : 14;
    const box = { x: round(width), width: round(size), rx: 7 };
    const [y, height] = label ? [-13.5, 17] : [-12, 14];
    width += size + 3;
    return [
      svg(at < names.length ? "rect.cast" : "rect.open", { ...box, y, height }),
      label && text("voter", box.x + size / 2, 0, label),
    ];
  });
  return { width: width + 3, shapes };
}

/** Draw a server's keys as chips, and count those that do not fit. */
function chips({ keys, keyCount, hasLedger }, y, width) {
  let x = PAD;
  const drawn = [];
  for (const [key, value, lease, isHidden] of keys) {
    const label = fit(value ? `${key} = ${value}` : key, width - 2 * PAD - 50, TEXT, 600);
    const size = round(pillWidth(label));
    if (x + size > width - PAD - (drawn.length + 1 < keyCount ? 34 : 0)) break;
    const shapes = [svg("rect", { width: size, height: 22, rx: 5 }), text("", size / 2, 16, label)];
    if (lease) shapes.push(leaseBar(lease, 0, 20, size));
    drawn.push(
      svg(
        isHidden ? "g.key.hidden" : "g.key",
        {
          "data-key": key,
          "data-part": lease ? "keys lease" : "keys",
          transform: translate({ x, y }),
        },
        shapes,
      ),
    );
    x += size + 12;
  }
  const rest = keyCount - drawn.length;
  const none = hasLedger ? "only a ledger" : "no keys";
  const note = drawn.length ? rest && `+${rest}` : rest ? counted(rest, "key") : none;
  const shape =
    note && text("quiet", x, y + 16, note, hasLedger && note === none ? "ledger" : null);
  return [drawn, shape && part(drawn.length ? undefined : "keys", shape)];
}

/** Draw the time left until a deadline, as a ring and a number on an edge of a card. */
function timerRing({ left, share }, width, height, tag) {
  const label = duration(left, 2);
  const size = round(textWidth(label, TEXT) + 32);
  const isTaken = tag && tagPlace(tag, width).x + pillWidth(tag) / 2 + size + 10 > width;
  const ring = { r: 4.5, transform: "translate(11 0) rotate(-90)" };
  return svg(
    "g.timer",
    {
      "data-part": "timer",
      transform: translate({ x: width - size - 8, y: isTaken ? height + 4 : -4 }),
    },
    svg("rect", { y: -10, width: size, height: 20, rx: 10 }),
    svg("circle.elapsed", ring),
    svg("circle", { ...ring, pathLength: 1, "stroke-dasharray": `${share.toFixed(2)} 1` }),
    text("", 23, 5, label, "timer"),
  );
}

/** Draw the stream of a server in a card of `cardWidth`. `onLost()` is called for a click on it. */
export function streamShapes(run, name, time, cardWidth, onLost) {
  const { streams } = run;
  const width = cardWidth - 2 * PAD;
  const found = streams.at(name, time);
  const { cell, cells, size, forks } = streams.scale(name, time, Math.floor(width / CELL.pitch));
  const pitch = Math.min(CELL.most, width / cells);
  const hasIds = !run.isPlain && !run.omitted.includes("id");
  const cellsOf = (writes) => new Set(writes.map((write) => cell.get(write)));
  const held = cellsOf(found.held);
  const gone = cellsOf(found.gone);
  const span = (writes) => {
    const indexes = cellsOf(writes);
    return [Math.min(...indexes) * pitch, (Math.max(...indexes) + 1) * pitch - 2];
  };
  // A cell with writes of both kinds is split: what the server has is above what it has discarded.
  const lane = (index, isGone) => {
    const isSplit = held.has(index) && gone.has(index);
    return isSplit ? [isGone ? 10 : 0, 8] : [0, CELL.height];
  };
  const boxes = (look, indexes, isGone = false) => {
    const box = (index, [y, height] = lane(index, isGone)) =>
      `M${round(index * pitch + 1)} ${y + 1}h${round(pitch - 4)}v${height - 2}h${-round(pitch - 4)}z`;
    const d = [...indexes].map((index) => box(index)).join("");
    return d && svg("path.cells", { class: look, d });
  };
  const byId = (writes) => [...Map.groupBy(writes, (write) => write.replid)];
  const colored = (writes, isGone) =>
    byId(writes).map(([replid, own]) =>
      boxes(`${streams.color(name, replid)} ${isGone ? "gone" : "held"}`, cellsOf(own), isGone),
    );
  const strike = (index, [y, height] = lane(index, true)) =>
    `M${round(index * pitch - 1)} ${y + height / 2}h${round(pitch)}`;
  const frame = (look, writes, grow) => {
    const [from, to] = span(writes);
    const box = { x: round(from - grow), width: round(to - from + 2 * grow), rx: 4 };
    return svg(`rect.frame.${look}`, { ...box, y: -grow, height: CELL.height + 2 * grow });
  };
  const { status, busy, replid, primary } = run.state(name, time);
  const track = svg("rect.track", {
    x: -1,
    y: -1,
    width: round(Math.max(1, cells) * pitch + 1),
    height: CELL.height + 2,
    rx: 3,
  });
  if (status === "up" && busy === "loading") return [track]; // What it has is not known yet.
  // One write is always on its way to the replicas at some instant; that is not worth a warning.
  const isAtRisk = found.alone.length > (status === "down" ? 0 : 1) && !found.isLast;
  const isUnsynced = run.shows("disk") && found.unsynced.length > 0;
  const hasBacklog =
    run.shows("backlog") && !run.omitted.includes("backlog") && found.backlog.length > 0;
  const isTerse = width < WIDE_CARD || (found.gone.length > 0 && (isAtRisk || isUnsynced));
  const about = (look, terms, writes, long, short) => ({
    look,
    terms,
    span: span(writes),
    texts: streams.isCounted
      ? [
          `${counted(writes.length, "acknowledged write")} ${long}`,
          `${counted(writes.length, "write")} ${long}`,
          `${count(writes.length)} ${short}`,
        ].slice(isTerse || look === "quiet" ? 1 : 0)
      : [long === "lost" ? "lost writes" : "discarded", short],
  });
  const isLost = found.gone.length > 0 && found.gone.every((write) => streams.loss(write));
  const fate = isLost && (status === "down" || !streams.isElsewhere(found.gone[0], time));
  const isInFlight = isAtRisk && status === "down" && streams.isInFlight(found.alone, time);
  const whileDown = isInFlight ? "still on the way" : "on no running server";
  const place = status === "down" ? whileDown : "only here";
  const forkX = (fork) => (cell.get(fork.last) + 1) * pitch - 1;
  const labels = [
    found.gone.length > 0 &&
      about("alert", "lost-write", found.gone, ...Array(2).fill(fate ? "lost" : "gone")),
    isAtRisk &&
      about("alert", "acknowledged", found.alone, place, isInFlight ? "on the way" : "only here"),
    isUnsynced && about("alert", "fsync", found.unsynced, "not yet synced", "not synced"),
    streams.isCounted &&
      found.missing.length > 1 &&
      about("quiet", "lag", found.missing, `behind ${primary}`, "behind"),
    hasBacklog && {
      look: "strong",
      span: span(found.backlog),
      texts: ["backlog"],
      terms: "backlog",
    },
    ...(hasIds ? forks : []).map((fork) => ({
      look: "strong",
      span: [forkX(fork), forkX(fork)],
      texts: ["fork"],
      terms: "fork-point",
    })),
    // The card itself names the current ID.
    ...byId(found.held.filter((write) => write.replid !== replid && hasIds)).map(
      ([replid, own]) => ({
        look: `id ${streams.color(name, replid)}`,
        span: span(own),
        texts: [shortId(replid)],
        terms: "replication-id",
        isLoose: true,
      }),
    ),
    streams.isCounted &&
      streams.groups.some((group) => group.names[0] === name) && {
        look: "quiet",
        span: [0, width],
        isLoose: true,
        texts: [`1 cell ${size > 1 ? "≤" : "="} ${counted(size, "write")}`],
        terms: "write",
      },
  ];
  const open = (event) => {
    event.stopPropagation();
    if (event.type === "click" || event.key === "Enter") onLost();
  };
  const clickable = streams.isCounted && (found.gone.length ? found.gone : isAtRisk && found.alone);
  return [
    track,
    part(
      "stream",
      boxes("missing", cellsOf(found.missing).difference(held).difference(gone)),
      colored(found.gone, true),
      colored(found.held, false),
      !held.size &&
        !gone.size &&
        !found.missing.length &&
        text("quiet", 4, 14, "no writes", "write"),
    ),
    gone.size > 0 && svg("path.strike", { d: [...gone].map((index) => strike(index)).join("") }),
    hasBacklog && part("backlog", frame("backlog", found.backlog, 3.5)),
    isAtRisk && frame("risk", found.alone, 2),
    isUnsynced && part("disk", frame("risk", found.unsynced, 2)),
    !run.isPlain &&
      forks.map((fork) => svg("path.fork", { d: `M${round(forkX(fork))} -4v${CELL.height + 8}` })),
    streamLabels(labels.filter(Boolean), width),
    clickable &&
      svg(
        "g.histories",
        {
          role: "button",
          tabindex: 0,
          onclick: open,
          onpointerdown: open,
          onkeydown: (event) => event.key === "Enter" && open(event),
        },
        svg("title", {}, "Show the two histories"),
        frame("target", clickable, 4),
      ),
  ];
}

/** Put labels below their spans of cells, in order of importance, outside the spans `taken`. */
export function streamLabels(labels, width, taken = []) {
  return labels.map(({ look, span: [from, to], texts, terms, isLoose, isFixed }) => {
    for (const content of texts) {
      const size = textWidth(content, TEXT, look === "quiet" ? 400 : 600);
      const middle = (from + to - size) / 2;
      const beside = taken.flatMap(([a, b]) => [a - size - 10, b + 10]);
      const x = (isFixed ? [middle] : [isLoose ? from : middle, from, to - size, ...beside])
        .map((each) => Math.max(0, Math.min(each, width - size)))
        .filter((each) => size <= width && each <= to && each + size >= from - 1)
        .find((each) => taken.every(([a, b]) => each >= b + 9 || each + size <= a - 9));
      if (x === undefined) continue;
      taken.push([x, x + size]);
      return text(look, x, CELL.height + 18, content, terms);
    }
    return null;
  });
}

/** Show how the writes that only the server `name` has or had branch off the other history. */
export function twoHistories(run, name, time) {
  const { shared, ours, theirs, rival, isGone } = run.streams.histories(name, time);
  const branch = (writes, x, y, heading, isStruck = false) => {
    const cells = Math.min(writes.length, 14);
    const sample = (at) => writes[Math.floor((at * writes.length) / cells)];
    const ids = [...new Set(writes.map((write) => shortId(write.replid)))].slice(-2).join(", ");
    const times = writes.length && `${clock(writes[0].time, 2)} to ${clock(writes.at(-1).time, 2)}`;
    return svg(
      "g.stream",
      { transform: translate({ x, y }) },
      text("strong", 0, -9, `${heading}: ${counted(writes.length, "write")}`),
      Array.from({ length: cells }, (_, at) =>
        svg("path.cells", {
          class: `${run.streams.color(name, sample(at).replid)} ${isStruck ? "gone" : "held"}`,
          d: `M${16 * at} 1h12v18h-12z`,
        }),
      ),
      isStruck && svg("path.strike", { d: `M-3 10h${16 * cells + 2}` }),
      times && text("quiet", 0, 38, `${ids}, ${times}`),
    );
  };
  const why = isGone && run.streams.loss(ours[0])?.doom?.text;
  const clients = [...new Set(ours.map((write) => write.client))].join(" and ");
  const lacking = rival ? `${rival} does not have them.` : "No running server has them.";
  const lead = `${ours[0].node} acknowledged ${counted(ours.length, "write")} to ${clients}.`;
  return [
    html("p.lead", {}, tagged(`${lead} ${lacking}`, run)),
    svg(
      "svg.branches",
      { viewBox: "0 0 600 176", role: "img", "aria-label": "Two histories" },
      svg("path.branch", { d: "M2 88H240C275 88 265 42 300 42M240 88C275 88 265 134 300 134" }),
      branch(shared, 4, 78, "In both"),
      branch(ours, 306, 32, isGone ? `Were on ${name}` : `Only on ${name}`, isGone),
      rival && branch(theirs, 306, 124, `Since then on ${rival}`),
    ),
    why && html("p.note", {}, tagged(`${why}.`, run)),
  ];
}
