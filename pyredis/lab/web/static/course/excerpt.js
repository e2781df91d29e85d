// The function that has made a decision, with the values of the run (see excerpts.py).

import { clock, html } from "../dom.js";
import { colorPython } from "./parts.js";

/** Return the elements that show an excerpt. There is none if the server's code has been changed. */
export function decidingCode(excerpt) {
  if (!excerpt) return html("p.note", {}, "This run has not made the decision of the lesson.");
  const { node, time, file, lines, result } = excerpt;
  const hasSkipped = lines.some((line) => !line.has_run);
  return [
    html("p.eyebrow", {}, "The code that decides"),
    html(
      "figure.excerpt",
      {},
      html("figcaption", {}, html("strong", {}, file), `, on ${node} at ${clock(time)}`),
      html("pre", {}, lines.map(row)),
      result && html("div.result", {}, "It returns ", html("mark", {}, result)),
    ),
    hasSkipped && html("p.note", {}, "The hatched lines did not run."),
  ];
}

/** A line that is too long continues below its own indentation, and so do its values. */
function row({ number, text, has_run: hasRun, values }) {
  const statement = text.trimStart();
  const marks = values.map((value) => html("mark", {}, value));
  const element = html(
    hasRun ? "div" : "div.skipped",
    { "data-line": number },
    html("div.statement", {}, colorPython(statement)[0]),
    marks.length > 0 && html("div.values", {}, marks),
  );
  element.style.setProperty("--indent", text.length - statement.length);
  return element;
}
