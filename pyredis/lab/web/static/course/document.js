// A lesson or a pitfall, shown one step at a time (see steps.js).

import { chooser, control } from "../app/controls.js";
import { Draft } from "../app/draft.js";
import { fill, html } from "../dom.js";
import { Glossary } from "../terms.js";
import {
  answerForm,
  comparison,
  contradiction,
  judgment,
  reading,
  scenarioListing,
  showUnread,
  taskForm,
} from "./activities.js";
import { decidingCode } from "./excerpt.js";
import { ending, Experiments } from "./experiments.js";
import { Figure } from "./figure.js";
import { link, prose, showDialog, verdict } from "./parts.js";
import { load, save, update } from "./progress.js";
import { captionsOf, stepsOf } from "./steps.js";

const SCROLLING = { ArrowUp: -48, ArrowDown: 48 }; // in pixels

export class DocumentPage {
  /** `page` has `backend`, `jobs`, `screen`, `edits`, `footer`, and `restart()` to build it again. */
  constructor(item, page) {
    this.item = item;
    this.page = page;
    this.steps = stepsOf(item);
    this.experiments = new Experiments(item, page.backend);
    this.index = Math.min(this.state.step ?? 0, this.steps.length - 1);
    this.shown = []; // the runs on the screen, each with its `story` and its `figure`
    this.contradicted = new Map(); // by section: the runs that differ from its text
    this.listening = new AbortController();
    this.notes = html("div.notes.prose", { tabindex: 0, role: "group", "aria-label": "Text" });
    this.figures = html("div.figures");
    this.slide = html("main", {}, this.notes, this.figures);
    this.announcement = html("p.unseen", { "aria-live": "polite" });
    this.deck = html("div.deck", {}, this.#header(), page.edits, this.slide, this.#controls());
    this.element = html(`div.course.${item.kind}`, {}, this.deck);
    this.glossary = new Glossary(this.deck);
  }

  /** Show the step at which the student has left. `element` must be on the page. */
  open() {
    const { signal } = this.listening;
    document.addEventListener("keydown", (event) => this.#onKey(event), { signal });
    addEventListener("resize", () => this.#redraw(), { signal });
    this.#show();
  }

  close() {
    this.listening.abort();
    this.glossary.remove();
    this.#place([]);
  }

  /** The student's progress, which another tab may change at any time. */
  get state() {
    return load(this.item);
  }

  /** The indexes of the steps that have been drawn. A state without them has only its `step`. */
  get #seen() {
    const { seen, step = -1 } = this.state;
    return seen ?? [...this.steps.keys()].filter((index) => index <= step);
  }

  get #step() {
    return this.steps[this.index];
  }

  #header() {
    const { kind, number, title } = this.item;
    const names = [...new Set(this.steps.map((step) => step.section))];
    const options = names.map((value) => html("option", { value }, value || "The problem"));
    this.sections = chooser("Section", options, (section, isByKeyboard) => {
      if (!isByKeyboard) this.next.focus(); // the arrow keys now turn the pages
      this.#go(this.steps.findIndex((step) => step.section === section));
    });
    return html(
      "header",
      {},
      html("span.eyebrow", {}, kind === "lesson" ? `Lesson ${number}` : "Pitfall"),
      html("h1", { tabindex: -1 }, title),
      this.sections,
      link(`#${kind}s`, "Contents"),
    );
  }

  #controls() {
    this.back = control("Back", () => this.#go(this.index - 1));
    this.next = control("Next", () => this.#advance(), { class: "main" });
    this.progress = html("progress", { max: this.steps.length, "aria-label": "Progress" });
    this.count = html("span.note.count");
    this.tools = html(
      "span.row",
      {},
      control("Scenario", () => this.#showScenarios()),
      control("Show everything", () => this.#showEverything()),
    );
    const content = [this.back, this.next, this.progress, this.count, this.tools];
    return html("nav", {}, content, this.announcement);
  }

  #onKey(event) {
    if (this.deck.hidden || event.ctrlKey || event.metaKey || event.altKey) return;
    if (event.target.closest("input, textarea, select, dialog, .extras")) return;
    if (event.key === "ArrowRight") this.#advance();
    else if (event.key === "ArrowLeft") this.#go(this.index - 1);
    else if (event.key in SCROLLING && event.target.closest("nav")) this.#scroll(event.key);
    else return;
    event.preventDefault();
  }

  /** A browser scrolls only what has the focus, which stays on the buttons below the step. */
  #scroll(key) {
    const overflows = (element) => element.scrollHeight > element.clientHeight;
    [this.slide, this.notes].find(overflows)?.scrollBy(0, SCROLLING[key]);
  }

  /** Go to the next step, but never past a caption that has not appeared yet. */
  #advance() {
    if (this.shown.some(({ figure }) => figure.isTraveling)) this.#redraw();
    else if (this.slide.ariaBusy !== "true") this.#go(this.index + 1);
  }

  /** Going on makes an answer final. So each number typed before that step must have been read. */
  #go(index) {
    if (!this.steps[index]) return;
    const isUnread = (step, at) => {
      const { answer, typed } = (step.type === "question" && this.state[step.block]) || {};
      return at < index && typed && answer === undefined && !this.#isRevealed(at);
    };
    const unread = index > this.index ? this.steps.findIndex(isUnread) : -1;
    if (unread >= 0) this.#read(unread, index);
    else this.#turnTo(index);
  }

  /** Submit the number typed at the step `asked`, and go on; or show there what is wrong with it. */
  async #read(asked, index) {
    const step = this.#step;
    const { block } = this.steps[asked];
    const { typed } = this.state[block];
    const { kind, number } = this.item;
    const request = { type: "read", kind, number, block, text: typed };
    this.slide.ariaBusy = true;
    const failure = ({ message }) => ({ problem: message });
    const { answer, problem } = await this.page.backend.request(request).catch(failure);
    if (step !== this.#step || this.listening.signal.aborted) return;
    this.slide.ariaBusy = false;
    this.#updateControls();
    if (this.state[block]?.typed !== typed) return;
    if (problem) {
      if (asked !== this.index) await this.#turnTo(asked);
      if (asked === this.index) showUnread(this.notes, problem);
      return;
    }
    if (!this.#isRevealed(asked)) this.#record(block, { answer });
    this.#go(index);
  }

  #turnTo(index) {
    this.index = index;
    update(this.item, { step: index, seen: this.#seen });
    this.page.jobs.cancel();
    return this.#show();
  }

  /** Change and save the state of the block with this index. */
  #record(block, changes) {
    update(this.item, { [block]: { ...this.state[block], ...changes } });
    this.#noteProgress();
    this.#updateControls();
  }

  /** Return the index of the first step that is unseen or has an unsolved task, or else -1. */
  #firstOpenStep() {
    const { state } = this;
    const seen = this.#seen;
    const isUnsolved = (step) => step.type === "task" && !state[step.block]?.isSolved;
    return this.steps.findIndex((step, index) => !seen.includes(index) || isUnsolved(step));
  }

  #noteProgress() {
    if (this.#firstOpenStep() < 0) update(this.item, { isDone: true });
  }

  /** Return whether a question's run has been seen past it, which gives the answer away. */
  #isRevealed(asked = this.index) {
    const [run] = this.steps[asked].runs;
    return this.#seen.some((index) => index > asked && this.steps[index]?.runs.includes(run));
  }

  #isAnswered(block) {
    const { answer, typed } = this.state[block] ?? {};
    return (answer ?? typed) !== undefined;
  }

  #updateControls() {
    const { type, block, section, runs } = this.#step;
    const { isSolved } = this.state[block] ?? {};
    const isAsking = type === "question" && !this.#isRevealed();
    const isSkipping = (isAsking && !this.#isAnswered(block)) || (type === "task" && !isSolved);
    fill(this.next, isSkipping ? "Skip" : "Next").classList.toggle("main", !isSkipping);
    this.back.ariaDisabled = this.index === 0;
    this.next.ariaDisabled = this.index === this.steps.length - 1;
    // The whole run would give the answer away.
    for (const tool of this.tools.children) tool.disabled = isAsking || !runs.length;
    this.sections.value = section;
    this.progress.value = this.index + 1;
    fill(this.count, `${this.index + 1} of ${this.steps.length}`);
  }

  /** Wait for the runs and the verdicts that the present step needs, and draw it. */
  async #show() {
    const step = this.#step;
    const isWanted = () => step === this.#step && !this.listening.signal.aborted;
    this.#updateControls();
    this.slide.ariaBusy = true;
    if (this.slide.contains(document.activeElement)) this.next.focus();
    if (!this.shown.length) this.#write([]); // The text can be read while the scenario runs.
    try {
      const runs = await Promise.all(step.runs.map((name) => this.experiments.load(name)));
      const differing = runs.filter((run) => run.differences.length);
      if (differing.length) this.contradicted.set(step.section, differing);
      else await this.#judge(step, runs[0]?.story.trace);
      if (!isWanted()) return;
      update(this.item, { seen: [...new Set([...this.#seen, this.index])] });
      this.#noteProgress();
      this.#draw(runs);
      // The next run is computed while the student looks at this one.
      const later = this.steps.slice(this.index).flatMap((each) => each.runs);
      const upcoming = later.find((name) => !step.runs.includes(name));
      if (upcoming) this.experiments.load(upcoming);
    } catch ({ message }) {
      if (!isWanted()) return;
      this.#place([]);
      this.#write([verdict("wrong", "Error.", message), control("Try again", () => this.#show())]);
    }
    this.slide.ariaBusy = false;
  }

  /** A saved verdict counts only for the same `trace`, since the server may have been edited. */
  async #judge({ runs, judged = [] }, trace) {
    if (judged.every((block) => this.state[block]?.trace === trace)) return;
    const answers = Object.fromEntries(judged.map((block) => [block, this.state[block]?.answer]));
    const verdicts = await this.experiments.judge(runs[0], answers);
    for (const block of judged) {
      this.#record(block, { answer: answers[block], verdict: verdicts[block], trace });
    }
  }

  #draw(runs) {
    const step = this.#step;
    const staysInRun = runs.length === 1 && this.shown[0] === runs[0];
    const differing = this.#differing(runs);
    if (differing.length) this.#write(differing.map(contradiction), []);
    else this.#write(this.#activity(runs));
    this.#place(runs);
    runs.forEach((run, at) => {
      fill(run.figure.label, this.#label(step.runs[at]));
      if (staysInRun) run.figure.travel(this.#scene(run));
      else run.figure.show(this.#scene(run));
    });
    const headlines = runs.map(({ figure }) => figure.headline.textContent);
    fill(this.announcement, [...headlines, this.notes.innerText].join(" "));
    // With the focus there, Tab leads to the choices, and the arrow keys scroll the closing text.
    const wantsFocus = step.type === "question" || step === this.steps.at(-1);
    if (wantsFocus && document.activeElement !== this.sections) {
      this.notes.focus({ preventScroll: true });
    }
  }

  /** Return the runs that contradict the present step. A text may refer to any of its section. */
  #differing(runs) {
    const isText = this.#step.type === "text" && this.#step !== this.steps.at(-1);
    if (isText) return this.contradicted.get(this.#step.section) ?? [];
    return runs.filter((run) => run.differences.length);
  }

  /** Return the words that tell a run from others with which it could be confused. */
  #label(name) {
    if (this.#step.type === "compare") return name;
    const isSolution = (block) => block.type === "task" && block.experiment === name;
    return this.item.blocks.some(isSolution) ? "One solution" : "";
  }

  #redraw() {
    if (this.deck.hidden) return;
    for (const { figure } of this.shown) figure.show(figure.scene);
  }

  #place(runs) {
    this.glossary.tip.remove();
    for (const { figure } of this.shown) figure.stop();
    this.shown = runs;
    const elements = runs.map(({ figure }) => figure.element);
    fill(this.figures, elements);
  }

  /** Return the scene in which the present step shows a run. */
  #scene({ scenes, story, differences }) {
    if (differences.length) return ending(story);
    const { type, block, caption } = this.#step;
    const own = scenes.find((scene) => scene.block === block && scene.caption === caption);
    if (own) return own;
    const last = scenes.findLast((scene) => scene.block < block);
    const scene = last && !last.isQuestion ? last : ending(story);
    if (type === "task") return { ...scene, text: this.item.blocks[block].question, subjects: [] };
    return scene;
  }

  /** Fill the column beside the picture with the step's text and its activity. */
  #write(activity, notes = this.#step.notes) {
    const { type } = this.#step;
    const problem = this.index === 0 && html("p.summary", {}, prose(this.item.summary));
    const undo = this.index === 0 && this.#undoRestart();
    // A heading alone is not worth a column, since the header names the section.
    const text = notes.some(([tag]) => tag !== "h2") && html("div", {}, prose(notes));
    fill(this.notes, problem, undo, type === "review" ? [activity, text] : [text, activity]);
    this.slide.dataset.step = type;
    this.slide.scrollTop = this.notes.scrollTop = 0;
  }

  #activity(runs) {
    const { type, block, judged = [] } = this.#step;
    const { blocks } = this.item;
    switch (type) {
      case "question":
        return this.#question(block);
      case "review":
        return judged.map((each) => judgment(blocks[each], this.state[each]));
      case "code":
        return decidingCode(this.#scene(runs[0]).excerpt);
      case "task":
        return this.#task(block);
      case "compare":
        return comparison(blocks[block], runs);
      default:
        return this.index === this.steps.length - 1 && this.#closing();
    }
  }

  #question(block) {
    const saved = { ...this.state[block], isFinal: this.#isRevealed() };
    return answerForm(this.item.blocks[block], saved, {
      // Another tab may have shown the result meanwhile.
      onAnswer: (answer) =>
        this.#isRevealed()
          ? this.#show()
          : this.#record(block, { ...answer, verdict: undefined, trace: undefined }),
      // Enter in an empty form is a slip. Only the button skips a question.
      onSubmit: () => this.#isAnswered(block) && this.#advance(),
    });
  }

  #task(block) {
    const { kind, name, number, blocks, experiments } = this.item;
    const task = blocks[block];
    const onTry = async (request, text) => {
      const tried = await request({ type: "attempt", kind, number, block, text });
      if (tried.is_solved) this.#record(block, { isSolved: true });
      if (tried.story) {
        const story = { ...tried.story, title: "Your attempt" };
        const figure = new Figure(story, []);
        this.#place([{ story, figure }]);
        fill(figure.label, story.title);
        figure.show({ ...ending(story, this.#panelFor(story)), text: task.question });
      }
      return tried;
    };
    const draft = new Draft(`${kind}/${name}/${task.experiment}`, this.state[block]?.text ?? "");
    const given = { jobs: this.page.jobs, signal: this.listening.signal, onTry };
    return taskForm(task, experiments[task.base], draft, given);
  }

  /** Return the panel for an attempt: its history, if the lesson has shown how to read one. */
  #panelFor({ history }) {
    const captions = this.item.blocks.slice(0, this.#step.block).flatMap(captionsOf);
    const parts = captions.flatMap(({ subjects }) => subjects.map(({ part }) => part));
    return (history && parts.findLast((part) => ["history", "calls"].includes(part))) || "timeline";
  }

  /** Return the offer to take back "Start again", if that has been chosen. */
  #undoRestart() {
    const { before, ...state } = this.state;
    const onclick = () => {
      save(this.item, { ...before, before: state.step === undefined ? undefined : state });
      this.page.restart();
    };
    return before && html("p", {}, html("button.rule", { onclick }, "Restore my earlier answers"));
  }

  #closing() {
    const { item, page } = this;
    const { before, ...state } = this.state;
    const restart = () => {
      save(item, { before: state });
      page.restart();
    };
    const open = state.isDone ? -1 : this.#firstOpenStep();
    const lack = this.#seen.includes(open) ? "a task is not solved" : "you have skipped screens";
    const resume = html("button.rule", { onclick: () => this.#go(open) }, "Go there");
    const judged = Object.values(state).filter((each) => each.verdict && each.answer !== undefined);
    const right = judged.filter((each) => each.verdict.is_right).length;
    return [
      item.blocks.filter((block) => block.type === "reading").map(reading),
      open >= 0 && html("p.note", {}, `Not done yet: ${lack}. `, resume),
      html(
        "p.note.end",
        {},
        judged.length > 0 && `Right predictions: ${right} of ${judged.length}. `,
        html("button.rule", { onclick: restart }, "Start again"),
      ),
      page.footer,
    ];
  }

  #showScenarios() {
    const listings = this.#step.runs.map((name) => [
      html("p.note", {}, name),
      scenarioListing(this.item.experiments[name]),
    ]);
    showDialog("Scenario", listings);
  }

  /** Replace the lesson by the whole viewer, at the same moment, until that is closed. */
  #showEverything() {
    if (!this.shown.length) return;
    const { screen } = this.page;
    const [{ figure, experiment }] = this.shown;
    const stories = this.shown.map(({ story, experiment: own }, at, all) => ({
      ...story,
      given: own?.scenario,
      ...(all.length > 1 && { title: this.#step.runs[at] }),
    }));
    this.#redraw(); // This stops the clock.
    this.deck.hidden = true;
    screen.show(this.element, stories, experiment, () => {
      this.deck.hidden = false;
      this.#redraw();
      this.next.focus();
    });
    const { time, event } = figure.scene;
    screen.viewer.update({ time, event: stories[0].events[event] });
    screen.element.focus();
  }
}
