// The messages between the members of a Raft group. Each has a shape that tells what it carries.

import { svg, textWidth } from "./dom.js";
import { termColor } from "./logs.js";
import { TEXT } from "./shapes.js";

const HEIGHT = 20;
const LABELS = {
  AppendEntries: ["heartbeat", "·"],
  RequestVote: ["vote?", "?"],
  PreVote: ["pre-vote?", "?"],
  InstallSnapshot: ["snapshot", "all"],
  Rejoin: ["rejoin", "go"],
  TimeoutNow: ["take over", "go"],
  HandOver: ["hand over", "pass"],
  Ping: ["ping", "?"],
  Recover: ["your log?", "log?"],
};

function badge(look, label) {
  const width = Math.max(HEIGHT, Math.round(textWidth(label, TEXT, 600)) + 10);
  const box = { x: -width / 2, y: -HEIGHT / 2, width, height: HEIGHT, rx: HEIGHT / 2 };
  return { look, width, shapes: [svg("rect", box), svg("text", { y: 5 }, label)] };
}

/** Name the entries of a request by their indexes, in the color of the last one's term. */
function entries({ prev_log_index: before, entries: terms }, isTerse) {
  const isOne = terms.length === 1;
  const indexes = isOne ? `${before + 1}` : `${before + 1}–${before + terms.length}`;
  const label = isTerse ? indexes : `${isOne ? "entry" : "entries"} ${indexes}`;
  return badge(`AppendEntries ${termColor(terms.at(-1))}`, label);
}

/** Return the drawing of a message, as { look, width, shapes } around the origin. */
export function packet(run, { name, fields, reply_to: request }, isTerse) {
  if (name === "AppendEntries" && fields.entries.length) return entries(fields, isTerse);
  if (name !== "reply") return badge(name, LABELS[name]?.[Number(isTerse)] ?? name);
  const asked = run.story.events[request]?.name;
  const verdict = fields.vote_granted ?? fields.success;
  const mark = { true: "✓", false: "✕" }[verdict] ?? "↩";
  const isVote = verdict && asked === "RequestVote" && !isTerse;
  return badge(verdict === false ? "refusal" : `reply ${asked}`, isVote ? "✓ vote" : mark);
}
