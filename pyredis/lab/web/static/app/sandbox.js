// The sandbox: it turns clicks into lines of a scenario, has that run, and shows the story.
//
// The sidebar shows a draft of an experiment (see api.py), and the viewer the last one that has run.
// After a change it first asks for the story up to the cursor, which is quick, then for the rest,
// and last for the causes.

import { clock, fill, html } from "../dom.js";
import { Viewer } from "../viewer.js";
import { actionsOn, stepTime } from "./actions.js";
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
  late: ["Run ten seconds longer", "extend"],
};
const HINT = "Click a node to kill, pause or cut it off. Each click adds a line to the scenario.";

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
    this.viewer = new Viewer(main, { onNode: (name) => this.#onNode(name), tools, link });
    this.progress = html("progress", { max: 1, hidden: "", "aria-label": "Simulation" });
    this.question = html("div.question", { role: "status", hidden: "" });
    const parts = [this.sidebar.element, main, this.progress, this.question, this.menu.element];
    this.element = html("div.sandbox", {}, parts);
    fill(document.body, this.element);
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

  /** Add steps from the cursor on, and select the first. */
  act(...actions) {
    const { run, time: cursor } = this.viewer.view;
    const time = stepTime(run, cursor);
    this.#edit({ type: "add-steps", time, actions }, time, () => {
      const { events } = this.viewer.view.run.story;
      const step = events.findLast((event) => event.type === "fault" && event.time === time);
      this.viewer.select(step, { node: null });
      this.viewer.inspector.panel.scrollTop = 0; // where the outage and the losses will appear
    });
  }

  #addClient() {
    const time = stepTime(this.viewer.view.run, this.viewer.view.time);
    const shown = time + FIRST_WRITE_US;
    this.#edit({ type: "add-client", time }, shown, () => this.viewer.seek(shown));
  }

  /** A new host changes the whole run, so begin to simulate it before the user clicks the button. */
  async #prepareClient() {
    const { view } = this.viewer;
    const experiment = this.shown;
    const time = stepTime(view.run, view.time);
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
    try {
      let made = await this.request({ type: "new-group", ...choice });
      const time = choice.kind === "cluster" ? 3e6 : 1e6; // a new cluster refuses writes for 2 s
      if (choice.withClient) made = await this.request({ type: "add-client", time, ...made });
      await this.load({ ...made, seed: 1, without: [] });
    } catch (error) {
      this.#report(error);
    }
  }

  // Running

  /** Call `task(simulate)` with a progress bar, report its error, and cancel the previous task. */
  async #work(task) {
    const job = ++this.job;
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
    const story = await findCauses(this.request, experiment, () => job === this.job);
    if (!story) return;
    if (result) Object.assign(result, { story, isExplained: true });
    this.viewer.refresh([story], { follow: false, keepAxis: true });
  }

  #setBusy(isBusy) {
    this.element.ariaBusy = isBusy;
    this.progress.hidden = !isBusy;
    this.progress.value = 0.02;
  }

  /** Have a simulation wait just before the cursor, so that a click there is answered quickly. */
  async #prepare(experiment = this.shown, time = this.viewer.view.time) {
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
    this.#describe(result);
  }

  #show(result) {
    // The axis stays while only the beginning is known, so that the timeline moves only once.
    const keepAxis = !result.complete && result.story.end <= this.viewer.axis.end;
    this.viewer.refresh([result.story], { follow: false, keepAxis });
    this.#describe(result);
  }

  #describe({ story, notes, complete, choices }) {
    const { sidebar } = this;
    sidebar.showChoices(choices);
    sidebar.showSafeguards(story.kind);
    this.element.classList.toggle("incomplete", !complete);
    const [note] = notes;
    if (note && note.type !== "remark") {
      const [label, type] = REMEDIES[note.type] ?? [];
      const button = label && control(label, () => this.#edit({ type }));
      sidebar.notify("alert", html("p", {}, note.text), button);
      if (note.line) sidebar.editor.mark(note.line, "wrong");
    } else {
      const texts = [...notes.map((each) => each.text), !this.viewer.view.run.firstStep && HINT];
      sidebar.notify("", ...texts.map((text) => text && html("p", {}, text)));
    }
  }

  #report({ message, cause: response }) {
    const { sidebar } = this;
    const line = response?.line ?? 0;
    sidebar.notify("alert", html("p", {}, message));
    sidebar.showSafeguards(this.viewer.view?.run.story.kind);
    sidebar.showChoices();
    if (line) sidebar.showTab("Scenario");
    sidebar.editor.mark(line, "wrong");
    sidebar.message.scrollIntoView({ block: "nearest" }); // On a phone, it is below the picture.
  }

  // History and links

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

  #onNode(name) {
    const { run, time } = this.viewer.view;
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
