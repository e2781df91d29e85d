// What stands beside the picture of a lesson: choices, verdicts, a task, numbers and references.

import { control } from "../app/controls.js";
import { clock, fill, html } from "../dom.js";
import { link, listing, prose, reveal, showCode, verdict } from "./parts.js";

/**
 * Return the fields of a prediction. An `answer` that `isFinal` cannot be changed. `onAnswer` gets
 * the index of a choice as `answer`, or a number as it was `typed`, which only Python reads.
 */
export function answerForm({ choices, tolerance }, saved, { onAnswer, onSubmit }) {
  const { answer, typed, isFinal } = saved;
  const oninput = ({ target }) => onAnswer({ answer: Number(target.value) });
  const choice = ({ text }, value) => {
    const checked = value === answer ? "" : undefined;
    return html(
      "label.choice",
      {},
      html("input", { type: "radio", name: "choice", value, checked, oninput }),
      html("span", {}, prose(text)),
    );
  };
  const problem = html("div.unread", { id: "unread", role: "alert" });
  // A field of the type "number" would drop the comma of "2,5", depending on the browser's language.
  const field = html("input", {
    inputmode: "decimal",
    autocomplete: "off",
    value: typed ?? answer,
    "aria-label": "Your answer",
    "aria-describedby": "unread",
    placeholder: "number",
    oninput: () => {
      fill(problem);
      onAnswer({ answer: undefined, typed: field.value.trim() || undefined });
    },
  });
  const number = html(
    "label.number",
    {},
    field,
    tolerance > 0 && html("span.note", {}, `± ${tolerance} counts as right`),
  );
  const onkeydown = (event) => {
    if (event.key !== "Enter") return;
    event.preventDefault();
    onSubmit();
  };
  return html(
    "fieldset",
    { disabled: isFinal ? "" : undefined, onkeydown },
    html("legend.eyebrow", {}, "Your prediction"),
    choices.length ? choices.map(choice) : [number, problem],
  );
}

/** Say in the form of a prediction why its number has not been submitted. */
export function showUnread(form, problem) {
  form.querySelector("input").focus();
  reveal(fill(form.querySelector(".unread"), verdict("neutral", "Not submitted:", problem)));
}

/** Return the verdict on a prediction. That on a known mistake says why it is one. */
export function judgment({ question, choices, mistakes }, { answer, verdict: judged }) {
  const asked = html("p.note", {}, prose(question.text));
  const right = choices[judged.choice];
  const result = right ? prose(right.text) : judged.answer;
  const shown = html("p", {}, "The run shows: ", html("strong", {}, result));
  if (answer === undefined) return [asked, verdict("neutral", "No prediction.", shown)];
  if (judged.is_right) return [asked, verdict("right", "Right.", shown)];
  const said = choices.length ? ["“", prose(choices[answer].text), "”"] : `${answer}`;
  const mistake = (choices.length ? choices : mistakes)[judged.mistake];
  const why = mistake && html("p", {}, prose(mistake.why));
  return [asked, verdict("wrong", "Wrong.", "You said ", said, ".", why, shown)];
}

/**
 * Return a task's scenario with a field for more lines, which shows `draft`, until `signal` is
 * aborted. `onTry(request, text)` is run as one of `jobs`, and returns the response to "attempt".
 */
export function taskForm({ hint, solution }, scenario, draft, { jobs, signal, onTry }) {
  const status = html("div", { role: "status" });
  const outcome = html("div", { role: "status" });
  const tell = (...content) => reveal(fill(outcome, content));
  const oneSolution = [html("p.note", {}, "One solution:"), listing(solution)];
  const changed = () => verdict("neutral", "Not tried:", "the lines have changed since the run.");
  const onChange = () => outcome.querySelector(".verdict.right")?.replaceWith(changed());
  const showDraft = () => {
    input.value = draft.value;
    onChange();
  };
  const attempt = async (request) => {
    fill(outcome);
    const text = input.value;
    draft.endVersion();
    const {
      is_solved: isSolved,
      problem,
      story,
      is_prolonged: isProlonged,
    } = await onTry(request, text);
    const overtime =
      isProlonged &&
      html("p.note", {}, `To show the result, the run went on until ${clock(story.end, 1)}.`);
    if (input.value !== text) tell(changed());
    else if (isSolved) tell(verdict("right", "Solved."), harms(story), overtime, oneSolution);
    else if (!story) tell(verdict("neutral", "Not run:", problem));
    else tell(verdict("wrong", "Not yet:", problem), harms(story), overtime);
  };
  const run = () => jobs.run(status, attempt);
  const input = html("textarea.answer-lines", {
    "aria-label": "Your lines",
    placeholder: "Add your lines here",
    rows: 2,
    spellcheck: false,
    autocapitalize: "off",
    oninput: () => {
      draft.type(input.value);
      onChange();
    },
    onkeydown: (event) => {
      if (event.key !== "Enter" || event.shiftKey || event.isComposing) return;
      event.preventDefault();
      run();
    },
  });
  showDraft();
  draft.follow(showDraft, signal);
  return [
    html("p.eyebrow", {}, "Your turn"),
    html(
      "div.given",
      { tabindex: 0, role: "group", "aria-label": "Scenario" },
      scenarioListing(scenario),
    ),
    input,
    html("p.note", {}, "Enter runs the scenario. Shift+Enter begins another line."),
    html(
      "div.row",
      {},
      control("Try it", run, { class: "main" }),
      hint.length > 0 && control("Hint", () => tell(verdict("neutral", "Hint:", prose(hint)))),
      control("Solution", () => tell(oneSolution)),
    ),
    status,
    outcome,
  ];
}

/** Return the lines of an experiment, and the safeguards that it lacks. */
export function scenarioListing({ text, without }) {
  const lacking = without.map((name) => `# without the safeguard ${name}`);
  return listing([...lacking, ...text.trimEnd().split("\n")]);
}

/** List the outages, losses and cache statistics of a run. */
function harms(story) {
  const isHarm = ({ kind }) => ["outage", "loss-total", "open", "cache"].includes(kind);
  const lines = story.summary.filter(isHarm);
  const items = lines.map((line) => html("li", {}, line.text));
  return html("ul.harms", {}, items);
}

/** Return what is shown in place of a lesson's text about a run that contradicts it. */
export function contradiction({ differences, story }) {
  const isDefect = ({ type, kind }) => type === "violation" && kind === "defect";
  const defect = story.events.find(isDefect);
  const reasons = defect ? [defect.text] : differences;
  const paragraphs = reasons.map((text) => html("p.reason", {}, text));
  const label = "This run differs from the lesson’s,";
  return verdict("neutral", label, "whose text on it is left out.", paragraphs, harms(story));
}

/** Return the table of a comparison, given the responses to "experiment". */
export function comparison({ experiments, rows, simulator_only: limitation }, results) {
  const cells = ({ measure }) => results.map(({ values }) => html("td", {}, values[measure]));
  const row = (each) => html("tr", {}, html("th", { scope: "row" }, each.label), cells(each));
  const names = experiments.map((name) => html("th", {}, name));
  return html(
    "div",
    {},
    html("table", {}, html("tr", {}, html("td"), names), rows.map(row)),
    limitation && html("p.note", {}, `Only the simulator shows this: ${limitation}`),
  );
}

export function reading({ code, docs }) {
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
