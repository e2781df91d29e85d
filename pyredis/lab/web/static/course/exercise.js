// An exercise: the task, an editor, the grade, and the runs that explain the grade.

import { Editor } from "../app/editor.js";
import { count, fill, html } from "../dom.js";
import { indentWithKeys } from "./indentation.js";
import { colorPython, control, link, listing, prose, reveal, verdict } from "./parts.js";
import { load, save } from "./progress.js";

export class ExercisePage {
  /** `page` is as for a `DocumentPage`. */
  constructor(item, page) {
    this.item = item;
    this.page = page;
    this.state = load(item);
    const isPython = item.file.endsWith(".py");
    const grade = () => page.jobs.run(this.status, this.#grade.bind(this));
    const options = { label: "Your answer", ...(isPython && { color: colorPython }) };
    this.editor = new Editor(grade, () => this.#save({ text: this.editor.text }), options);
    this.editor.text = this.state.text ?? item.template;
    if (isPython) indentWithKeys(this.editor.input);
    this.status = html("div", { role: "status" });
    this.outcome = html("div", { role: "status" });
    this.checks = html("div");
    this.place = html("div.wide");
    this.unsaved = html(
      "p.alert",
      { hidden: "" },
      "This browser does not keep your text. Save it.",
    );
    const keys = ["Ctrl+Enter grades.", isPython && " Tab indents; Esc, Tab leaves the editor."];
    const lesson = item.lesson > 0 && link(`#lesson/${item.lesson}`, `lesson ${item.lesson}`);
    const task = html(
      "div",
      {},
      item.is_personal && this.#nameField(),
      prose(item.task),
      lesson && html("p.note", {}, "This exercise follows ", lesson, "."),
    );
    this.task = task;
    if (this.state.drawn) this.#showScenario();
    const work = html(
      "div",
      {},
      html(
        "figure",
        {},
        html("figcaption", {}, html("strong", {}, item.file)),
        this.editor.element,
      ),
      html(
        "div.row.actions",
        {},
        control("Grade", grade, { class: "main" }),
        html("span.note", {}, keys),
        control("Save", () => this.#download(), { title: `Download ${item.file}` }),
        control("Reset", () => this.#reset(), {
          title: "Restore the first text; Ctrl+Z undoes it",
        }),
      ),
      this.unsaved,
      this.status,
      this.outcome,
      this.checks,
    );
    this.content = [html("div.columns", {}, task, work), this.place, page.footer];
  }

  #save(changes) {
    this.unsaved.hidden = save(this.item, Object.assign(this.state, changes));
  }

  /** The parameters of a prediction are drawn for the student's name. */
  #nameField() {
    const input = html("input", { type: "text", value: this.state.student ?? "" });
    const draw = async (request) => {
      const student = input.value;
      const drawn = await request({ type: "draw", name: this.item.name, student });
      this.editor.text = drawn.template;
      this.#save({ student, drawn, text: drawn.template });
      this.#showScenario();
    };
    const onsubmit = (event) => {
      event.preventDefault();
      this.page.jobs.run(this.status, draw);
    };
    return html(
      "form.row",
      { onsubmit },
      html("label", {}, "Your name, as your lecturer knows it ", input),
      html("button.control", { type: "submit" }, "Draw my task"),
    );
  }

  #showScenario() {
    const shown = [...this.task.querySelectorAll("pre")].at(-1);
    shown.replaceWith(listing(this.state.drawn.scenario.split("\n")));
  }

  #reset() {
    this.editor.input.focus();
    this.editor.input.select();
    document.execCommand("insertText", false, (this.state.drawn ?? this.item).template);
  }

  #download() {
    const href = URL.createObjectURL(new Blob([this.editor.text]));
    html("a", { href, download: this.item.file }).click();
    setTimeout(() => URL.revokeObjectURL(href), 60_000);
  }

  async #grade(request, report) {
    const body = { type: "grade", name: this.item.name, text: this.editor.text };
    this.page.screen.hide();
    this.editor.mark();
    fill(this.outcome);
    fill(this.checks);
    reveal(this.status);
    for (;;) {
      const { grade, complete, warnings } = await request(body);
      const { checks, total } = grade;
      fill(
        this.checks,
        html(
          "ul.checks",
          {},
          checks.map((each) => this.#check(each)),
        ),
      );
      if (complete) return this.#showGrade(grade, warnings);
      const hasFailed = checks.length === total && checks.some((each) => !each.passed);
      report([
        html("progress", { max: total, value: checks.length, "aria-label": "Grading" }),
        hasFailed ? "Shrinking the failure…" : `${checks.length} of ${total} checks`,
      ]);
    }
  }

  #check({ name, seed, passed, calls, message, note }) {
    const details = `seed ${seed}${calls ? `, ${count(calls)} call${calls > 1 ? "s" : ""}` : ""}`;
    const notes = [seed > 0 && details, note].filter(Boolean).join(", ");
    const label = passed ? "passed" : "failed";
    return html(
      passed ? "li.right" : "li.wrong",
      { title: message },
      html("span", { role: "img", "aria-label": label }, passed ? "✓" : "✕"),
      html("span", {}, name, " ", html("span.note", {}, notes)),
    );
  }

  #showGrade(grade, warnings) {
    const { passed, message, hint, last_calls: calls, stories } = grade;
    const { screen } = this.page;
    const { file } = this.item;
    if (passed) this.#save({ isDone: true });
    const show = () => {
      screen.show(this.place, stories);
      reveal(this.place, "start");
      screen.element.focus({ preventScroll: true });
    };
    const label = stories.length > 1 ? "Show both runs" : "Show the run";
    fill(
      this.outcome,
      passed ? verdict("right", "Passed.", message) : verdict("wrong", "Not passed.", message),
      hint && verdict("neutral", "Hint:", hint),
      html("p.points", {}, `${grade.points} of ${grade.max_points} points`),
      Object.entries(grade.score).map(([name, value]) => html("p", {}, `Score, ${name}: ${value}`)),
      warnings.map((text) => html("p.note", {}, text)),
      stories.length > 0 && html("p", {}, control(`${label} ↓`, show)),
      calls.length > 0 && [html("p.note", {}, "Just before the failure:"), listing(calls)],
    );
    if (stories.length) screen.show(this.place, stories);
    const line = lineNamedIn(message, file);
    if (line) this.editor.mark(line, "wrong");
    reveal(this.outcome);
  }
}

/**
 * Return N from the place "FILE, line N" in a verdict, or NaN. The process that runs a student's
 * code reports a failure only as text, which names its place as a traceback does.
 */
function lineNamedIn(message, file) {
  const [, rest] = message.split(`${file}, line `);
  return parseInt(rest, 10);
}
