// The page's one viewer, which is placed beside the text or within it.

import { toFragment } from "../app/link.js";
import { fill, html } from "../dom.js";
import { Viewer } from "../viewer.js";
import { control } from "./parts.js";

const INSPECTOR_WIDTH_REM = 78; // with less, the inspector would leave too little of the stage

export class Screen {
  constructor() {
    this.tools = html("div.row.tools");
    this.element = html("div.screen", { tabindex: -1, role: "region", "aria-label": "The run" });
    this.viewer = new Viewer(this.element, { tools: this.tools });
    // The viewer's keys include Space, Home and End, which must scroll the text elsewhere.
    for (const type of ["pointerdown", "focusin"]) {
      document.addEventListener(type, ({ target }) => {
        this.hasKeys = this.element.contains(target);
      });
    }
    document.addEventListener("keydown", (event) => this.hasKeys || event.stopPropagation());
  }

  /** Show stories in the element `place`. `experiment`, if given, can be opened in the sandbox. */
  show(place, stories, experiment) {
    if (this.element.parentNode === place && stories[0] === this.story) return;
    this.hide();
    this.story = stories[0];
    fill(
      this.tools,
      experiment && control("Open in the sandbox", () => openInSandbox(experiment)),
      control("Close", () => this.hide()),
    );
    place.append(this.element);
    this.viewer.show(stories);
    const rem = parseFloat(getComputedStyle(document.documentElement).fontSize);
    if (this.element.clientWidth < INSPECTOR_WIDTH_REM * rem) {
      this.viewer.update({ inspecting: false });
    }
  }

  hide() {
    if (!this.element.parentNode) return;
    this.viewer.seek(0); // this ends playing
    this.viewer.resizes.disconnect();
    this.element.remove();
    this.hasKeys = false;
  }
}

function openInSandbox(experiment) {
  const fragment = toFragment(experiment);
  sessionStorage.setItem("own", fragment); // not a stranger's link, so it needs no confirmation
  location.hash = fragment;
}
