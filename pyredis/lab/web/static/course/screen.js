// The page's one viewer, which is placed within an exercise, or takes the place of a lesson.

import { findCauses } from "../app/causes.js";
import { control } from "../app/controls.js";
import { openInSandbox, toLink } from "../app/link.js";
import { fill, html } from "../dom.js";
import { Viewer } from "../viewer.js";

export class Screen {
  /** `request` sends a request to the simulator. */
  constructor(request) {
    this.request = request;
    this.tools = html("div.row.tools");
    this.element = html("div.screen", { tabindex: -1, role: "region", "aria-label": "The run" });
    const link = (moment) => this.experiment && toLink(this.experiment, moment);
    this.viewer = new Viewer(this.element, { tools: this.tools, link });
    // The viewer's keys include Space, Home and End, which must scroll the text elsewhere.
    for (const type of ["pointerdown", "focusin"]) {
      document.addEventListener(type, ({ target }) => {
        this.hasKeys = this.element.contains(target);
      });
    }
    document.addEventListener("keydown", (event) => this.#onKey(event));
  }

  /** Escape closes the viewer, unless that has something of its own to close first. */
  #onKey(event) {
    const isEscape = event.key === "Escape" && this.element.isConnected;
    if (isEscape && (this.hasKeys || this.onClose) && !this.viewer.hasSelection) this.#close();
    if (!this.hasKeys) event.stopPropagation();
  }

  #close() {
    this.hide();
    this.onClose?.();
  }

  /**
   * Show stories in the element `place`. `experiment`, if given, can be opened in the sandbox.
   * A viewer that replaces the page has `onClose()`, which is called when the user has closed it.
   */
  show(place, stories, experiment, onClose = undefined) {
    if (this.element.parentNode === place && stories[0] === this.story) return;
    this.hide();
    this.story = stories[0];
    this.experiment = experiment;
    this.onClose = onClose;
    fill(
      this.tools,
      experiment && control("Open in the sandbox", () => openInSandbox(experiment)),
      control("Close", () => this.#close(), { title: "Esc" }),
    );
    place.append(this.element);
    this.viewer.show(stories);
    if (experiment) this.#explain([...stories]);
  }

  /** Have the causes in the stories found, and show them, unless other stories are shown by then. */
  async #explain(stories) {
    this.explained = stories;
    for (const [at, story] of stories.entries()) {
      const { scenario, seed, without } = story;
      const isWanted = () => this.explained === stories;
      const found = await findCauses(this.request, { scenario, seed, without }, isWanted);
      if (found?.trace !== story.trace) return;
      const { events, outages, losses, summary } = found;
      stories[at] = { ...story, events, outages, losses, summary };
      this.viewer.refresh(stories, { follow: false, keepAxis: true });
    }
  }

  hide() {
    this.explained = null;
    if (!this.element.parentNode) return;
    this.viewer.seek(0); // this ends playing
    this.viewer.resizes.disconnect();
    this.element.remove();
    this.hasKeys = false;
  }
}
