// Elements that lessons, pitfalls and exercises have in common.

import { control } from "../app/controls.js";
import { fill, html } from "../dom.js";
import { term } from "../terms.js";

const TAGS = /^(blockquote|br|code|em|h[1-6]|hr|li|ol|p|strong|table|tbody|td|th|thead|tr|ul)$/;
const KEYWORDS = (
  "and as assert break class continue def del elif else except finally for from global if import " +
  "in is lambda nonlocal not or pass raise return try while with yield None True False"
).replaceAll(" ", "|");
const PYTHON = new RegExp(
  String.raw`(#.*)|("""[^]*?(?:"""|$)|"(?:\\.|[^"\n])*"|'(?:\\.|[^'\n])*')|\b(${KEYWORDS})\b|\w+|[^]`,
  "g",
);

export function link(href, ...content) {
  const external = href.startsWith("#") ? {} : { target: "_blank", rel: "noreferrer" };
  return html("a", { href, ...external }, content);
}

/** Create the elements of a tree of Markdown (see catalog.py). `decorate` gets all text but code. */
export function prose(tree, decorate = (text) => text) {
  return tree.map((node) => {
    if (typeof node === "string") return decorate(node);
    const [tag, { href, anchor }, children] = node;
    if (tag === "a") return link(href, prose(children));
    if (tag === "term") return term(anchor, prose(children, decorate));
    if (tag === "pre") return listing(children[0].split("\n"));
    if (tag === "code") return html("code", {}, children);
    return html(TAGS.test(tag) ? tag : "span", {}, prose(children, decorate));
  });
}

/** Show lines of a scenario. A comment moves to its own line if it does not fit. */
export function listing(lines) {
  const row = (line) => {
    const [, statement, comment] = line.match(/^(.*?)(?:(?:^|\s+)(#.*))?$/s);
    return html(
      "span",
      {},
      statement && html("span", {}, statement),
      comment && html("span.comment", {}, comment),
    );
  };
  return html("pre.lines", {}, lines.map(row));
}

/** Return the colored content of each line of Python source. */
export function colorPython(text) {
  const lines = [[]];
  for (const [token, comment, string, keyword] of text.matchAll(PYTHON)) {
    const look = (comment && "comment") || (string && "string") || (keyword && "keyword");
    token.split("\n").forEach((part, index) => {
      if (index) lines.push([]);
      lines.at(-1).push(look ? html(`span.${look}`, {}, part) : part);
    });
  }
  return lines;
}

/** Open a dialog with the source of a function or class. */
export function showCode({ file, line, name, text }) {
  const row = (content, index) => html("div", { "data-line": line + index }, content);
  showDialog(name, [
    html("p.note", {}, file),
    html("div.editor", { tabindex: 0 }, html("pre", {}, colorPython(text).map(row))),
  ]);
}

export function showDialog(title, content) {
  const dialog = html(
    "dialog.code",
    { "aria-label": title, onclose: () => dialog.remove() },
    html("p.lead", {}, title),
    content,
    html(
      "footer",
      {},
      control("Close", () => dialog.close()),
    ),
  );
  document.body.append(dialog);
  dialog.showModal();
}

/** A verdict. `look` is "right", "wrong" or "neutral"; the label says the same without color. */
export const verdict = (look, label, ...content) =>
  html(`div.verdict.${look}`, {}, html("strong", {}, label), " ", content);

/** Scroll to an element; by default no further than needed. */
export const reveal = (element, block = "nearest") => element.scrollIntoView({ block });

/** Sends the page's requests. Only one job runs at a time: a new one cancels the previous. */
export class Jobs {
  constructor(backend) {
    this.backend = backend;
  }

  /** Call `task(request, report)`. `status` shows the reports, a Stop button, and any error. */
  async run(status, task) {
    if (this.current?.status === status) return; // a double click must not restart Python
    this.cancel();
    const job = (this.current = { status });
    const onStop = () => {
      this.cancel();
      fill(status, verdict("neutral", "Stopped."));
    };
    const label = html("span", {}, "Running…");
    fill(status, html("div.working", {}, label, control("Stop", onStop)));
    const request = async (body) => {
      const response = await this.backend.request(body);
      if (job !== this.current) throw new Error("canceled");
      return response;
    };
    let problem;
    try {
      await task(request, (text) => fill(label, text));
    } catch ({ message }) {
      problem = verdict("wrong", "Error.", message);
    }
    if (job !== this.current) return;
    this.current = undefined;
    fill(status, problem);
  }

  cancel() {
    if (!this.current) return;
    fill(this.current.status);
    this.current = undefined;
    this.backend.stop?.();
  }
}
