// The sandbox: it turns clicks into lines of a scenario, has that run, and shows the story.
//
// The sidebar shows a draft of an experiment (see api.py), and the viewer the last one that has run.
// After a change it first asks for the story up to the cursor, which is quick, then for the rest,
// and last for the causes.
//
// A step is taken at the cursor. But the timeline and the inspector show the whole run, so unless
// the user has moved the cursor, it first goes on to the time after everything that has happened.

import { clock, counted, fill, html } from "../dom.js";
import { Viewer } from "../viewer.js";
import { actionsOn, afterEffects, stepTime } from "./actions.js";
import { findCauses } from "./causes.js";
import { control, showProblem } from "./controls.js";
import { askForGroup, askToRun, save, share } from "./dialogs.js";
import { Draft } from "./draft.js";
import { fromFile, fromFragment, isTrusted, toFragment, toLink } from "./link.js";
import { Menu } from "./menu.js";
import { Sidebar } from "./sidebar.js";
import { store, tabStore } from "./store.js";

const OFFERED = "pyredis-sandbox/offered"; // the fragment of the server's first experiment
const SHOWN = "pyredis-sandbox/shown"; // the experiment that this tab has run last
const FORMED_US = 5e6; // by then a new group has synchronized, and its nodes know each other
const FIRST_WRITE_US = 2e5; // by then a new client has connected
const RESULTS_KEPT = 12;
const REMEDIES = {
  expectation: ["Remove the expectations", "remove-expectations"],
  "damaged-aof": ["Let it drop the damaged end", "accept-damaged-aof"],
  late: ["Run ten seconds longer", "extend"],
};
const NARROW = matchMedia("screen and (width <= 1150px)"); // The sidebar is below the viewer.

/** Build the page. `open()` gives the response to "open", perhaps with a precomputed `result`. */
export async function startSandbox(request, open) {
  let catalog;
  try {
    catalog = await open();
  } catch ({ message }) {
    return showProblem(message, sharedScenario() || keptDraft());
  }
  try {
    await new Sandbox(request, catalog).start();
  } catch {
    showProblem("The story in this page is damaged. Create the page again with pyredis lab.");
  }
}

/** Return whether a fragment is another's link. After a reload, it has this tab's own experiment. */
function isForeign(fragment) {
  const last = tabStore.get(SHOWN);
  return fragment && fragment !== (last && toFragment(last));
}

/** Return the text that was last in the editor, and where it is, if there is one. */
function keptDraft() {
  const { scenario } = new Draft("sandbox", {}).value;
  const advice =
    "This browser has kept your text. It opens at the address that pyredis lab serve has " +
    "printed last, if the port is the same.";
  return scenario && [html("p", {}, advice), html("pre.quoted", { tabindex: 0 }, scenario)];
}

/** Return what the link in the address contains, and how to run it in another sandbox. */
function sharedScenario() {
  if (!isForeign(location.hash)) return undefined;
  const scenario = new URLSearchParams(location.hash.slice(1)).get("scenario");
  const advice =
    "This link contains a scenario. To run it, start pyredis lab serve, open the address that " +
    "it prints, and paste the link anywhere into that page.";
  return scenario && [html("p", {}, advice), html("pre.quoted", { tabindex: 0 }, scenario)];
}

/** Return a click handler that ignores the second click of a double click. */
const once = (action) => (click) => click.detail < 2 && action();

class Sandbox {
  constructor(request, catalog) {
    this.request = request;
    this.catalog = catalog;
    this.draft = new Draft("sandbox", catalog.experiment);
    this.shown = undefined; // the experiment in the viewer
    this.results = new Map(); // of recent experiments, so that undoing needs no run
    this.job = 0; // counts runs; a run stops when a later one starts
    this.edits = Promise.resolve();
    this.running = Promise.resolve(); // the latest run
    this.placedAt = undefined; // where the sandbox has put the cursor, until the user moves it
    this.rewrite = undefined; // the last step, if it has changed what followed it
    this.menu = new Menu();
    this.sidebar = new Sidebar(catalog, this.draft, {
      run: () => this.run(),
      load: (experiment) => this.load(experiment),
      newGroup: () => this.#newGroup(),
      undo: () => this.#travel(-1),
      redo: () => this.#travel(1),
      choose: (name, position) => this.#edit({ type: "choose", switch: name, position }),
      save: () => this.#give(save),
      share: () => this.#give(share),
    });
    const tools = html(
      "div.row.tools",
      {},
      control(
        "Add a client",
        once(() => this.#addClient()),
        {
          onpointerenter: () => this.#prepareClient(),
          onfocus: () => this.#prepareClient(),
        },
      ),
      control(
        "Heal",
        once(() => this.act("heal")),
        { title: "End all partitions and delays" },
      ),
      control("+10 s", () => this.#edit({ type: "extend" }), { title: "Run ten seconds longer" }),
      html("a.control", { href: "#course", title: "Lessons, pitfalls and exercises" }, "Course"),
    );
    const main = html("div.workspace");
    const link = (moment) => toLink(this.shown, moment);
    const onDraw = () => {
      if (this.viewer.view.time !== this.placedAt) this.placedAt = undefined;
    };
    this.viewer = new Viewer(main, { onNode: (name) => this.#onNode(name), tools, link, onDraw });
    this.advice = html("div.notice.advice", { role: "status" });
    this.progress = html("progress", { max: 1, hidden: "", "aria-label": "Simulation" });
    this.question = html("div.question", { role: "status", hidden: "" });
    const parts = [this.sidebar.element, main, this.progress, this.question, this.menu.element];
    this.element = html("div.sandbox", {}, parts);
    fill(document.body, this.element);
    const placeAdvice = () => (NARROW.matches ? main : this.sidebar.message).after(this.advice);
    NARROW.addEventListener("change", placeAdvice);
    placeAdvice();
    // After a click, Space and the arrow keys must step through the run, and not repeat the click.
    addEventListener("click", ({ target, detail: clicks }) => {
      const isControl = target instanceof Element && target.closest(".sidebar, .tools, .advice");
      const { activeElement: focused } = document;
      const isPressable =
        focused instanceof HTMLElement && focused.matches("button, [type=checkbox]");
      if (clicks && isControl && isPressable && !focused.closest("dialog")) focused.blur();
    });
    addEventListener("keydown", (event) => this.#onKey(event));
    addEventListener("hashchange", () => this.#offer(location.hash));
    addEventListener("paste", (event) => this.#onPaste(event));
  }

  /** Show the draft, and offer the experiment in the address. */
  async start() {
    const { experiment: offered, result } = this.catalog;
    const fragment = location.hash;
    const last = tabStore.get(SHOWN);
    // A draft gives way only to a scenario that the server has not offered before.
    if (store.get(OFFERED) !== toFragment(offered)) this.sidebar.replace(offered);
    store.set(OFFERED, toFragment(offered));
    if (result) this.results.set(toFragment(offered), result);
    if (isTrusted(fragment)) return this.load(fromFragment(fragment));
    const isOffer = isForeign(fragment);
    if (result) {
      this.shown = offered;
      this.#open(result); // Python has not started yet.
    }
    // A site starts Python only when the user has decided about the link.
    if (isOffer && result) return (await this.#offer(fragment)) || this.#resume(last ?? offered);
    await this.#resume(last ?? offered);
    if (isOffer) await this.#offer(fragment);
  }

  /** Open the run of the draft. If that has an error, open that of `fallback` beside the message. */
  async #resume(fallback) {
    await this.#work(async (simulate) => {
      const open = async (each) => {
        const result = await simulate(each);
        this.shown = each;
        this.#open(result);
      };
      try {
        await open(await this.#checked(this.draft.value));
      } catch (error) {
        if (error.cause) await open(fallback).catch(() => {});
        throw error;
      }
    });
  }

  /** Run an unrelated experiment, and open it at its most interesting moment. */
  async load(experiment) {
    this.sidebar.replace(experiment);
    await this.#work(async (simulate) => {
      const value = await this.#takeDraft();
      const result = await simulate(value);
      this.#remember(value);
      this.#open(result);
    });
  }

  /** Run the draft as a variant of what is shown. `onShown()` may move the cursor, up to `time`. */
  async run(time = this.viewer.view?.time, onShown) {
    if (!this.viewer.view) return this.load(this.draft.value);
    this.sidebar.replace(this.draft.value);
    await this.#work(async (simulate) => {
      const experiment = await this.#takeDraft();
      const first = await simulate(experiment, time);
      this.#remember(experiment);
      this.#show(first);
      onShown?.();
      if (!first.complete) this.#show(await simulate(experiment));
    });
  }

  /**
   * Return an experiment whose lines `seed` and `without` have moved out of its text. It is checked
   * first, so that an error has the number of a line that the user sees.
   */
  async #checked(experiment) {
    const moved = fromFile(experiment);
    if (moved.scenario !== experiment.scenario) {
      const without = `${moved.without}` === `${experiment.without}` ? moved.without : [];
      await this.request({ type: "check", ...moved, scenario: experiment.scenario, without });
    }
    return moved;
  }

  /** Return the draft as it is to be run, and show it in that form. */
  async #takeDraft() {
    const { value } = this.draft;
    const experiment = await this.#checked(value);
    // What was typed meanwhile must not be overwritten.
    if (toFragment(this.draft.value) === toFragment(value)) this.sidebar.replace(experiment);
    return experiment;
  }

  /** Return the time for a step: that which the user has chosen, or else one after all effects. */
  #nextTime() {
    const { run, time } = this.viewer.view;
    return stepTime(run, this.placedAt === undefined ? time : Math.max(time, afterEffects(run)));
  }

  /** Wait until the effects of all earlier clicks are known. */
  async #settled() {
    await this.edits;
    await this.running;
  }

  /** Note that the cursor is where the sandbox has put it. */
  #placed() {
    this.placedAt = this.viewer.view.time;
  }

  /** Add steps, and select the first. */
  async act(...actions) {
    await this.#settled();
    const time = this.#nextTime();
    const { run } = this.viewer.view;
    const later = run.firstStep ? run.majorEvents.filter((event) => event.time > time) : [];
    const before = this.draft.value;
    this.#edit({ type: "add-steps", time, actions }, time, () => {
      const { events } = this.viewer.view.run.story;
      const step = events.findLast((event) => event.type === "fault" && event.time === time);
      this.viewer.select(step, { node: null, tab: "story" });
      this.#placed();
      this.viewer.inspector.panel.scrollTop = 0; // where the outage and the losses will appear
      if (!later.length) return;
      const count = later.length;
      this.rewrite = { of: this.shown, actions, time, count, before, end: afterEffects(run) };
      this.#advise();
    });
  }

  /** Take back a step that has changed the past, and take it after all effects instead. */
  #postpone({ before, actions, end }) {
    this.sidebar.replace(before);
    this.run(end, () => this.viewer.seek(end)).then(() => this.act(...actions));
  }

  /** Do what the button of an advice says (see advice.py). It is about the end of the run. */
  #follow(request) {
    if (request.type === "new-group") return this.#newGroup();
    if (request.type === "add-client") return this.#addClient();
    if (request.type !== "add-steps") return this.#edit(request);
    const { run, time } = this.viewer.view;
    this.viewer.seek(Math.max(afterEffects(run), run.firstStep ? 0 : Math.min(time, FORMED_US)));
    return this.act(...request.actions);
  }

  async #addClient() {
    await this.#settled();
    const time = this.#nextTime();
    const shown = time + FIRST_WRITE_US;
    this.#edit({ type: "add-client", time }, shown, () => {
      this.viewer.seek(shown);
      this.#placed();
    });
  }

  /** A new host changes the whole run, so begin to simulate it before the user clicks the button. */
  async #prepareClient() {
    const experiment = this.shown;
    const time = this.#nextTime();
    const change = { type: "add-client", time, scenario: experiment.scenario };
    const changed = await this.request(change).catch(() => null); // the click will report it
    if (changed) this.#prepare({ ...experiment, ...changed }, time);
  }

  /** Have the text changed by a request, and run it. Quick clicks are applied in order. */
  #edit(change, time, onShown) {
    this.edits = this.edits.then(async () => {
      try {
        const before = this.draft.value;
        const { scenario } = await this.request({ ...change, scenario: before.scenario });
        // What was typed meanwhile must not be overwritten.
        if (this.draft.value.scenario !== before.scenario) return this.#edit(change, time, onShown);
        this.sidebar.replace({ ...this.draft.value, scenario });
        this.run(time, () => {
          const old = before.scenario.split("\n");
          const added = scenario.split("\n").findLastIndex((line) => line && !old.includes(line));
          this.sidebar.editor.mark(added + 1, "added");
          onShown?.();
        });
      } catch (error) {
        this.#report(error);
      }
    });
  }

  async #newGroup() {
    const choice = await askForGroup(this.catalog.sizes);
    if (!choice) return;
    const { choices } = this.sidebar;
    try {
      let made = await this.request({ type: "new-group", ...choice });
      const time = choice.kind === "cluster" ? 3e6 : 1e6; // a new cluster refuses writes for 2 s
      if (choice.withClient) made = await this.request({ type: "add-client", time, ...made });
      // The switches stay as they are. A Raft group has none.
      for (const [name, position] of Object.entries(choice.kind === "raft" ? {} : choices)) {
        if (position)
          made = await this.request({ type: "choose", switch: name, position, ...made });
      }
      await this.load({ ...made, seed: 1, without: [] });
    } catch (error) {
      this.#report(error);
    }
  }

  // Running

  /** Call `task(simulate)` with a progress bar, report its error, and cancel the previous task. */
  #work(task) {
    return (this.running = this.#perform(task));
  }

  async #perform(task) {
    const job = ++this.job;
    if (this.viewer.view?.searching) this.viewer.update({ searching: false });
    const simulate = async (experiment, until) => {
      const key = toFragment(experiment);
      if (this.results.has(key)) return this.results.get(key);
      for (;;) {
        const response = await this.request({ type: "run", ...experiment, until });
        if (job !== this.job) throw new Error("canceled");
        if (response.complete) {
          this.results = new Map([...this.results.set(key, response)].slice(-RESULTS_KEPT));
        }
        if (response.story) return response;
        this.progress.value = response.progress;
      }
    };
    this.#setBusy(true);
    try {
      await task(simulate);
      this.#prepare().then(() => job === this.job && this.#explain());
    } catch (error) {
      if (job === this.job) this.#report(error);
    }
    if (job === this.job) this.#setBusy(false);
  }

  /** Have the causes in the current run found, and show them. The next run cancels that. */
  async #explain() {
    const { job } = this;
    const experiment = this.shown;
    const result = this.results.get(toFragment(experiment));
    if (result?.isExplained || !this.viewer.view.run.firstStep) return;
    this.viewer.update({ searching: true });
    const story = await findCauses(this.request, experiment, () => job === this.job);
    if (job === this.job) this.viewer.update({ searching: false });
    if (!story) return;
    if (result) Object.assign(result, { story, isExplained: true });
    this.viewer.refresh([story], { follow: false, keepAxis: true });
  }

  #setBusy(isBusy) {
    this.element.ariaBusy = isBusy;
    this.progress.hidden = !isBusy;
    this.progress.value = 0.02;
  }

  /** Have a simulation wait just before the next step, so that a click is answered quickly. */
  async #prepare(experiment = this.shown, time = this.#nextTime()) {
    const until = Math.max(0, time - 1);
    const body = (this.preparing = { type: "prepare", ...experiment, until });
    const { job } = this;
    try {
      while (body === this.preparing && job === this.job) {
        if ((await this.request(body)).progress === 1) break;
      }
    } catch (error) {
      // The error of an experiment that was only anticipated is reported when it is run.
      if (job === this.job && experiment === this.shown) this.#report(error);
    }
  }

  #open(result) {
    const { viewer } = this;
    viewer.show([result.story]);
    const { run } = viewer.view;
    if (!run.firstStep) viewer.seek(Math.min(FORMED_US, result.story.end));
    viewer.update({ inspecting: run.nodes.size <= 9 || innerWidth >= 1700 });
    this.#placed();
    this.#describe(result);
  }

  #show(result) {
    // The axis stays while only the beginning is known, so that the timeline moves only once.
    const keepAxis = !result.complete && result.story.end <= this.viewer.axis.end;
    const wasPlaced = this.placedAt !== undefined;
    this.viewer.refresh([result.story], { follow: false, keepAxis });
    if (wasPlaced) this.#placed();
    this.#describe(result);
  }

  #describe({ story, notes, complete, choices, advice }) {
    const { sidebar } = this;
    sidebar.showChoices(choices);
    sidebar.showSafeguards(story.kind);
    this.element.classList.toggle("incomplete", !complete);
    const [note] = notes;
    const isProblem = note && note.type !== "remark";
    this.#advise(isProblem ? null : (advice ?? null));
    if (isProblem) {
      const [label, type] = REMEDIES[note.type] ?? [];
      const button = label && control(label, () => this.#edit({ type }));
      sidebar.notify("alert", html("p", {}, note.text), button);
      if (note.line) sidebar.editor.mark(note.line, "wrong");
    } else {
      sidebar.notify("", ...notes.map(({ text }) => html("p", {}, text)));
    }
  }

  /** Show the next step, and before it a warning if the last one has changed the past. */
  #advise(advice = this.lastAdvice) {
    this.lastAdvice = advice;
    const { rewrite } = this;
    const warning = rewrite?.of === this.shown && [
      html(
        "p.rewrite",
        {},
        `This step is at ${rewrite.time / 1e6} s, before ${counted(rewrite.count, "event")} ` +
          "that you had seen. What follows it has been simulated again.",
      ),
      control(
        "Take it after them instead",
        once(() => this.#postpone(rewrite)),
      ),
    ];
    const next = advice && [
      html("p", {}, advice.text),
      control(
        advice.label,
        once(() => this.#follow(advice.request)),
        { class: "main" },
      ),
    ];
    fill(this.advice, warning, next);
  }

  #report({ message, cause: response }) {
    const { sidebar } = this;
    const line = response?.line ?? 0;
    sidebar.notify("alert", html("p", {}, message));
    fill(this.advice);
    sidebar.showSafeguards(this.viewer.view?.run.story.kind);
    sidebar.showChoices();
    if (line) sidebar.showTab("Scenario");
    sidebar.editor.mark(line, "wrong");
    sidebar.message.scrollIntoView({ block: "nearest" }); // On a phone, it is below the picture.
  }

  // The browser's history, and links

  #remember(experiment) {
    this.shown = experiment;
    tabStore.set(SHOWN, experiment);
    history.replaceState(null, "", toFragment(experiment));
  }

  #travel(direction) {
    if (!this.draft.has(direction)) return;
    this.draft.travel(direction);
    // A version that has not been run may have lines that a run would move out of it.
    if (toFragment(fromFile(this.draft.value)) === toFragment(this.draft.value)) this.run();
    else this.sidebar.showDraft();
  }

  /** Run the experiment of a link, if the user agrees. Returns whether it has an answer to show. */
  async #offer(fragment) {
    if (!fragment) return false;
    try {
      const experiment = fromFragment(fragment);
      if (!(await askToRun(experiment))) return false;
      await this.load(experiment);
      this.viewer.restore(fragment);
    } catch (error) {
      this.#report(error);
    }
    return true;
  }

  /** Pass the draft to `use`, which makes a file or a link of it. */
  #give(use) {
    const experiment = fromFile(this.draft.value);
    if (typeof experiment.seed === "number") use(experiment);
    else this.run(); // Both need a valid seed, and the run says what that is.
  }

  #onPaste(event) {
    const [, fragment] = event.clipboardData.getData("text").match(/^\S*?(#seed=\S*)\s*$/) ?? [];
    if (!fragment) return;
    event.preventDefault();
    this.#offer(fragment);
  }

  // The stage

  async #onNode(name) {
    await this.#settled();
    // The menu is for the time of the next step, so the stage must show that time too.
    const isBehind = this.viewer.view.time < afterEffects(this.viewer.view.run);
    if (this.placedAt !== undefined && isBehind) this.viewer.seek(this.#nextTime());
    const { run, time } = this.viewer.view;
    if (!run.nodes.has(name)) return;
    const { pending } = this;
    if (pending?.type && run.nodes.get(name).type !== pending.type) {
      return this.#ask(pending, `${name} is not a server with data. `);
    }
    this.#ask(undefined);
    if (pending) {
      if (name !== pending.name) this.act(pending.action.replace("…", name));
      return;
    }
    const entry = (item) => {
      const actions = [item.action, item.next].filter(Boolean);
      const onChoose = () => (item.question ? this.#ask({ ...item, name }) : this.act(...actions));
      return { label: item.label, hint: actions.join(", "), onChoose };
    };
    const explain = () => this.viewer.update({ inspecting: true, tab: "whyNot" });
    const groups = [
      ...actionsOn(run, name, time).map((items) => items.map(entry)),
      [{ label: "What does it wait for?", onChoose: explain }],
    ];
    const cards = () => [...this.element.querySelectorAll(".card")];
    const anchor = () => cards().find((card) => card.dataset.node === name);
    this.menu.open(anchor, [html("strong", {}, name), ` at ${clock(stepTime(run, time))}`], groups);
    this.#prepare();
  }

  /** Wait for a click on the second node of an action, or stop waiting. */
  #ask(pending, objection = "") {
    this.pending = pending;
    this.question.hidden = !pending;
    this.element.classList.toggle("choosing", !!pending);
    const cancel = control("Cancel", () => this.#ask(undefined), { title: "Esc" });
    if (pending) fill(this.question, html("span", {}, objection, pending.question), cancel);
  }

  #onKey(event) {
    const { key, ctrlKey, metaKey, shiftKey, target } = event;
    if (key === "Escape") this.#ask(undefined);
    if (key.toLowerCase() !== "z" || !(ctrlKey || metaKey)) return;
    if (target.closest("textarea, input:not([type=checkbox]), dialog")) return;
    event.preventDefault();
    this.#travel(shiftKey ? 1 : -1);
  }
}
