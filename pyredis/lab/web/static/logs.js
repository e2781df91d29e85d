// The log of a member of a Raft group, as a row of cells. Equal columns are equal indexes.

import { svg, textWidth } from "./dom.js";
import { PAD, streamLabels, TEXT } from "./shapes.js";

export const CELL = 25; // from one entry to the next
const HEIGHT = 20;
const COLORS = 5;
const RULER = 5; // every index that is a multiple of this is labeled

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
export function cell(look, term, x, y, height) {
  const label = textWidth(`${term}`, TEXT, 600) < CELL - 3 && term;
  return svg(
    "g.entry",
    { class: `${termColor(term)} ${look}` },
    svg("rect", { x: x + 1, y, width: CELL - 3, height, rx: 3 }),
    label && svg("text", { x: x + CELL / 2 - 0.5, y: y + height / 2 + 5 }, `${label}`),
    look === "discarded" && svg("path.strike", { d: `M${x} ${y + height}l${CELL - 1} ${-height}` }),
  );
}

/** Draw a member's log in a card of `cardWidth`. If the logs are long, only their end is shown. */
export function logShapes(run, name, time, cardWidth) {
  const width = cardWidth - 2 * PAD;
  const state = run.state(name, time);
  const { commit = 0, snapshot = 0 } = state;
  const end = Math.max(...run.names("data").map((each) => lastIndex(run.state(each, time))));
  const length = Math.floor(width / CELL);
  const first = Math.max(1, end - length + 2);
  const indexes = Array.from({ length }, (_, at) => first + at);
  const left = (index) => Math.max(0, index - first) * CELL;
  const under = (index) => [left(index), left(index) + CELL - 1];
  const gone = discarded(run, name, time);
  const struck = indexes.filter((index) => gone.get(index));
  const last = lastIndex(state);
  const labels = [
    last > 0 && last < first && { look: "alert", span: [0, 0], texts: [`← log ends at ${last}`] },
    struck.length > 0 && {
      look: "alert",
      span: [left(struck[0]) - 10, left(struck.at(-1) + 1) + 10],
      texts: ["discarded"],
    },
    commit >= first && { look: "strong", span: under(commit), texts: [`commit ${commit}`] },
    ...indexes
      .filter((index) => index === first || index % RULER === 0)
      .map((index) => ({ look: "quiet", span: under(index), texts: [`${index}`], isFixed: true })),
  ];
  const snapshotWidth = left(snapshot + 1) - 3;
  return [
    svg("rect.track", { x: -1, y: -3, width: width + 1, height: HEIGHT + 2, rx: 3 }),
    snapshot >= first &&
      svg(
        "g.entry.history-4.committed",
        {},
        svg("rect", { x: 1, y: -2, width: snapshotWidth, height: HEIGHT, rx: 3 }),
        snapshotWidth > 70 && svg("text", { x: snapshotWidth / 2, y: 13 }, "snapshot"),
      ),
    indexes.map((index) => {
      const term = termAt(state, index);
      return term && cell(index <= commit ? "committed" : "open", term, left(index), -2, HEIGHT);
    }),
    struck.map((index) => cell("discarded", gone.get(index), left(index), HEIGHT + 2, 16)),
    commit >= first && svg("path.fork", { d: `M${left(commit + 1) - 0.5} -5v${HEIGHT + 6}` }),
    streamLabels(labels.filter(Boolean), width, struck.map(under)),
  ];
}
