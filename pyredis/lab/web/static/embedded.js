// Entry point of a self-contained page: unpack the embedded stories and show them.

import { html } from "./dom.js";
import { showHistory } from "./history.js";
import { Introduction } from "./introduction.js";
import { Viewer } from "./viewer.js";

async function unpack(base64) {
  const bytes = Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));
  const stream = new Blob([bytes]).stream().pipeThrough(new DecompressionStream("gzip"));
  return new Response(stream).json();
}

/** docs/site/pictures.py exports its pictures from this. */
export const viewer = new Viewer(document.body, {
  link: (moment) => `${location.href.split("#")[0]}#${moment}`,
});

function showViewer(stories, changes = {}) {
  viewer.show(stories);
  const obstacle = stories.length === 1 && !location.hash && viewer.view.run.obstacle();
  if (obstacle) viewer.seek(obstacle.time, { ...obstacle, inspecting: true, tab: "whyNot" });
  viewer.restore(location.hash);
  viewer.update(changes);
  addEventListener("hashchange", () => viewer.restore(location.hash));
}

try {
  const stories = await unpack(document.getElementById("stories").textContent);
  if (!Array.isArray(stories)) showHistory(document.body, stories);
  else if (stories.length > 1 || !stories[0].introduction || location.hash) showViewer(stories);
  else new Introduction(document.body, stories[0], (changes) => showViewer(stories, changes));
} catch {
  const message = "The story in this page is damaged. Create the page again with pyredis lab run.";
  document.body.replaceChildren(html("p.problem", { role: "alert" }, message));
}
