// The pane on the left: tabs with the scenario and the safeguards, messages, and file commands.

import { fill, html } from "../dom.js";
import { chooser, control, NOT_KEPT } from "./controls.js";
import { Editor } from "./editor.js";

// The switches of editing.py: a label, and for each position its label and what it means.
const SWITCHES = {
  defaults: [
    "Defaults",
    {
      redis: ["Redis", "The servers do what Redis does, and lose what it loses"],
      pyredis: ["pyredis", "The safer defaults with which a real pyredis server starts"],
    },
  ],
  persistence: [
    "Persistence",
    {
      none: ["None", "The data is only in memory"],
      snapshots: ["Snapshots", "Saved now and then; pyredis adds a journal of the later writes"],
      aof: ["AOF", "A server appends each write to a file"],
    },
  ],
};

export class Sidebar {
  /**
   * `catalog` is the response to "open". The controls show the experiment in `draft`, which may not
   * have been run. `on` has the callbacks `run()`, `load(experiment)`, `newGroup()`, `undo()`,
   * `redo()`, `choose(switch, position)`, `save()` and `share()`.
   */
  constructor(catalog, draft, on) {
    this.catalog = catalog;
    this.draft = draft;
    this.on = on;
    this.editor = new Editor(on.run, (isReplacement) => this.#onInput(isReplacement));
    this.tabs = html("div.tabs", { role: "tablist" });
    this.panels = html("div.panels");
    this.safeguards = html("div.panel.safeguards");
    this.addTab("Scenario", this.editor.element);
    this.addTab("Safeguards", this.safeguards);
    this.showTab("Scenario");
    this.choices = {}; // the positions of the switches in the run that is shown
    this.switches = html("div.switches", {}, Object.keys(SWITCHES).map(this.#switch, this));
    this.message = html("div.notice", { role: "status" });
    const oninput = () => this.#onInput(false);
    this.seed = html("input", { inputmode: "numeric", size: 4, oninput, onchange: on.run });
    this.unkept = html("p.unkept", { hidden: "" }, NOT_KEPT);
    this.undo = control("Undo", on.undo, { title: "Ctrl+Z" });
    this.redo = control("Redo", on.redo, { title: "Ctrl+Shift+Z" });
    this.runButton = control("Run", on.run, { title: "Ctrl+Enter" });
    this.element = html(
      "aside.sidebar",
      {},
      html(
        "div.row",
        {},
        html("strong.brand", {}, "pyredis ", html("span", {}, "lab")),
        control("New…", on.newGroup),
        this.#examples(),
      ),
      this.switches,
      html(
        "div.sheet",
        {},
        this.tabs,
        this.panels,
        this.message,
        this.unkept,
        html("div.row", {}, html("label", {}, "Seed ", this.seed), this.runButton),
      ),
      html(
        "div.row.even",
        {},
        [this.undo, this.redo],
        control("Save", on.save),
        control("Share…", on.share),
      ),
    );
    this.showDraft();
    this.showChoices();
  }

  #switch(name) {
    const [label, positions] = SWITCHES[name];
    // Radio buttons would take the arrow keys, which step through the run.
    const position = ([value, [text, title]]) => {
      const onclick = () => this.choices[name] !== value && this.on.choose(name, value);
      return control(text, onclick, { name, value, title });
    };
    return html(
      "div",
      { role: "group", "aria-label": label, "data-switch": name },
      html("span.note", {}, label),
      Object.entries(positions).map(position),
    );
  }

  /** Set the switches. One that `choices` lacks is hidden; with the position "", none is chosen. */
  showChoices(choices = this.choices) {
    this.choices = choices;
    for (const row of this.switches.children) row.hidden = !(row.dataset.switch in choices);
    for (const button of this.switches.querySelectorAll("button")) {
      button.ariaPressed = choices[button.name] === button.value;
    }
  }

  /** Replace what the controls show, as one step for Undo. */
  replace(experiment) {
    this.draft.replace(experiment);
    this.showDraft();
  }

  showDraft() {
    const { scenario, seed } = this.draft.value;
    this.editor.text = scenario;
    this.seed.value = seed;
    this.runButton.classList.remove("main");
    this.#showHistory();
  }

  #onInput(isReplacement) {
    const typed = this.seed.value.trim();
    const seed = /^\d{1,15}$/.test(typed) ? Number(typed) : typed; // A run reports any other text.
    this.draft.type({ ...this.draft.value, scenario: this.editor.text, seed }, isReplacement);
    this.runButton.classList.add("main");
    this.#showHistory();
  }

  #showHistory() {
    this.undo.disabled = !this.draft.has(-1);
    this.redo.disabled = !this.draft.has(1);
    this.unkept.hidden = this.draft.isKept;
  }

  /** Add a tab that shows `element`. */
  addTab(label, element) {
    const attributes = { role: "tab", "data-tab": label, onclick: () => this.showTab(label) };
    this.tabs.append(html("button", attributes, label));
    this.panels.append(html("div", { role: "tabpanel", "data-tab": label, hidden: "" }, element));
  }

  showTab(label) {
    for (const tab of this.tabs.children) tab.ariaSelected = tab.dataset.tab === label;
    for (const panel of this.panels.children) panel.hidden = panel.dataset.tab !== label;
  }

  /** Show a message, or none. `look` is "alert" for an error. */
  notify(look, ...content) {
    this.message.className = `notice ${look}`;
    fill(this.message, content);
  }

  /** List the safeguards of a kind of group, and any others that are off, so they can be reset. */
  showSafeguards(kind) {
    const known = this.catalog.safeguards[kind] ?? [];
    const { without } = this.draft.value;
    const foreign = without.filter((name) => !known.some((each) => each.name === name));
    if (kind !== this.kind || foreign.length) {
      const note = known.length
        ? "Each rule of the protocol prevents something. Switch one off, and the run is repeated."
        : "Safeguards are rules of a failover, and this group has no automatic one. " +
          "What pyredis does to protect a restarted server comes with its Defaults, above.";
      const all = [...foreign.map((name) => ({ name })), ...known];
      fill(
        this.safeguards,
        html("p.note", {}, note),
        all.map((each) => this.#safeguard(each)),
      );
      this.kind = foreign.length ? undefined : kind;
    }
    for (const box of this.safeguards.querySelectorAll("input")) {
      box.checked = !without.includes(box.name);
    }
  }

  #safeguard({ name, purpose, scenario }) {
    const onchange = ({ target }) => {
      const { value } = this.draft;
      const others = value.without.filter((each) => each !== name);
      this.replace({ ...value, without: target.checked ? others : [...others, name] });
      this.on.run();
    };
    const onclick = () => this.on.load({ scenario, seed: 1, without: [name] });
    const title = "Open a scenario in which this rule matters, with the rule off";
    return html(
      "div.safeguard",
      {},
      html("label", {}, html("input", { type: "checkbox", name, onchange }), name),
      scenario && html("button.rule", { onclick, title }, "example"),
      html("p.note", {}, purpose),
    );
  }

  #examples() {
    const { examples } = this.catalog;
    const options = [
      html("option", { value: "", hidden: "" }, "Examples"),
      examples.map(({ name }, value) => html("option", { value }, name)),
    ];
    const select = chooser("Examples", options, (index, isByKeyboard) => {
      this.on.load({ scenario: examples[index].scenario, seed: 1, without: [] });
      select.value = "";
      if (!isByKeyboard) select.blur(); // the arrow keys now step through the run
    });
    return select;
  }
}
