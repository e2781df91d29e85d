// Entry point of `pyredis up --web`: poll the story of a running group, and show it.

import { fill, html } from "../dom.js";
import { Viewer } from "../viewer.js";
import { request } from "./http.js";

const POLL_MS = 400;

const viewer = new Viewer(document.body);
const notice = html("p.disconnected", { role: "alert" });

async function update() {
  const { story } = await request({ type: "story" });
  const isFirst = !viewer.runs;
  viewer.refresh([story]);
  if (isFirst) viewer.seek(story.end, { inspecting: true });
}

// After an error the page keeps the story, which can still be explored.
try {
  for (;;) {
    if (!document.hidden) await update();
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
  }
} catch (error) {
  document.body.append(fill(notice, error.message));
}
