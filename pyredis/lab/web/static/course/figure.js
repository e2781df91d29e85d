// One run of a lesson: a headline, the stage at the moment that the headline speaks of, and the
// panels that it needs. Nothing after that moment is shown, since a prediction may be about it.

import { Axis } from "../axis.js";
import { Diagram } from "../diagram.js";
import { clamp, clock, fill, html, tagged, zoom } from "../dom.js";
import { historyUntil, Operations } from "../history.js";
import { Inspector } from "../inspector.js";
import { Run } from "../run.js";
import { Stage } from "../stage.js";
import { Timeline } from "../timeline.js";
import { prose } from "./parts.js";

/**
 * @typedef {object} Scene
 * @property {number} time
 * @property {number} [event] the ID of the event at that time
 * @property {any[]} text the headline, as a tree
 * @property {import("../subjects.js").Subject[]} subjects
 * @property {string[]} [omitted] the parts of cards that the lesson has not introduced yet
 * @property {boolean} [hidesVerdict] whether a prediction about the run is still to come
 */

const TRAVEL_MS = 900; // that the clock takes from one scene to the next
const INSTANT_US = 2000; // nothing moves in a shorter time
const HISTORY = { width: 900, growth: 1.4 }; // it is enlarged as far as it remains this wide
const SCALES = [1.5, 1.4, 1.3, 1.22, 1.15, 1.08, 1, 0.93, 0.86, 0.79];
// The word of a scenario's `view` that makes the stage draw a part, where it is not the same word.
const VIEWS = {
  stream: ["streams"],
  backlog: ["streams", "backlog"],
  id: ["streams"],
  offset: ["streams"],
  priority: ["priorities"],
  epoch: ["epochs"],
  timer: ["timers"],
  log: ["logs"],
  entry: ["logs"],
};

/** Keep a number on one line with its noun or its unit. */
const unbroken = (text) =>
  text.replace(/(?<=entry|term|epoch|slot) (?=\d)|(?<=\d) (?=m?s\b)/gi, "\u00a0");

const ignore = () => {};

export class Figure {
  /** `scenes` are all that will be shown. They decide what is drawn, and at which scale. */
  constructor(story, scenes) {
    const marked = scenes.flatMap((scene) => scene.subjects);
    this.run = new Run(story);
    this.run.parts = [...this.run.parts, ...marked.flatMap(({ part }) => VIEWS[part] ?? part)];
    this.run.horizon = scenes.at(-1)?.time ?? this.run.horizon;
    this.stage = new Stage(this.run);
    this.headline = html("p");
    this.clock = html("span.clock");
    this.label = html("strong");
    this.viewport = html("div.viewport", { tabindex: 0, role: "group", "aria-label": "Picture" });
    this.panels = html("div.extras");
    this.element = html(
      "section.pane",
      {},
      html("div.headline", {}, html("div.when", {}, this.label, this.clock), this.headline),
      this.viewport,
      this.panels,
    );
    this.isTraveling = false;
  }

  /** Show a scene at once. The figure must be on the page. @param {Scene} scene */
  show(scene) {
    this.stop();
    this.scene = scene;
    const { run, stage } = this;
    const { time, subjects } = scene;
    const event = run.story.events[scene.event];
    const wants = (panel) => subjects.some(({ part }) => part === panel);
    run.omitted = scene.omitted ?? [];
    fill(
      this.headline,
      prose(scene.text, (words) => tagged(unbroken(words), run)),
    );
    fill(this.clock, clock(time));
    fill(this.panels);
    if (wants("history") && run.story.history) this.#addHistory(scene);
    if (wants("calls") && run.story.history)
      this.#addHistory({ time, hidesVerdict: true }, "calls");
    if (wants("timeline")) this.#addTimeline(time);
    if (wants("inspector")) this.#addInspector(scene, event);
    if (wants("messages")) this.#addMessages(time, event);
    fill(this.viewport, stage.element);
    stage.fit(SCALES);
    stage.draw({ time, event, subjects });
    this.#scrollToSubjects();
  }

  /** Let the clock run from the present scene to a later one, and then show that. */
  travel(scene) {
    const from = this.scene?.time ?? scene.time;
    this.show(scene);
    if (scene.time - from < INSTANT_US || matchMedia("(prefers-reduced-motion)").matches) return;
    const startMs = performance.now();
    const advance = () => {
      const share = (performance.now() - startMs) / TRAVEL_MS;
      if (share >= 1) return this.show(scene);
      const time = Math.round(from + share * (scene.time - from));
      this.stage.draw({ time });
      fill(this.clock, clock(time));
      this.frame = requestAnimationFrame(advance);
    };
    // The headline is true only of its own moment, so it is hidden until then.
    this.isTraveling = true;
    this.element.classList.add("traveling");
    advance();
  }

  /** Stop the clock. */
  stop() {
    cancelAnimationFrame(this.frame);
    this.isTraveling = false;
    this.element.classList.remove("traveling");
  }

  /** On a screen that is too small for the stage, bring what is marked into the middle. */
  #scrollToSubjects() {
    const marks = [...this.viewport.querySelectorAll(".marked")];
    if (!marks.length) return;
    const boxes = marks.map((mark) => mark.getBoundingClientRect());
    const top = Math.min(...boxes.map((box) => box.top));
    const bottom = Math.max(...boxes.map((box) => box.bottom));
    const visible = this.viewport.getBoundingClientRect();
    const margin = Math.max(0, (visible.height - (bottom - top)) / 2);
    this.viewport.scrollTop += top - visible.top - margin;
  }

  #addPanel(name, { element }) {
    element.dataset.part = name;
    this.panels.append(element);
  }

  #addHistory({ time, hidesVerdict = false }, name = "history") {
    const { history, events } = this.run.story;
    const known = hidesVerdict ? { ...history, verdicts: [] } : history;
    // An order would give the verdict away, and that of a single client needs no numbers.
    const hasOrder = !hidesVerdict && this.run.names("client").length > 1;
    const story = {
      history: historyUntil(known, time, hasOrder),
      events: events.filter((event) => event.time <= time),
    };
    const operations = new Operations({ story }, ignore, ignore);
    this.#addPanel(name, operations);
    operations.growth = clamp(this.element.clientWidth / zoom() / HISTORY.width, 1, HISTORY.growth);
    operations.resize();
    operations.showLatest();
  }

  #addTimeline(time) {
    const past = this.run.until(time);
    const timeline = new Timeline(past, ignore, ignore);
    timeline.element.inert = true;
    this.#addPanel("timeline", timeline);
    timeline.resize(new Axis([past], false));
    timeline.draw({ time });
  }

  /** Show why a marked node waits, or else the causes of the event. */
  #addInspector({ time, subjects }, event) {
    const past = this.run.until(time);
    const node = subjects.find((each) => past.answers(each.node, time).length)?.node;
    const actions = { onTab: ignore, onEvent: ignore, onNode: ignore, onObserver: ignore };
    const inspector = new Inspector(actions);
    this.#addPanel("inspector", inspector);
    inspector.draw(past, { time, event, node, tab: node ? "whyNot" : "why" });
    for (const button of inspector.element.querySelectorAll("button")) button.disabled = true;
  }

  #addMessages(time, event) {
    const past = this.run.until(time);
    const diagram = new Diagram(past, ignore);
    diagram.element.tabIndex = 0;
    this.#addPanel("messages", diagram);
    diagram.draw({ time, event }, new Axis([past], false));
    diagram.element.scrollTop = diagram.element.scrollHeight;
  }
}
