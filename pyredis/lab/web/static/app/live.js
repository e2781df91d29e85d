// Entry point of `pyredis up --web`: poll the story of a running group, and show it.

import { clock, fill, html } from "../dom.js";
import { Viewer } from "../viewer.js";
import { control } from "./controls.js";
import { request } from "./http.js";

const POLL_MS = 400;
const RETRY_MS = 1500;
const PATIENCE_MS = 10_000;
const NO_ANSWER = "The group has stopped, or pyredis up does not answer.";

const main = html("div");
const notice = html("p.disconnected", { role: "alert", hidden: "" });
const past = html("span");
const toEnd = () => viewer.seek(viewer.view.run.story.end, { interval: undefined });
const back = control("Back to the present", toEnd, { class: "main" });
const tools = html("div.row.past", { hidden: "" }, past, back);
const viewer = new Viewer(main, { tools, onDraw: markPast });
fill(document.body, notice, main);

// Redrawing replaces elements, and a click that has begun on one of them would be lost.
let isPressed = false;
const onPointer = (event) => {
  // An open list would swallow the release.
  isPressed = event.buttons === 1 && !event.target.closest("select");
};
for (const type of ["pointerdown", "pointermove", "pointerup", "pointercancel"]) {
  addEventListener(type, onPointer, { capture: true });
}

function markPast() {
  const { run, time, event } = viewer.view;
  tools.hidden = !event && time >= run.story.end;
  fill(past, `This is the past: ${clock(run.story.end - time, 0)} ago.`);
}

/** Show a message about the connection, or none. The last story can still be explored. */
function report(message) {
  notice.hidden = !message;
  document.body.classList.toggle("outdated", !!message);
  fill(back, message ? "To the last known state" : "Back to the present");
  if (notice.textContent !== message) fill(notice, message);
}

/** Ask for the story, and show it. Returns whether it has come. */
async function update() {
  let story;
  try {
    ({ story } = await request({ type: "story" }, AbortSignal.timeout(PATIENCE_MS)));
  } catch ({ message, cause: response }) {
    const known = viewer.runs
      ? ` Nothing is known after ${clock(viewer.runs[0].story.end, 1)}.`
      : "";
    report((response ? message : NO_ANSWER) + known);
    return false;
  }
  report("");
  if (isPressed) return true;
  const isFirst = !viewer.runs;
  viewer.refresh([story]);
  if (isFirst) viewer.seek(story.end, { inspecting: true });
  return true;
}

for (;;) {
  const isWell = document.hidden || (await update());
  await new Promise((resolve) => setTimeout(resolve, isWell ? POLL_MS : RETRY_MS));
}
