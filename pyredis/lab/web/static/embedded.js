// Entry point of a self-contained page: unpack the embedded stories and show them.

import { html } from "./dom.js";
import { showHistory } from "./history.js";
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

try {
  const stories = await unpack(document.getElementById("stories").textContent);
  if (Array.isArray(stories)) {
    viewer.show(stories);
    viewer.restore(location.hash);
    addEventListener("hashchange", () => viewer.restore(location.hash));
  } else showHistory(document.body, stories);
} catch {
  const message = "The story in this page is damaged. Create the page again with pyredis lab run.";
  document.body.replaceChildren(html("p.problem", { role: "alert" }, message));
}
