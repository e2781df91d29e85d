// The viewer: owns the selection and the controls, and draws one or two runs on a shared clock.
//
// It depends only on stories, not on where they come from: `new Viewer(element).show(stories)`.
// `show` may be called again with other stories, and `refresh` with later versions of the same.

import { Axis } from "./axis.js";
import { Diagram } from "./diagram.js";
import { differences } from "./differences.js";
import { clamp, clock, counted, fill, html, patch, svg, tagged } from "./dom.js";
import { capture, svgFile } from "./export.js";
import { harms, totals } from "./harms.js";
import { Operations } from "./history.js";
import { Inspector } from "./inspector.js";
import { Run, sentence } from "./run.js";
import { Stage } from "./stage.js";
import { Glossary, markedSentence } from "./terms.js";
import { Timeline } from "./timeline.js";

// What can be shown below the stage. The last one that suits a story is shown first.
const PANELS = [Timeline, Operations];
const SHORTEST_INTERVAL_US = 200;
const FILM = { eventsMax: 80, eventSeconds: 1.7, briefSeconds: 0.7, stepUs: 250_000, stepsMax: 10 };
const PLAY_MS_PER_EVENT = 900;
const SLOW = 0.05; // the speed of slow motion
const IS_STACKED = matchMedia("screen and (width <= 900px)"); // The inspector is below the rest.
const SAME = "The same scenario and seed";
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
  ["Space", "play or pause; in a Raft group, Slow plays at a twentieth of the real speed"],
  ["W, N, S", "Why?, Why not?, Story"],
  ["C", "go to the cause of the event"],
  ["B", "the world as the selected node believes it"],
  ["Esc", "clear the selection"],
  ["+ − 0", "zoom the time axis in, out, or to the whole run; also Ctrl and the wheel"],
  ["M", "messages: those that led to the selected event, or else those of the time axis"],
  ["P", "presentation: the stage and one sentence"],
  ["E, I, T", "elastic axis, inspector, light or dark"],
  ["R", "switch between two runs"],
  ["◆ ▼", "on the timeline: a major event, a step of the scenario"],
  ["Ring", "time left until a node's next deadline"],
  ["Cells", "acknowledged writes, colored by replication ID; hollow if a replica lacks them"],
  ["Numbered cells", "a Raft log: each entry has its term, and is hollow until it is committed"],
  ["Moving shapes", "Raft's messages: labels are requests, ✓ and ✕ replies, and dots heartbeats"],
  ["Red cells", "framed: on one server only; struck out: discarded. Click for the two histories"],
  ["Arrows", "writes and replication; dashed if interrupted, amber for a message"],
  [
    "✕, held, +1 s",
    "a link is cut in both directions; one direction is blocked; one direction is slow",
  ],
];

const icon = (name) => svg("svg.icon", { viewBox: "0 0 16 16" }, svg("path", { d: ICONS[name] }));

export class Viewer {
  /**
   * `onNode(name)`, if given, replaces opening the inspector when a node is clicked. The element
   * `tools` is placed in the header. `link(moment)` returns the address of a `moment()`.
   * `onDraw()` is called after each change of the view.
   * @param {HTMLElement} root
   * @param {{ onNode?: (name: string) => void, tools?: HTMLElement,
   *   link?: (moment: string) => string, onDraw?: () => void }} [options]
   */
  constructor(root, { onNode, tools, link, onDraw } = {}) {
    this.onDraw = onDraw;
    this.link = link;
    this.tools = tools;
    this.root = root;
    this.onNode = onNode;
    this.inspector = new Inspector({
      onTab: (tab) => this.update({ tab }),
      onEvent: (event) => this.select(event, { tab: "why" }),
      onNode: (node) => this.update({ node }),
      onObserver: (observer) => this.update({ observer }),
      onOtherRun: () => this.#showOtherRun(),
    });
    this.glossary = null; // made with the first story
    this.resizes = new ResizeObserver(() => this.resize());
    addEventListener("keydown", (event) => this.#onKey(event));
  }

  /** Show one story, or two side by side. */
  show(stories) {
    const [run, other] = this.#load(stories);
    const event = run.highlight();
    this.glossary ??= new Glossary(this.root, !this.onNode);
    this.view = {
      run,
      event,
      time: event?.time ?? 0,
      node: null,
      observer: null,
      tab: "story",
      elastic: false,
      inspecting: false,
      interval: undefined, // of the time axis, if that is zoomed
      messages: false,
      presenting: false,
      everything: false,
      panel: PANELS.findLastIndex((each) => each.suits(run.story)),
      playing: false,
      slow: false,
      searching: false, // for causes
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
      this.#more(),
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
    this.panes.forEach((pane, at) => {
      for (const part of [pane, pane.stage, pane.diagram, ...pane.panels]) part.run = this.runs[at];
    });
    const { end, events } = run.story;
    // A zoomed axis follows too.
    const shift = follow && wasAtEnd && view.interval ? Math.max(0, end - view.interval[1]) : 0;
    const known = (name) => (run.nodes.has(name) ? name : null);
    const isSelected = ({ time, text }) => time === view.event.time && text === view.event.text;
    this.view = {
      ...view,
      run,
      event: view.event && events.find(isSelected),
      time: follow && wasAtEnd ? end : Math.min(view.time, end),
      interval: shift ? view.interval.map((time) => time + shift) : view.interval,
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

  /** Whether Escape has something to clear or to close. */
  get hasSelection() {
    const { node, observer, presenting } = this.view;
    return !!(node || observer || presenting || this.element.querySelector(":popover-open"));
  }

  /** Change the view and redraw it. */
  update(changes) {
    const before = this.view;
    this.view = { ...before, ...changes };
    const { interval, time } = this.view;
    if (interval && (time < interval[0] || time > interval[1]) && !changes.interval) {
      const length = interval[1] - interval[0];
      const from = clamp(time - Math.round(length / 2), 0, this.axis.end - length);
      this.view.interval = [from, from + length];
    }
    const keys = "elastic inspecting interval messages presenting everything panel".split(" ");
    if (keys.some((key) => this.view[key] !== before[key])) this.resize();
    else this.draw();
    // On a phone, the inspector opens below the screen. A page that merely begins with an open
    // inspector names no tab, and must keep its picture in view.
    if (changes.inspecting && changes.tab)
      this.inspector.element.scrollIntoView({ block: IS_STACKED.matches ? "start" : "nearest" });
  }

  /** Show `factor` times as much of the time axis, around the cursor. */
  zoom(factor) {
    const { axis, view } = this;
    const whole = new Axis(this.runs, view.elastic);
    const center = whole.position(view.time);
    const interval = [axis.from, axis.until].map((time) =>
      whole.time(center + (whole.position(time) - center) * factor),
    );
    if (interval[1] - interval[0] < SHORTEST_INTERVAL_US) return;
    this.update({ interval: interval[0] > 0 || interval[1] < axis.end ? interval : undefined });
  }

  /** Return what is shown, as the parameters of a link. Times are in seconds. */
  moment() {
    const { time, event, observer, interval, messages, presenting, run } = this.view;
    const values = {
      t: time / 1e6,
      run: this.runs.indexOf(run) || undefined,
      event: event?.id,
      as: observer ?? undefined,
      zoom: interval?.map((each) => each / 1e6).join("-"),
      messages: messages ? 1 : undefined,
      present: presenting ? 1 : undefined,
    };
    const given = Object.entries(values).filter(([, value]) => value !== undefined);
    return `${new URLSearchParams(given.map(([key, value]) => [key, `${value}`]))}`;
  }

  /** Show the `moment()` in the fragment of a link. Whatever is missing or invalid is ignored. */
  restore(fragment) {
    const values = new URLSearchParams(fragment.replace(/^#/, ""));
    const microseconds = (text) => clamp(Math.round(parseFloat(text) * 1e6), 0, this.axis.end);
    const run = this.runs[Number(values.get("run"))] ?? this.runs[0];
    const event = run.story.events[parseInt(values.get("event"))];
    const time = event?.time ?? microseconds(values.get("t"));
    const [from, until] = (values.get("zoom") ?? "").split("-").map(microseconds);
    this.update({
      ...(time >= 0 && { run, event, time }),
      observer: run.nodes.has(values.get("as")) ? values.get("as") : null,
      interval: from < until ? [from, until] : undefined,
      messages: values.has("messages"),
      presenting: values.has("present"),
    });
  }

  /** Return the stage or the diagram as the text of an SVG file. */
  picture() {
    return svgFile([this.#capture()], this.view.run.story.title);
  }

  /** Return an animated SVG file of the stage between two times. It stops at each major event. */
  film(from, until) {
    const { run } = this.view;
    const stops = run.story.events
      .filter((e) => e.major || /^(ElectionStarted|VoteReceived)$/.test(e.rule))
      .filter((e) => from <= e.time && e.time <= until);
    if (stops.length > FILM.eventsMax) return undefined;
    const frames = [];
    const shoot = (time, event, seconds) => {
      this.update({ time, event, messages: false });
      frames.push({ ...this.#capture(), seconds });
    };
    let time = from;
    let rule = undefined;
    for (const event of [...stops, undefined]) {
      const gap = (event?.time ?? until) - time;
      const steps = Math.min(FILM.stepsMax, Math.floor(gap / FILM.stepUs));
      for (let step = 1; step < steps; step++) shoot(time + (gap * step) / steps, undefined, 0.22);
      const isBrief = event && (!event.major || (event.rule && event.rule === rule));
      time += gap;
      rule = event?.rule;
      shoot(time, event, isBrief ? FILM.briefSeconds : FILM.eventSeconds * (event ? 1 : 2));
    }
    return svgFile(frames, run.story.title);
  }

  #capture() {
    const { run, time, messages } = this.view;
    const { stage, diagram, text } = this.panes.find((pane) => pane.run === run);
    return capture((messages ? diagram : stage).drawing, clock(time), text);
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
    this.update({ interval: undefined });
    const { times, end } = this.axis;
    const wantedMs = this.view.elastic ? times.length * PLAY_MS_PER_EVENT : end / 1000;
    const totalMs = clamp(wantedMs, 10_000, 120_000);
    let position = this.axis.position(this.view.time) % 1;
    let lastMs = performance.now();
    const advance = () => {
      const nowMs = performance.now();
      position += (nowMs - lastMs) * (this.view.slow ? SLOW / (end / 1000) : 1 / totalMs);
      lastMs = nowMs;
      this.seek(this.axis.time(position), { playing: position < 1 });
      this.frame = requestAnimationFrame(() => this.view.playing && advance());
    };
    advance();
  }

  resize(keepAxis = false) {
    const { view } = this;
    this.element.classList.toggle("inspecting", view.inspecting && !view.presenting);
    this.element.classList.toggle("presenting", view.presenting);
    if (!keepAxis) this.axis = new Axis(this.runs, view.elastic, view.interval);
    for (const { run, stage, diagram, panels } of this.panes) {
      run.showsAll = view.everything;
      stage.element.hidden = view.messages;
      diagram.element.hidden = !view.messages;
      panels.forEach((panel, at) => (panel.element.hidden = view.presenting || at !== view.panel));
      if (!view.presenting) panels[view.panel].resize(this.axis, this.difference);
    }
    for (const { stage } of view.messages ? [] : this.panes) stage.resize();
    this.draw();
  }

  draw() {
    const { view } = this;
    for (const pane of this.panes) {
      const { run, element, stage, diagram, panels } = pane;
      const event = run === view.run ? view.event : undefined;
      const observer = run.nodes.has(view.observer) ? view.observer : null;
      element.classList.toggle("current", run === view.run);
      if (view.messages) diagram.draw({ ...view, event }, this.axis);
      else stage.draw({ ...view, event, observer });
      if (!view.presenting) panels[view.panel].draw(view);
      this.#caption(pane, event, observer);
    }
    for (const button of this.element.querySelectorAll("[data-panel]")) {
      button.setAttribute("aria-pressed", Number(button.dataset.panel) === view.panel);
    }
    for (const time of this.element.querySelectorAll(".clock")) fill(time, clock(view.time, 4));
    for (const toggle of this.element.querySelectorAll("[data-toggle]")) {
      toggle.setAttribute("aria-pressed", view[toggle.dataset.toggle]);
    }
    this.playButton.querySelector("path").setAttribute("d", ICONS[view.playing ? "pause" : "play"]);
    // Setting the same value would move the highlight in an open list.
    if (this.observers.value !== (view.observer ?? "")) this.observers.value = view.observer ?? "";
    this.inspector.draw(view.run, view, this.#nameOf(view.run));
    this.onDraw?.();
  }

  /** Write the one sentence about the moment, and below it what the scenario does next. */
  #caption(pane, event, observer) {
    const { run, caption, diagram } = pane;
    const { time, messages } = this.view;
    const shown = event ?? run.lastMajorEvent(time);
    const special = messages ? diagram.subject : observer && `The world as ${observer} believes it`;
    const since = !special && shown?.time < time && `At ${clock(shown.time)}: `;
    const text = special || (shown?.text ?? (time ? "The nodes are running." : "The nodes start."));
    const isNext = (each) =>
      each.type === "fault" && (event ? each.id > event.id : each.time > time);
    const next = !special && run.story.events.find(isNext);
    const steps = run.story.events
      .filter((e) => next && e.time === next.time && isNext(e))
      .map(sentence);
    const terms = special ? undefined : shown?.terms;
    pane.text = (since || "") + text;
    patch(
      caption,
      html("p", {}, since && html("span.time", {}, since), markedSentence({ text, terms }, run)),
      next &&
        html("small", {}, `Next step, at ${next.time / 1e6} s: `, tagged(steps.join("; "), run)),
    );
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
    const diagram = new Diagram(run, (event) => this.select(event, { run: pane.run }));
    const onTime = (time) => this.seek(time, { run: pane.run });
    const onEvent = (event) => this.select(event, { run: pane.run, inspecting: true, tab: "why" });
    const panels = PANELS.map((Panel) => new Panel(run, onTime, onEvent));
    // A browser reports a pinch as the wheel with Ctrl.
    const onwheel = (wheel) => {
      if (!wheel.ctrlKey) return;
      wheel.preventDefault();
      this.zoom(2 ** clamp(wheel.deltaY / 100, -1, 1));
    };
    const caption = html("div", { "aria-live": "polite" });
    const element = html(
      "section.pane",
      {},
      this.runs.length > 1 && this.#variant(run),
      html("div.caption", {}, html("span.clock"), caption),
      stage.element,
      diagram.element,
      html(
        "div",
        { onwheel },
        panels.map((panel) => panel.element),
      ),
    );
    return Object.assign(pane, { element, caption, stage, diagram, panels });
  }

  /** Return what tells a run from the other one, or undefined if there is only one. */
  #nameOf(run) {
    if (this.runs.length === 1) return undefined;
    const side = this.runs.indexOf(run);
    const [difference] = differences(this.runs[0].story, this.runs[1].story);
    return `${side ? "Second" : "First"} run${difference ? `: ${difference[side]}` : ""}`;
  }

  /** Return the head of one of two runs: its name, all in which it differs, and its results. */
  #variant(run) {
    const stories = this.runs.map((each) => each.story);
    const side = this.runs.indexOf(run);
    const names = ["title", "source"]
      .map((key) => stories.map((story) => story[key] || story.source))
      .find(([one, other]) => one !== other);
    const texts = differences(stories[0], stories[1]).map((pair) => pair[side]);
    const label = texts.length ? `${counted(texts.length, "difference")}:` : SAME;
    return html(
      "div.variant",
      {},
      html(
        "div.differences",
        { tabindex: 0, role: "group", "aria-label": "Differences" },
        names && html("strong", {}, names[side]),
        html("span.note", {}, label),
        texts.map((text) => html("code", {}, text)),
      ),
      chips(run.story),
      totalChips(run.story),
    );
  }

  /** Fill in the title, and the controls that depend on the stories. */
  #describe() {
    const { story, nodes } = this.runs[0];
    const title = story.title || story.source;
    fill(
      this.heading,
      html("h1", { title }, title),
      this.runs.length === 1 && [
        story.source && story.summary.length > 0 && harmChip(story),
        chips(story),
      ],
    );
    this.slowButton.hidden = !this.runs.some((run) => run.story.kind === "raft");
    this.view.slow &&= !this.slowButton.hidden;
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
    const zoom = (sign, label, factor) =>
      html("button", { "aria-label": label, title: label, onclick: () => this.zoom(factor) }, sign);
    const panels = PANELS.flatMap(({ label, suits }, panel) => {
      const onclick = () => this.update({ panel });
      const isOffered = this.runs.some((run) => suits(run.story));
      return isOffered ? [html("button", { "data-panel": panel, onclick }, label)] : [];
    });
    this.playButton = button("play", "Play or pause", () => this.togglePlay());
    this.slowButton = this.#switch("slow", "Slow");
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
      this.slowButton,
      this.observers,
      this.difference !== undefined &&
        html("button", { onclick: () => this.seek(this.difference) }, "First difference"),
      zoom("−", "Zoom out", 2),
      zoom("+", "Zoom in", 0.5),
      panels.length > 1 && panels,
      html("span.spacer"),
      html("button.why", { onclick: () => this.update({ tab: "why", inspecting: true }) }, "Why?"),
      this.#switch("messages", "Messages"),
      this.#switch("inspecting", "Inspector"),
      this.#switch("presenting", "Present"),
      html("button", { popovertarget: "more" }, "More…"),
    );
  }

  #switch(key, label) {
    return html("button", { "data-toggle": key, onclick: () => this.#toggle(key) }, label);
  }

  #more() {
    const address = html("input", { readonly: "", onfocus: () => address.select() });
    const link = html("label", {}, "Link to this moment", address);
    const onbeforetoggle = () => {
      address.value = this.link?.(this.moment()) ?? "";
      link.hidden = !address.value;
    };
    const save = () => {
      const href = URL.createObjectURL(new Blob([this.picture()], { type: "image/svg+xml" }));
      html("a", { href, download: `${this.view.messages ? "messages" : "frame"}.svg` }).click();
      setTimeout(() => URL.revokeObjectURL(href), 60_000);
    };
    return html(
      "div.more",
      { id: "more", popover: "", onbeforetoggle },
      link,
      html("button.wide", { onclick: save }, "Save the picture as SVG"),
      this.#switch("everything", "Draw everything"),
      this.#switch("elastic", "Elastic axis"),
      html("button", { onclick: switchTheme }, "Theme"),
      html("button", { popovertarget: "help" }, "Help"),
    );
  }

  #help() {
    const rows = HELP.map(([keys, text]) => [html("dt", {}, keys), html("dd", {}, text)]);
    const note =
      (isSimulated(this.runs[0].story) ? "Times are virtual. " : "") +
      "pyredis acts on each message at once; Redis acts on a periodic timer, " +
      "so its elections take longer.";
    return html(
      "div.help",
      { id: "help", popover: "" },
      html("dl", {}, rows),
      html("p.note", {}, note),
    );
  }

  #showOtherRun() {
    const { run, time } = this.view;
    this.seek(time, { run: this.runs.find((other) => other !== run) ?? run });
  }

  #toggle(key) {
    // An inspector that is open below the screen is wanted, and not in the way.
    const isBelow =
      IS_STACKED.matches && this.inspector.element.getBoundingClientRect().top > innerHeight / 2;
    this.update({
      [key]: (key === "inspecting" && isBelow) || !this.view[key],
      tab: this.view.tab,
    });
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
      escape: () => this.update({ node: null, observer: null, presenting: false }),
      pageup: this.view.presenting && (() => this.step(-1)), // the keys of a remote control
      pagedown: this.view.presenting && (() => this.step(1)),
      "+": () => this.zoom(0.5),
      "-": () => this.zoom(2),
      0: () => this.update({ interval: undefined }),
      m: () => this.#toggle("messages"),
      p: () => this.#toggle("presenting"),
      w: open("why"),
      n: open("whyNot"),
      s: open("story"),
      c: () => this.select(run.story.events[selected?.cause]),
      b: () => this.update({ observer: observer ? null : node || selected?.node || null }),
      e: () => this.#toggle("elastic"),
      i: () => this.#toggle("inspecting"),
      r: () => this.#showOtherRun(),
      t: switchTheme,
      "?": () => this.element.querySelector(".help").togglePopover(),
    }[key.toLowerCase()];
    if (!action) return;
    if (key !== "Escape") event.preventDefault(); // Escape also closes the help
    action();
  }
}

// A simulation that is still being computed has neither its hash nor a summary yet.
const isSimulated = ({ trace, source, summary }) => !!trace || (!!source && !summary.length);

function chips(story) {
  const { seed, without, passed, summary } = story;
  const isLive = !story.trace && !story.source;
  if (isLive) return [html("span.chip", {}, "real processes"), totalChips(story)];
  // Without expectations, a run with a long outage or lost writes has not "passed" anything.
  const isJudged = summary.length > 0 && story.has_expectations;
  return [
    html("span.chip", {}, isSimulated(story) ? `seed ${seed}` : "real processes"),
    without.map((name) => html("span.chip.failed", {}, `without ${name}`)),
    passed && isJudged && html("span.chip.passed", {}, "✓ as expected"),
    !passed && html("span.chip.failed", {}, "✕ failed"),
  ];
}

/** Return the harm that a run has done to its clients, which is the first thing to know about it. */
function harmChip(story) {
  const parts = harms(story);
  return parts.length > 0 && html("span.chip.harm", {}, parts.join(", "));
}

const totalChips = (story) => totals(story).map((text) => html("span.chip", {}, text));

function switchTheme() {
  const { dataset } = document.documentElement;
  const preferred = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
  dataset.theme = (dataset.theme ?? preferred) === "dark" ? "light" : "dark";
}
