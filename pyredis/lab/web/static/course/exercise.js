// An exercise: the task, an editor, the grade, and the runs that explain the grade.

import { control, download, NOT_KEPT } from "../app/controls.js";
import { Draft } from "../app/draft.js";
import { Editor } from "../app/editor.js";
import { count, fill, html, patch } from "../dom.js";
import { indentWithKeys } from "./indentation.js";
import { colorPython, link, listing, prose, reveal, verdict } from "./parts.js";
import { load, update, watch } from "./progress.js";

const STUDENT_LINE = /^student .*\n*/m; // of a prediction's template

export class ExercisePage {
  /** `page` is as for a `DocumentPage`. */
  constructor(item, page) {
    this.item = item;
    this.page = page;
    // The task that was `drawn` for a `student` belongs to the text, so Undo restores all three.
    const { text = item.template, student, drawn } = load(item);
    this.draft = new Draft(`exercise/${item.name}`, { text, student, drawn });
    this.listening = new AbortController();
    const isPython = item.file.endsWith(".py");
    const grade = () => page.jobs.run(this.status, this.#grade.bind(this));
    const options = { label: "Your answer", ...(isPython && { color: colorPython }) };
    const onInput = (isReplacement) => this.#type({ text: this.editor.text }, isReplacement);
    this.editor = new Editor(grade, onInput, options);
    if (isPython) indentWithKeys(this.editor.input);
    this.status = html("div", { role: "status" });
    this.outcome = html("div", { role: "status" });
    this.checks = html("div");
    this.place = html("div.wide");
    this.warning = html("p.alert", { role: "status" });
    this.verdict = html("div");
    this.undo = control("Undo", () => this.#travel(-1));
    this.redo = control("Redo", () => this.#travel(1));
    const keys = ["Ctrl+Enter grades.", isPython && " Tab indents; Esc, Tab leaves the editor."];
    const lesson = item.lesson > 0 && link(`#lesson/${item.lesson}`, `lesson ${item.lesson}`);
    const task = html(
      "div",
      {},
      item.is_personal && this.#nameField(),
      prose(item.task),
      lesson && html("p.note", {}, "This exercise follows ", lesson, "."),
    );
    this.scenario = item.is_personal && [...task.querySelectorAll("pre")].at(-1);
    this.usualScenario = this.scenario;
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
        [this.undo, this.redo],
        control("Reset", () => this.#reset(), { title: "Restore the first text" }),
        control("Save", () => download(item.file, this.editor.text), {
          title: `Download ${item.file}`,
        }),
      ),
      this.warning,
      this.status,
      this.outcome,
      this.checks,
    );
    this.content = [html("div.columns", {}, task, work), this.place, page.footer];
    this.#showDraft();
    this.draft.follow(() => this.#showDraft(), this.listening.signal);
    watch(item, () => this.#describeText(), this.listening.signal);
  }

  close() {
    this.listening.abort();
  }

  #type(changes, isReplacement = false) {
    this.draft.type({ ...this.draft.value, ...changes }, isReplacement);
    update(this.item, { isBegun: true });
    this.#describeText();
  }

  #replace(changes) {
    this.draft.replace({ ...this.draft.value, ...changes });
    this.#showDraft();
  }

  #travel(direction) {
    this.draft.travel(direction);
    this.#showDraft();
  }

  #reset() {
    this.#replace({ text: (this.draft.value.drawn ?? this.item).template });
  }

  #showDraft() {
    const { text, student = "", drawn } = this.draft.value;
    this.editor.text = text;
    this.#describeText();
    if (!this.item.is_personal) return;
    this.student.value = student;
    const scenario = drawn ? listing(drawn.scenario.split("\n")) : this.usualScenario;
    this.scenario.replaceWith(scenario);
    this.scenario = scenario;
  }

  /** Update all that depends on the text. A grade holds only for the text that has got it. */
  #describeText() {
    const { draft, graded } = this;
    const { text } = this.editor;
    const { answerMax } = this.page;
    this.undo.disabled = !draft.has(-1);
    this.redo.disabled = !draft.has(1);
    const tooLong = `Only ${count(answerMax)} characters can be graded, and this text has more.`;
    fill(this.warning, draft.isKept ? text.length > answerMax && tooLong : NOT_KEPT);
    if (!graded) return this.#showEarlierPass(text);
    const { label, look, message } = graded;
    const changed = `This text has changed. The verdict on the earlier one: ${label} `;
    const isCurrent = text === graded.text;
    patch(
      this.verdict,
      isCurrent
        ? verdict(look, label, message)
        : verdict("neutral", "Not graded.", changed, message),
    );
  }

  /** Say that the exercise has been passed, before a reload or in another tab. */
  #showEarlierPass(text) {
    const { isDone, passedText } = load(this.item);
    const content =
      text === passedText
        ? verdict("right", "Passed.", "This text has been graded before.")
        : verdict("neutral", "Not graded.", "You have passed this exercise before.");
    patch(this.outcome, isDone && content);
  }

  /** The parameters of a prediction are drawn for the student's name. */
  #nameField() {
    const oninput = () => this.#type({ student: this.student.value });
    this.student = html("input", { type: "text", oninput });
    const draw = async (request) => {
      const student = this.student.value;
      const drawn = await request({ type: "draw", name: this.item.name, student });
      const { text, drawn: old = this.item } = this.draft.value;
      // Answers stay, and only the name above them changes.
      const [line = ""] = drawn.template.match(STUDENT_LINE) ?? [];
      const renamed = STUDENT_LINE.test(text)
        ? text.replace(STUDENT_LINE, () => line)
        : line + text;
      this.#replace({ student, drawn, text: text === old.template ? drawn.template : renamed });
    };
    const onsubmit = (event) => {
      event.preventDefault();
      this.page.jobs.run(this.status, draw);
    };
    return html(
      "form.row",
      { onsubmit },
      html("label", {}, "Your name, as your lecturer knows it ", this.student),
      html("button.control", { type: "submit" }, "Draw my task"),
    );
  }

  async #grade(request, report) {
    const body = { type: "grade", name: this.item.name, text: this.editor.text };
    this.draft.endVersion();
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
      if (complete) return this.#showGrade(body.text, grade, warnings);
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

  #showGrade(text, grade, warnings) {
    const { passed, message, hint, last_calls: calls, stories } = grade;
    const { screen } = this.page;
    const { file } = this.item;
    if (passed) update(this.item, { isDone: true, passedText: text });
    const isUnclear = grade.graded === false;
    if (isUnclear) fill(this.checks); // A cross would call an answer wrong that may be right.
    const failure = isUnclear ? ["neutral", "Not graded."] : ["wrong", "Not passed."];
    const [look, outcome] = passed ? ["right", "Passed."] : failure;
    this.graded = { text, look, label: outcome, message };
    this.#describeText();
    const show = () => {
      screen.show(this.place, stories);
      reveal(this.place, "start");
      screen.element.focus({ preventScroll: true });
    };
    const label = stories.length > 1 ? "Show both runs" : "Show the run";
    fill(
      this.outcome,
      this.verdict,
      hint && verdict("neutral", "Hint:", hint),
      !isUnclear && html("p.points", {}, `${grade.points} of ${grade.max_points} points`),
      Object.entries(grade.score).map(([name, value]) => html("p", {}, `Score, ${name}: ${value}`)),
      warnings.map((each) => html("p.note", {}, each)),
      stories.length > 0 && html("p", {}, control(`${label} ↓`, show)),
      calls.length > 0 && [html("p.note", {}, "Just before the failure:"), listing(calls)],
    );
    if (stories.length) screen.show(this.place, stories);
    const line = lineNamedIn(message, file);
    if (line && text === this.editor.text) this.editor.mark(line, "wrong");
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
