// The log of a member of a Raft group, as a row of cells. Equal columns are equal indexes.

import { clamp, svg, textWidth } from "./dom.js";
import { PAD, part, streamLabels, text, TEXT } from "./shapes.js";

const CELL = 25; // from one entry to the next
const CELL_MAX = 60; // if a long log has room to spare
const HEIGHT = 20;
const LARGE = { least: 68, most: 190, height: 36, gap: 10 }; // an entry that has room for words
const COLORS = 5;
const RULER = 5; // every index that is a multiple of this is labeled, if not all fit

export const termColor = (term) => `history-${(term + COLORS - 1) % COLORS}`;

export const lastIndex = ({ log, snapshot = 0 }) => log?.at(-1)?.[2] ?? snapshot;
const termAt = ({ log }, index) => log?.find((run) => run[1] <= index && index <= run[2])?.[0];

/** Return the terms of the entries that a member has discarded until `time`, by index. */
function discarded(run, name, time) {
  const terms = new Map();
  for (const event of run.story.events) {
    if (event.time > time) break;
    if (event.node !== name || event.rule !== "EntriesDiscarded") continue;
    const before = run.state(name, event.time - 1);
    const { first_index: first, last_index: last } = event.numbers;
    for (let index = first; index <= last; index++) terms.set(index, termAt(before, index));
  }
  return terms;
}

/** Draw an entry of a term. `look` is "committed", "open" or "discarded". */
function cell(look, term, x, y, height, pitch) {
  const label = [`term ${term}`, `${term}`].find((text) => textWidth(text, TEXT, 600) < pitch - 3);
  return svg(
    "g.entry",
    { class: `${termColor(term)} ${look}` },
    svg("rect", { x: x + 1, y, width: pitch - 3, height, rx: 3 }),
    label && svg("text", { x: x + pitch / 2 - 0.5, y: y + height / 2 + 5 }, label),
    look === "discarded" &&
      svg("path.strike", { d: `M${x} ${y + height}l${pitch - 1} ${-height}` }),
  );
}

/** Draw a member's log in a card of `cardWidth`. `marked` are the parts that a caption marks. */
export function logShapes(run, name, time, cardWidth, marked) {
  const width = cardWidth - 2 * PAD;
  const horizon = Math.max(time, run.horizon);
  const states = run
    .names("data")
    .flatMap((each) => run.statesOf(each))
    .filter((state) => state.log && state.time <= horizon);
  const longest = states.reduce((most, state) => Math.max(most, lastIndex(state)), 1);
  const pitch = Math.min(LARGE.most, (width + LARGE.gap) / longest);
  const isShort = pitch >= LARGE.least && states.every((state) => state.commands);
  return isShort
    ? shortLog(run.state(name, time), longest, pitch, marked)
    : longLog(run, name, time, { width, longest, marked });
}

/** Draw `length` places of a log. Each entry has its index, its term and its command. */
function shortLog(state, length, pitch, marked) {
  const width = pitch - LARGE.gap;
  const fitting = (texts, weight) =>
    texts.find((text) => textWidth(text, TEXT, weight) < width - 4) ?? texts.at(-1);
  const place = (index) => {
    const box = { x: (index - 1) * pitch, y: -1, width, height: LARGE.height, rx: 5 };
    const term = termAt(state, index);
    const x = box.x + width / 2;
    if (!term) {
      const note = marked.includes(`entry.${index}`) && fitting([`no entry ${index}`, "none"], 400);
      return [svg("rect.track", box), note && svg("text.absent", { x, y: 22 }, note)];
    }
    const title = fitting(
      [`entry ${index} · term ${term}`, `${index}: term ${term}`, `${index}: t${term}`],
      600,
    );
    const words = (state.commands[index - 1] || "(empty)").split(" ");
    const beginnings = words.map((_, dropped) => words.slice(0, words.length - dropped).join(" "));
    return svg(
      "g.entry.large",
      { class: `${termColor(term)} ${index <= state.commit ? "committed" : "open"}` },
      svg("rect", box),
      text(undefined, x, 14, title, "entry term"),
      svg("text.command", { x, y: 30 }, fitting([...beginnings, "write"], 400)),
    );
  };
  const indexes = Array.from({ length }, (_, at) => at + 1);
  return part(
    "log",
    indexes.map((index) => part(`entry.${index}`, place(index))),
  );
}

/** Draw a log as small cells with their terms. If it is too long even so, only its end is shown. */
function longLog(run, name, time, { width, longest, marked }) {
  const state = run.state(name, time);
  const { commit = 0, snapshot = 0 } = state;
  const end = Math.max(...run.names("data").map((each) => lastIndex(run.state(each, time))));
  const pitch = clamp(Math.floor(width / longest), CELL, CELL_MAX);
  const length = Math.floor(width / pitch);
  const first = longest <= length ? 1 : Math.max(1, end - length + 2);
  const indexes = Array.from({ length }, (_, at) => first + at);
  const left = (index) => Math.max(0, index - first) * pitch;
  const under = (index) => [left(index), left(index) + pitch - 1];
  const gone = discarded(run, name, time);
  const struck = indexes.filter((index) => gone.get(index));
  const last = lastIndex(state);
  const labels = [
    ...indexes
      .filter((index) => marked.includes(`entry.${index}`))
      .map((index) => ({
        look: "strong",
        span: under(index),
        texts: [`entry ${index}`],
        terms: "entry",
        isFixed: true,
      })),
    last > 0 && last < first && { look: "alert", span: [0, 0], texts: [`← log ends at ${last}`] },
    struck.length > 0 && {
      look: "alert",
      span: [left(struck[0]) - 10, left(struck.at(-1) + 1) + 10],
      texts: ["discarded"],
    },
    commit >= first && {
      look: "strong",
      span: under(commit),
      texts: [`commit ${commit}`],
      terms: "commit",
      isFixed: true,
    },
    ...indexes
      .filter((index) => index <= end)
      .filter((index) => pitch > CELL || index === first || index % RULER === 0)
      .map((index) => ({ look: "quiet", span: under(index), texts: [`${index}`], isFixed: true })),
  ];
  const snapshotWidth = left(snapshot + 1) - 3;
  return [
    svg("rect.track", {
      x: -1,
      y: -3,
      width: width + 1,
      height: HEIGHT + 2,
      rx: 3,
    }),
    snapshot >= first &&
      svg(
        "g.entry.history-4.committed",
        {},
        svg("rect", { x: 1, y: -2, width: snapshotWidth, height: HEIGHT, rx: 3 }),
        snapshotWidth > 70 && text(undefined, snapshotWidth / 2, 13, "snapshot", "snapshot"),
      ),
    part(
      "log",
      indexes.map((index) => {
        const term = termAt(state, index);
        const look = index <= commit ? "committed" : "open";
        return term && part(`entry.${index}`, cell(look, term, left(index), -2, HEIGHT, pitch));
      }),
    ),
    struck.map((index) => cell("discarded", gone.get(index), left(index), HEIGHT + 2, 16, pitch)),
    commit >= first && svg("path.fork", { d: `M${left(commit + 1) - 0.5} -5v${HEIGHT + 6}` }),
    streamLabels(labels.filter(Boolean), width, struck.map(under)),
  ];
}
