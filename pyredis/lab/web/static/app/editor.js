// The scenario editor: a transparent text area on top of the same text with colors and numbers.

import { fill, html } from "../dom.js";

export class Editor {
  /**
   * `onRun()` is called for Ctrl+Enter, and `onInput(isReplacement)` after each change by the user.
   * A replacement has removed a selection. `color(text)` returns the content of each line.
   */
  constructor(onRun, onInput, { label = "Scenario", color = colorScenario } = {}) {
    let isReplacement = false;
    this.color = color;
    this.lines = html("pre", { "aria-hidden": true });
    this.input = html("textarea", {
      "aria-label": label,
      spellcheck: false,
      autocapitalize: "off",
      onbeforeinput: () => (isReplacement = this.input.selectionStart < this.input.selectionEnd),
      oninput: () => {
        this.mark();
        onInput(isReplacement);
      },
      onkeydown: ({ key, ctrlKey, metaKey }) => key === "Enter" && (ctrlKey || metaKey) && onRun(),
    });
    this.element = html("div.editor", {}, html("div", {}, this.lines, this.input));
  }

  get text() {
    return this.input.value;
  }

  set text(text) {
    if (text !== this.text) this.input.value = text;
    this.mark();
  }

  /** Redraw the text, and highlight one line with a class: "added" or "wrong". */
  mark(number, look) {
    const lines = this.color(this.text).map((content, index) => {
      const attributes = { "data-line": index + 1, class: index + 1 === number ? look : undefined };
      return html("div", attributes, content);
    });
    fill(this.lines, lines);
    const line = lines[number - 1];
    if (look === "wrong") line?.scrollIntoView({ block: "nearest" });
    // On a phone the editor is below the picture, which an added line must not push out of view.
    else if (line) this.element.scrollTop = line.offsetTop - this.element.clientHeight / 2;
  }
}

const colorScenario = (text) => text.split("\n").map(colored);

function colored(line) {
  const [, keyword, rest, comment] = line.match(/^(\s*[a-z]*)((?:"[^"]*"|[^#])*)(.*)$/s);
  const look = /^\s*(at|every|faults)$/.test(keyword) ? "span.step" : "span.keyword";
  return [html(look, {}, keyword), rest, html("span.comment", {}, comment)];
}
