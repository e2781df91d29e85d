// The viewer: owns the selection and the controls, and draws one or two runs on a shared clock.
//
// It depends only on stories, not on where they come from: `new Viewer(element).show(stories)`.
// `show` may be called again with other stories, and `refresh` with later versions of the same.

import { Axis } from "./axis.js";
import { clamp, clock, duration, fill, html, svg } from "./dom.js";
import { Inspector } from "./inspector.js";
import { Run } from "./run.js";
import { Stage } from "./stage.js";
import { Timeline } from "./timeline.js";

const PLAY_MS_PER_EVENT = 900;
const ICONS = {
  previous: "M3 3h2v10H3ZM13 3v10L6 8Z",
  next: "M11 3h2v10h-2ZM3 3v10l7-5Z",
  play: "M4 2v12l10-6Z",
  pause: "M3 3h4v10H3ZM9 3h4v10H9Z",
};
const HELP = [
  ["← →", "previous or next major event"],
  ["Shift ← →", "previous or next event, including messages"],
  ["Home, End", "start or end of the run"],
  ["Space", "play or pause"],
  ["W, N, S", "Why?, Why not?, Story"],
  ["C", "go to the cause of the event"],
  ["B", "the world as the selected node believes it"],
  ["Esc", "clear the selection"],
  ["E, I, T", "elastic axis, inspector, light or dark"],
  ["R", "switch between two runs"],
  ["◆ ▼", "on the timeline: a major event, a step of the scenario"],
  ["Ring", "time left until a node's next deadline"],
  ["Bar", "replication offset; dotted where no replica has the data"],
  ["Arrows", "writes and replication; dashed if interrupted, amber for a message"],
  ["✕, held, +1 s", "a link is cut; one direction is blocked; one direction is slow"],
];

const icon = (name) => svg("svg.icon", { viewBox: "0 0 16 16" }, svg("path", { d: ICONS[name] }));

export class Viewer {
  /**
   * `onNode(name)`, if given, replaces opening the inspector when a node is clicked. The element
   * `tools` is placed in the header.
   * @param {HTMLElement} root
   * @param {{ onNode?: (name: string) => void, tools?: HTMLElement }} [options]
   */
  constructor(root, { onNode, tools } = {}) {
    this.tools = tools;
    this.root = root;
    this.onNode = onNode;
    this.inspector = new Inspector({
      onTab: (tab) => this.update({ tab }),
      onEvent: (event) => this.select(event, { tab: "why" }),
      onNode: (node) => this.update({ node }),
      onObserver: (observer) => this.update({ observer }),
    });
    this.resizes = new ResizeObserver(() => this.resize());
    addEventListener("keydown", (event) => this.#onKey(event));
  }

  /** Show one story, or two side by side. */
  show(stories) {
    const [run, other] = this.#load(stories);
    const event = run.highlight();
    this.view = {
      run,
      event,
      time: event?.time ?? 0,
      node: null,
      observer: null,
      tab: "story",
      elastic: true,
      inspecting: !other,
      playing: false,
    };
    this.panes = this.runs.map((each) => this.#pane(each));
    this.heading = html("div.heading");
    this.element = html(
      "div.viewer",
      { class: other ? "comparing" : "" },
      html("header", {}, this.heading, this.tools),
      html(
        "main",
        {},
        this.panes.map((pane) => pane.element),
      ),
      this.inspector.element,
      this.#controls(),
      this.#help(),
    );
    fill(this.root, this.element);
    this.#describe();
    this.resize();
    this.resizes.disconnect();
    this.resizes.observe(this.element);
  }

  /**
   * Replace the stories by later versions, and keep the selection, the focus and the controls.
   * With `follow`, a cursor at the end moves to the new end. With `keepAxis`, the axis stays.
   */
  refresh(stories, { follow = true, keepAxis = false } = {}) {
    if (stories.length !== this.runs?.length) return this.show(stories);
    const { view } = this;
    const wasAtEnd = !view.event && view.time >= view.run.story.end;
    const index = this.runs.indexOf(view.run);
    const run = this.#load(stories)[index];
    this.panes.forEach(
      (pane, at) => (pane.run = pane.stage.run = pane.timeline.run = this.runs[at]),
    );
    const { end, events } = run.story;
    const known = (name) => (run.nodes.has(name) ? name : null);
    const isSelected = ({ time, text }) => time === view.event.time && text === view.event.text;
    this.view = {
      ...view,
      run,
      event: view.event && events.find(isSelected),
      time: follow && wasAtEnd ? end : Math.min(view.time, end),
      node: known(view.node),
      observer: known(view.observer),
    };
    this.#describe();
    this.resize(keepAxis);
  }

  #load(stories) {
    this.runs = stories.map((story) => new Run(story));
    const [run, other] = this.runs;
    const differences = other ? [run.firstDifference(other), other.firstDifference(run)] : [];
    const times = differences.filter(Boolean).map((event) => event.time);
    this.difference = times.length ? Math.min(...times) : undefined;
    return this.runs;
  }

  /** Change the view and redraw it. */
  update(changes) {
    const before = this.view;
    this.view = { ...before, ...changes };
    const isRearranged = ["elastic", "inspecting"].some((key) => this.view[key] !== before[key]);
    if (isRearranged) this.resize();
    else this.draw();
  }

  select(event, changes = {}) {
    if (event) this.update({ event, time: event.time, playing: false, ...changes });
  }

  seek(time, changes = {}) {
    this.update({ time, event: undefined, playing: false, ...changes });
  }

  /** Select the next or previous major event, or with `all` any event. */
  step(direction, all = false) {
    const { run, event, time } = this.view;
    const events = all ? run.story.events : run.majorEvents;
    const distance = (each) => (event ? each.id - event.id : each.time - time);
    this.select(
      direction > 0 ? events.find((e) => distance(e) > 0) : events.findLast((e) => distance(e) < 0),
    );
  }

  /** Start or stop playing. The cursor moves at a constant speed along the axis. */
  togglePlay() {
    cancelAnimationFrame(this.frame);
    if (this.view.playing) return this.update({ playing: false });
    const totalMs = clamp(this.axis.times.length * PLAY_MS_PER_EVENT, 10_000, 120_000);
    const first = this.axis.position(this.view.time) % 1;
    const startMs = performance.now();
    const advance = () => {
      const position = first + (performance.now() - startMs) / totalMs;
      this.seek(this.axis.time(position), { playing: position < 1 });
      this.frame = requestAnimationFrame(() => this.view.playing && advance());
    };
    advance();
  }

  resize(keepAxis = false) {
    this.element.classList.toggle("inspecting", this.view.inspecting);
    if (!keepAxis) this.axis = new Axis(this.runs, this.view.elastic);
    for (const { timeline } of this.panes) timeline.resize(this.axis, this.difference);
    for (const { stage } of this.panes) stage.resize();
    this.draw();
  }

  draw() {
    const { view } = this;
    for (const { run, element, caption, stage, timeline } of this.panes) {
      const event = run === view.run ? view.event : undefined;
      const observer = run.nodes.has(view.observer) ? view.observer : null;
      const shown = event ?? run.lastMajorEvent(view.time);
      const text = observer ? `The world as ${observer} believes it` : shown?.text;
      const since = !observer && shown?.time < view.time && `At ${clock(shown.time)}: `;
      const cause = !observer && run.story.events[event?.cause];
      fill(
        caption,
        html("p", {}, since && html("span.time", {}, since), text ?? "The nodes start."),
        cause?.time > 0 && html("small", {}, `Cause: ${cause.text}`),
      );
      element.classList.toggle("current", run === view.run);
      stage.draw({ ...view, event, observer });
      timeline.draw(view);
    }
    for (const time of this.element.querySelectorAll(".clock")) fill(time, clock(view.time, 4));
    for (const toggle of this.element.querySelectorAll("[data-toggle]")) {
      toggle.setAttribute("aria-pressed", view[toggle.dataset.toggle]);
    }
    this.playButton.querySelector("path").setAttribute("d", ICONS[view.playing ? "pause" : "play"]);
    this.observers.value = view.observer ?? "";
    this.inspector.draw(view.run, view);
  }

  #pane(run) {
    const pane = { run };
    const stage = new Stage(run, (node) => {
      const { event, observer, run: current } = this.view;
      const kept = { event: current === pane.run ? event : undefined, observer: observer && node };
      const inspect = this.onNode ? { playing: false } : { inspecting: true, tab: "whyNot" };
      this.update({ run: pane.run, ...inspect, ...kept, node });
      this.onNode?.(node);
    });
    const timeline = new Timeline(
      run,
      (time) => this.seek(time, { run: pane.run }),
      (event) => this.select(event, { run: pane.run, inspecting: true, tab: "why" }),
    );
    const caption = html("div", { "aria-live": "polite" });
    const element = html(
      "section.pane",
      {},
      this.runs.length > 1 &&
        html("div.variant", {}, this.#variant(run), chips(run.story), totals(run.story)),
      html("div.caption", {}, html("span.clock"), caption),
      stage.element,
      timeline.element,
    );
    return Object.assign(pane, { element, caption, stage, timeline });
  }

  /** Name a run by the first line of its scenario that the other run does not have. */
  #variant(run) {
    const lines = ({ story }) =>
      story.scenario.split("\n").map((line) => line.split("#")[0].trim());
    const others = lines(this.runs.find((each) => each !== run));
    const text = lines(run).find((line) => !others.includes(line)) ?? run.story.source;
    return html("code", { title: text }, text.replace(/^title /, ""));
  }

  /** Fill in the title and the points of view. */
  #describe() {
    const { story, nodes } = this.runs[0];
    const title = story.title || story.source;
    fill(this.heading, html("h1", { title }, title), this.runs.length === 1 && chips(story));
    const names = ["", ...nodes.keys()];
    // Replacing the options would close the list while the user chooses from it.
    if (`${names}` === `${[...this.observers.options].map((each) => each.value)}`) return;
    const label = (name) => (name ? `As ${name} believes` : "As it really is");
    fill(
      this.observers,
      names.map((value) => html("option", { value }, label(value))),
    );
  }

  #controls() {
    const button = (name, label, onclick) =>
      html("button", { "aria-label": label, title: label, onclick }, icon(name));
    const toggle = (key, label) =>
      html("button", { "data-toggle": key, onclick: () => this.#toggle(key) }, label);
    this.playButton = button("play", "Play or pause", () => this.togglePlay());
    this.observers = html("select", {
      "aria-label": "Point of view",
      onchange: ({ target }) =>
        this.update({ observer: target.value || null, node: target.value || null }),
    });
    return html(
      "nav",
      {},
      button("previous", "Previous major event", () => this.step(-1)),
      this.playButton,
      button("next", "Next major event", () => this.step(1)),
      this.observers,
      this.difference !== undefined &&
        html("button", { onclick: () => this.seek(this.difference) }, "First difference"),
      html("span.legend", {}, "▼ step ◆ major event"),
      toggle("elastic", "Elastic axis"),
      toggle("inspecting", "Inspector"),
      html("button", { onclick: switchTheme }, "Theme"),
      html("button", { popovertarget: "help" }, "Help"),
    );
  }

  #help() {
    const rows = HELP.map(([keys, text]) => [html("dt", {}, keys), html("dd", {}, text)]);
    const note =
      (this.runs[0].story.trace ? "Times are virtual. " : "") +
      "pyredis acts on each message at once; Redis acts on a periodic timer, " +
      "so its elections take longer.";
    return html(
      "div.help",
      { id: "help", popover: "" },
      html("dl", {}, rows),
      html("p.note", {}, note),
    );
  }

  #toggle(key) {
    this.update({ [key]: !this.view[key] });
  }

  #onKey(event) {
    const { key, shiftKey, target } = event;
    if (!this.view || event.ctrlKey || event.metaKey || event.altKey) return;
    if (target.closest("select, input, textarea, dialog, [role=menu]")) return;
    if (key === " " && target.matches("button, summary")) return;
    const { run, node, observer, time } = this.view;
    const selected = this.view.event ?? run.lastMajorEvent(time);
    const open = (tab) => () => this.update({ tab, inspecting: true });
    const action = {
      arrowleft: () => this.step(-1, shiftKey),
      arrowright: () => this.step(1, shiftKey),
      home: () => this.seek(0),
      end: () => this.seek(this.axis.end),
      " ": () => this.togglePlay(),
      escape: () => this.update({ node: null, observer: null }),
      w: open("why"),
      n: open("whyNot"),
      s: open("story"),
      c: () => this.select(run.story.events[selected?.cause]),
      b: () => this.update({ observer: observer ? null : node || selected?.node || null }),
      e: () => this.#toggle("elastic"),
      i: () => this.#toggle("inspecting"),
      r: () => this.seek(time, { run: this.runs.find((each) => each !== run) ?? run }),
      t: switchTheme,
      "?": () => this.element.querySelector(".help").togglePopover(),
    }[key.toLowerCase()];
    if (!action) return;
    if (key !== "Escape") event.preventDefault(); // Escape also closes the help
    action();
  }
}

function chips(story) {
  const { seed, without, passed, trace } = story;
  const isLive = !trace && !story.source;
  if (isLive) return [html("span.chip", {}, "real processes"), totals(story)];
  // Without expectations, a run with a long outage or lost writes has not "passed" anything.
  const verdict = /^(expect|eventually|always) /m.test(story.scenario)
    ? "✓ passed"
    : "no violation";
  return [
    html("span.chip", {}, trace ? `seed ${seed}` : "real processes"),
    without.map((name) => html("span.chip.failed", {}, `without ${name}`)),
    html(passed ? "span.chip.passed" : "span.chip.failed", {}, passed ? verdict : "✕ failed"),
  ];
}

function totals({ outages, losses }) {
  const longest = Math.max(0, ...outages.map((outage) => outage.until - outage.from));
  const lost = losses.reduce((sum, loss) => sum + loss.count, 0);
  return [
    html("span.chip", {}, longest ? `longest outage ${duration(longest)}` : "no outage"),
    html("span.chip", {}, `lost writes: ${lost}`),
  ];
}

function switchTheme() {
  const { dataset } = document.documentElement;
  const preferred = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
  dataset.theme = (dataset.theme ?? preferred) === "dark" ? "light" : "dark";
}
