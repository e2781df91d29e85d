// A lesson or a pitfall. Its blocks appear up to the next run or task, since later text has answers.

import { clock, fill, html } from "../dom.js";
import { control, link, listing, prose, reveal, showCode, verdict } from "./parts.js";
import { load, save } from "./progress.js";

const STOPS = ["watch", "task"];
const letter = (index) => String.fromCharCode(97 + index);

export class DocumentPage {
  /** `page` has `jobs`, `screen`, `footer`, and `restart()`, which builds the page again. */
  constructor(item, page) {
    this.item = item;
    this.page = page;
    this.state = load(item);
    this.predictions = new Map(); // the function that redraws each, by the index of its block
    this.shown = 0; // the number of blocks
    this.body = html("div.blocks");
    this.end = html("div.end");
    this.side = html("div.side");
    this.content = [html("p.summary", {}, prose(item.summary)), this.body, this.end];
    this.#extend();
  }

  /** Change and save the state of the block with this index. */
  #record(index, changes) {
    this.state[index] = { ...this.state[index], ...changes };
    save(this.item, this.state);
  }

  /** Mark a run or a task as finished, and show what follows it. */
  #finish(index) {
    this.#record(index, { isDone: true });
    this.#extend();
  }

  #extend() {
    const { item, state } = this;
    const isOpen = (types) => (block, at) => types.includes(block.type) && !state[at]?.isDone;
    const stop = this.showsAll ? -1 : item.blocks.findIndex(isOpen(STOPS));
    for (; this.shown < (stop < 0 ? item.blocks.length : stop + 1); this.shown++) {
      this.body.append(this.#block(item.blocks[this.shown], this.shown));
    }
    if (!item.blocks.some(isOpen([...STOPS, "compare"]))) {
      state.isDone = true;
      save(item, state);
    }
    const showAll = () => {
      this.showsAll = true;
      this.#extend();
    };
    const restart = () => {
      save(item, {});
      this.page.restart();
    };
    const judged = Object.values(state).filter((each) => each.verdict && each.answer !== undefined);
    const right = judged.filter((each) => each.verdict.is_right).length;
    fill(
      this.end,
      html(
        "p.note",
        {},
        stop >= 0 && "The text continues after this step. ",
        stop >= 0 && html("button.rule", { onclick: showAll }, "Show all of it"),
        stop < 0 && judged.length > 0 && `Right predictions: ${right} of ${judged.length}.`,
        " ",
        stop < 0 &&
          item.blocks.some((_, at) => state[at]) &&
          html("button.rule", { onclick: restart }, "Start again"),
      ),
      stop < 0 && this.page.footer,
    );
  }

  #block(block, index) {
    const build = {
      text: () => html("div", {}, prose(block.markdown)),
      scenario: () => this.#scenario(block),
      predict: () => this.#predict(block, index),
      watch: () => this.#watch(block, index),
      task: () => this.#task(block, index),
      compare: () => this.#compare(block, index),
      reading: () => reading(block),
    };
    return build[block.type]();
  }

  /** Return the indexes of the predictions about an experiment, up to the block `index`. */
  #predictionsOf(name, index) {
    const isAbout = (at) => at <= index && this.item.blocks[at].experiment === name;
    return [...this.predictions.keys()].filter(isAbout);
  }

  /** Run an experiment for the block `index`, and have the predictions before it judged. */
  async #run(request, name, index) {
    const { kind, number } = this.item;
    const asked = this.#predictionsOf(name, index);
    const answers = Object.fromEntries(asked.map((at) => [at, this.state[at]?.answer]));
    const result = await request({ type: "experiment", kind, number, name, answers });
    for (const at of asked) {
      // This also undoes a change of the answer during the run.
      this.#record(at, { verdict: result.verdicts[at], answer: answers[at] });
      this.predictions.get(at)();
    }
    return result;
  }

  #verdicts(name, index) {
    const asked = this.#predictionsOf(name, index);
    return asked.map((at) => {
      const block = this.item.blocks[at];
      const { answer, verdict: judged } = this.state[at] ?? {};
      if (!judged) return undefined;
      const question = asked.length > 1 && html("p.note", {}, prose(block.question.text));
      const shown = `The run shows: ${judged.answer}`;
      if (answer === undefined) return verdict("neutral", "No prediction.", shown, question);
      const said = block.choices.length ? `You chose ${letter(answer)}. ` : `You said ${answer}. `;
      if (judged.is_right) return verdict("right", "Right.", shown, question);
      return verdict("wrong", "Wrong.", said, shown, question);
    });
  }

  #wholeScenario(name, label) {
    const lines = this.item.experiments[name].text.trimEnd().split("\n");
    return html("details", {}, html("summary", {}, label), listing(lines));
  }

  // Blocks

  #scenario({ experiment, base, lines }) {
    const { without } = this.item.experiments[experiment];
    const caption = [
      ["Scenario ", html("strong", {}, experiment)],
      base && [", like ", html("strong", {}, base)],
      without.map((name) => [", without the safeguard ", html("strong", {}, name)]),
    ];
    return html(
      "figure",
      {},
      html("figcaption", {}, caption),
      lines.length > 0 && listing(lines, !!base),
      base && this.#wholeScenario(experiment, "The whole scenario"),
    );
  }

  #predict({ experiment, question, choices, tolerance }, index) {
    const oninput = ({ target }) => {
      const isValid = target.value !== "" && target.validity.valid;
      this.#record(index, { answer: isValid ? Number(target.value) : undefined });
    };
    const choice = ({ text }, value) =>
      html(
        "label.choice",
        {},
        html("input", { type: "radio", name: `choice-${index}`, value, oninput }),
        html("span", {}, `${letter(value)}) `, prose(text)),
      );
    const number = () =>
      html(
        "label.number",
        {},
        html("input", {
          type: "number",
          min: 0,
          step: "any",
          "aria-label": "Your answer",
          oninput,
        }),
        tolerance > 0 && html("span.note", {}, `± ${tolerance} counts as right`),
      );
    const fields = html(
      "fieldset",
      {},
      html("legend", {}, prose(question.text)),
      choices.length ? choices.map(choice) : number(),
    );
    const redraw = () => {
      const { answer, verdict: judged } = this.state[index] ?? {};
      fields.disabled = !!judged;
      for (const input of fields.querySelectorAll("input")) {
        if (choices.length) input.checked = Number(input.value) === answer;
        else input.value = answer ?? "";
      }
    };
    this.predictions.set(index, redraw);
    redraw();
    // Enter leads to the next field, and finally to the button that runs the scenario.
    const onkeydown = (event) => {
      if (event.key !== "Enter" || !event.target.matches("input")) return;
      event.preventDefault();
      element.nextElementSibling?.querySelector("input, button.main")?.focus();
    };
    const element = html("section.activity", { onkeydown }, heading("Predict"), fields);
    const later = this.item.blocks.slice(index + 1);
    if (later.some((block) => block.type === "watch" && block.experiment === experiment)) {
      return element;
    }
    return html("div", {}, element, this.#watch({ experiment, captions: [] }, index));
  }

  #watch({ experiment: name, captions }, index) {
    const { jobs, screen } = this.page;
    const list = html("ol.scenes");
    const status = html("div", { role: "status" });
    const outcome = html("div", { role: "status" }, this.#verdicts(name, index));
    const isSolution = this.item.blocks.some((b) => b.type === "task" && b.experiment === name);
    let result;
    let scenes;
    const select = (at) => {
      screen.show(this.side, [result.story], result.experiment);
      for (const each of this.body.querySelectorAll(".scene")) each.ariaCurrent = null;
      if (!scenes[at]) return;
      list.children[at].firstChild.ariaCurrent = true;
      if (scenes[at].event === null) screen.viewer.seek(scenes[at].time);
      else screen.viewer.select(result.story.events[scenes[at].event]);
      // A small screen shows only a part of the stage, which should be the part that acts.
      const acting = this.side.querySelector(".halo")?.getBoundingClientRect();
      const limit = this.side.querySelector("nav").getBoundingClientRect().top;
      if (acting)
        this.side.scrollTop += Math.max(0, acting.bottom - limit) + Math.min(0, acting.top);
    };
    const onkeydown = (event) => {
      const at = [...list.children].indexOf(event.currentTarget.parentNode);
      const next = list.children[at + { ArrowUp: -1, ArrowDown: 1 }[event.key]]?.firstChild;
      if (!next) return;
      event.preventDefault();
      next.focus();
      next.click();
    };
    const addScene = ({ time, sentence, caption }) => {
      const at = list.children.length;
      const content = [
        html("span.time", {}, clock(time)),
        html("strong", {}, sentence),
        html("span", {}, prose(captions[caption].text)),
      ];
      const scene = html("button.scene", { onclick: () => select(at), onkeydown }, content);
      list.append(html("li", {}, scene));
    };
    const advance = () => {
      const at = list.children.length;
      const isRevision = this.state[index]?.isDone;
      scenes.slice(at, isRevision ? undefined : at + 1).forEach(addScene);
      select(at);
      if (list.children.length < scenes.length) {
        fill(button, `Next event (${at + 2} of ${scenes.length})`);
      } else {
        list.children[at]?.firstChild.focus({ preventScroll: true });
        button.remove();
        fill(outcome, harms(result.story), this.#verdicts(name, index));
        this.#finish(index);
      }
      reveal(isRevision ? list : outcome);
    };
    const start = async (request) => {
      result = await this.#run(request, name, index);
      scenes = result.scenes.filter((scene) => scene.block === index && captions.length > 0);
      advance();
    };
    const first = isSolution ? "Run the solution" : "Run the scenario";
    const label = this.state[index]?.isDone ? "Watch again" : first;
    const onclick = () => (result ? advance() : jobs.run(status, start));
    const button = control(label, onclick, { class: label === first ? "main" : undefined });
    if (label === first) fill(outcome);
    return html("section.activity", {}, heading("Watch"), list, button, status, outcome);
  }

  #task({ base, question, hint, solution }, index) {
    const { jobs, screen } = this.page;
    const { kind, number } = this.item;
    const status = html("div", { role: "status" });
    const outcome = html("div", { role: "status" });
    const help = html("div", { role: "status" });
    const showHint = () => fill(help, verdict("neutral", "Hint:", prose(hint)));
    const showSolution = () => fill(help, html("p.note", {}, "One solution:"), listing(solution));
    const attempt = async (request) => {
      fill(outcome);
      const text = input.value;
      const tried = await request({ type: "attempt", kind, number, block: index, text });
      if (tried.story) screen.show(this.side, [{ ...tried.story, title: "Your attempt" }]);
      if (tried.is_solved) {
        fill(outcome, harms(tried.story), verdict("right", "Solved."));
        showSolution();
        this.#finish(index);
      } else {
        fill(outcome, harms(tried.story), verdict("wrong", "Not yet:", tried.problem));
      }
      reveal(outcome);
    };
    const run = () => jobs.run(status, attempt);
    const input = html("textarea.answer-lines", {
      "aria-label": "Your lines",
      rows: 2,
      spellcheck: false,
      autocapitalize: "off",
      oninput: () => this.#record(index, { text: input.value }),
      onkeydown: (event) => {
        if (event.key !== "Enter" || event.shiftKey || event.isComposing) return;
        event.preventDefault();
        run();
      },
    });
    input.value = this.state[index]?.text ?? "";
    const giveUp = () => {
      showSolution();
      this.#finish(index);
    };
    return html(
      "section.activity",
      {},
      heading("Your turn"),
      html("p", {}, prose(question)),
      this.#wholeScenario(base, `Your lines are added to the scenario “${base}”`),
      input,
      html("p.note", {}, "Enter runs it. Shift+Enter begins another line."),
      html(
        "div.row",
        {},
        control("Try it", run, { class: "main" }),
        hint.length > 0 && control("Hint", showHint),
        control("Solution", giveUp),
      ),
      status,
      outcome,
      help,
    );
  }

  #compare({ experiments: names, rows, simulator_only: limitation }, index) {
    const { jobs, screen } = this.page;
    const status = html("div", { role: "status" });
    const table = html("div");
    const place = html("div.wide");
    const compare = async (request) => {
      const results = [];
      for (const name of names) results.push(await this.#run(request, name, index));
      const cells = ({ measure }) => results.map(({ values }) => html("td", {}, values[measure]));
      const row = (each) => html("tr", {}, html("th", { scope: "row" }, each.label), cells(each));
      const head = html(
        "tr",
        {},
        html("td"),
        names.map((name) => html("th", {}, name)),
      );
      fill(table, html("table", {}, head, rows.map(row)));
      // The viewer labels each run with the first line in which their scenarios differ.
      const labeled = ({ story }, at) => {
        const scenario = story.scenario.replace(/^title .*/, `title ${names[at]}`);
        return { ...story, title: this.item.title, scenario };
      };
      screen.show(place, results.map(labeled), results[0].experiment);
      this.#finish(index);
      reveal(table, "start");
    };
    const button = control("Run both", () => jobs.run(status, compare), { class: "main" });
    const note = limitation && html("p.note", {}, `Only the simulator shows this: ${limitation}`);
    const box = html("section.activity", {}, heading("Compare"), button, status, table, note);
    return html("div.comparison", {}, box, place);
  }
}

const heading = (text) => html("h3", {}, text);

/** List the outages, losses, cache statistics and broken guarantees of a run, if there was a run. */
function harms(story) {
  const isHarm = ({ kind }) => ["outage", "loss-total", "cache", "broken-guarantee"].includes(kind);
  const lines = story?.summary.filter(isHarm) ?? [];
  return html(
    "ul.harms",
    {},
    lines.map((line) => html("li", {}, line.text)),
  );
}

function reading({ code, docs }) {
  const source = (each) => {
    const onclick = () => showCode(each);
    const button = html("button.rule", { onclick }, html("code", {}, each.name));
    return html("li", {}, button, ": ", prose(each.note));
  };
  const page = ({ target, note }) => {
    const publisher = target.startsWith("https://redis.io/") ? "Redis documentation: " : "";
    return html("li", {}, publisher, link(target, prose(note)));
  };
  return html("ul", {}, code.map(source), docs.map(page));
}
