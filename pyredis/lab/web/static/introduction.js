// The introduction: the stage alone, with one more idea and one sentence in each scene.

import { clamp, clock, fill, html } from "./dom.js";
import { Run } from "./run.js";
import { Stage } from "./stage.js";
import { Glossary, markedSentence } from "./terms.js";

const TRAVEL_MS = 1500; // the longest that the clock takes from one scene to the next
const READING_MS = { least: 2000, word: 260 };

export class Introduction {
  /** `onLeave(changes)` is to show the whole viewer, with these changes of its view. */
  constructor(root, story, onLeave) {
    this.scenes = story.introduction;
    this.run = new Run(story);
    this.run.isPlain = true;
    this.glossary = new Glossary(root);
    const leave = (changes) => {
      this.#stop();
      this.listening.abort();
      this.resizes.disconnect();
      this.glossary.remove();
      onLeave(changes);
    };
    const why = () => {
      const event = this.#event() ?? this.run.lastMajorEvent(this.time);
      leave({ time: this.time, event, inspecting: true, tab: "why" });
    };
    const button = (label, onclick) => html("button", { onclick }, label);
    this.stage = new Stage(this.run);
    this.sentence = html("p", { "aria-live": "polite" });
    this.clock = html("span.clock");
    this.progress = html("progress", { max: story.end, "aria-label": "Time" });
    this.count = html("span.note");
    this.back = button("Back", () => this.#step(-1));
    this.play = button("Play", () => this.#togglePlay());
    this.next = button("Next", () => this.#step(1));
    this.why = button("Why?", why);
    const everything = button("Show everything", () => leave({}));
    this.element = html(
      "div.introduction",
      {},
      html("header", {}, html("h1", {}, "How Redis survives a crash"), this.count),
      html("section.pane", {}, html("div.scene", {}, this.sentence), this.stage.element),
      html("div.elapsed", {}, this.clock, this.progress),
      html("nav", {}, this.back, this.play, this.next, html("span.spacer"), this.why, everything),
    );
    fill(root, this.element);
    this.listening = new AbortController();
    addEventListener("keydown", (event) => this.#onKey(event), { signal: this.listening.signal });
    this.isCalm = matchMedia("(prefers-reduced-motion)").matches;
    this.isPlaying = !this.isCalm;
    this.time = 0;
    this.resizes = new ResizeObserver(() => this.#resize());
    this.#resize(false);
    this.#show(0);
    this.resizes.observe(this.element);
  }

  /** Lay out all that the last scene shows, so that no card moves when another one appears. */
  #resize(draws = true) {
    const { parts } = this.run;
    this.run.parts = this.scenes.flatMap((scene) => scene.parts);
    this.stage.resize();
    this.run.parts = parts;
    if (draws) this.#draw();
  }

  #event() {
    const scene = this.scenes[this.index];
    return this.time === scene.time ? this.run.story.events[scene.event] : undefined;
  }

  /** Begin a scene: let the clock run to its time, and then leave time to read. */
  #show(index) {
    this.#stop();
    this.index = index;
    const scene = this.scenes[index];
    const past = this.scenes.slice(0, index + 1);
    const shown = past.flatMap((each) => each.nodes);
    this.run.hidden = new Set([...this.run.nodes.keys()].filter((name) => !shown.includes(name)));
    this.run.parts = past.flatMap((each) => each.parts);
    const from = this.time;
    const startMs = performance.now();
    const travelMs = this.isCalm ? 0 : clamp((scene.time - from) / 1000, 0, TRAVEL_MS);
    const advance = () => {
      const share = travelMs ? Math.min(1, (performance.now() - startMs) / travelMs) : 1;
      this.time = Math.round(from + share * (scene.time - from));
      this.#draw();
      if (share < 1) {
        this.frame = requestAnimationFrame(advance);
        return;
      }
      // The sentence is about the scene's own moment, so it appears only now.
      fill(this.sentence, markedSentence(scene, this.run));
      const readingMs = READING_MS.least + READING_MS.word * scene.text.split(" ").length;
      if (this.isPlaying) this.timer = setTimeout(() => this.#show(index + 1), readingMs);
    };
    if (index === this.scenes.length - 1) this.isPlaying = false;
    fill(this.sentence);
    advance();
  }

  #draw() {
    this.stage.draw({ time: this.time, event: this.#event() });
    fill(this.clock, clock(this.time));
    this.progress.value = this.time;
    fill(this.count, `${this.index + 1} of ${this.scenes.length}`);
    fill(this.play, this.isPlaying ? "Pause" : "Play");
    this.back.disabled = this.index === 0;
    this.next.disabled = this.index === this.scenes.length - 1;
  }

  #stop() {
    cancelAnimationFrame(this.frame);
    clearTimeout(this.timer);
  }

  #step(direction) {
    this.isPlaying = false;
    this.#show(clamp(this.index + direction, 0, this.scenes.length - 1));
  }

  #togglePlay() {
    this.isPlaying = !this.isPlaying;
    this.#show((this.index + Number(this.isPlaying)) % this.scenes.length);
  }

  #onKey(event) {
    if (event.key === "ArrowLeft") this.#step(-1);
    else if (event.key === "ArrowRight") this.#step(1);
    else if (event.key === " " && !event.target.matches("button")) this.#togglePlay();
    else return;
    event.preventDefault();
  }
}
