// The messages between the members of a Raft group. Each has a shape that tells what it carries.

import { svg, textWidth } from "./dom.js";
import { cell, CELL } from "./logs.js";
import { TEXT, translate } from "./shapes.js";

const HEIGHT = 20;
const ENTRIES_MAX = 3;
const LABELS = {
  RequestVote: ["vote?", "?"],
  PreVote: ["pre-vote?", "?"],
  InstallSnapshot: ["snapshot", "all"],
  Rejoin: ["rejoin", "go"],
  TimeoutNow: ["take over", "go"],
  HandOver: ["hand over", "pass"],
  Recover: ["your log?", "log?"],
};

function badge(look, label) {
  const width = Math.max(HEIGHT, Math.round(textWidth(label, TEXT, 600)) + 10);
  const box = { x: -width / 2, y: -HEIGHT / 2, width, height: HEIGHT, rx: HEIGHT / 2 };
  return { look, width, shapes: [svg("rect", box), svg("text", { y: 5 }, label)] };
}

/** Draw entries as the cells that they will be in a log. The last cell counts any further ones. */
function entries(terms, most) {
  const shown = terms.length > most ? terms.slice(0, most - 1) : terms;
  const rest = terms.length > most && badge("rest", `+${terms.length - shown.length}`);
  const width = shown.length * CELL + (rest ? rest.width : 0);
  const left = (at) => at * CELL - width / 2;
  const restPlace = rest && translate({ x: (width - rest.width) / 2, y: 0 });
  const shapes = [
    shown.map((term, at) => cell("open", term, left(at), -HEIGHT / 2, HEIGHT)),
    rest && svg("g.rest", { transform: restPlace }, rest.shapes),
  ];
  return { look: "entries", width, shapes };
}

/** Return the drawing of a message, as { look, width, shapes } around the origin. */
export function packet(run, { name, fields, reply_to: request }, isTerse) {
  if (name === "AppendEntries") return entries(fields.entries, isTerse ? 2 : ENTRIES_MAX);
  if (name !== "reply") return badge(name, LABELS[name]?.[Number(isTerse)] ?? name);
  const asked = run.story.events[request]?.name;
  const verdict = fields.vote_granted ?? fields.success;
  const mark = { true: "✓", false: "✕" }[verdict] ?? "↩";
  const isVote = verdict && asked === "RequestVote" && !isTerse;
  return badge(verdict === false ? "refusal" : `reply ${asked}`, isVote ? "✓ vote" : mark);
}
