// The glossary's definitions of marked words, shown on hover, tap or focus.
//
// The author of a sentence or a label says which term it means (see lab/glossary.py). Such an
// element has the class "term", and the anchors of its terms, separated by spaces, in `data-terms`.

import { clamp, fill, html, tagged } from "./dom.js";

const DEFINITIONS = JSON.parse(document.getElementById("glossary").textContent);
const MARGIN = 8;

/** Return words that show the definition of a term. */
export const term = (anchor, ...words) =>
  html("span.term", { tabindex: 0, "data-terms": anchor }, words);

/**
 * Return the sentence of an event or a scene, in which the names of nodes are tags. `terms` has the
 * anchors for the words that its author has marked.
 */
export function markedSentence({ text, terms = {} }, run) {
  const parts = [];
  let rest = text;
  for (const [words, anchor] of Object.entries(terms)) {
    const at = rest.indexOf(words);
    if (at < 0) continue;
    parts.push(tagged(rest.slice(0, at), run), term(anchor, words));
    rest = rest.slice(at + words.length);
  }
  return [parts, tagged(rest, run)];
}

export class Glossary {
  /**
   * Watch the terms below `root`. A finger cannot hover, so with `takesTaps` a tap on a term only
   * shows its definition, even on a card.
   */
  constructor(root, takesTaps = true) {
    this.takesTaps = takesTaps;
    this.tip = html("dl.definitions", { role: "tooltip", popover: "manual" });
    this.listening = new AbortController();
    const options = { signal: this.listening.signal, capture: true };
    for (const type of ["pointerover", "pointerdown", "focusin"]) {
      root.addEventListener(type, (event) => this.#point(event), options);
    }
    root.addEventListener("focusout", () => this.tip.remove(), options);
  }

  remove() {
    this.listening.abort();
    this.tip.remove();
  }

  #point(event) {
    const marked = event.target.closest(".term");
    if (!marked) {
      this.tip.remove();
      return;
    }
    if (this.takesTaps && event.type === "pointerdown" && event.pointerType === "touch") {
      event.stopPropagation();
    }
    const entries = marked.dataset.terms.split(" ").map((anchor) => {
      const { name, text } = DEFINITIONS[anchor];
      return [html("dt", {}, name), html("dd", {}, text)];
    });
    document.body.append(fill(this.tip, entries));
    this.tip.showPopover();
    const box = marked.getBoundingClientRect();
    const own = this.tip.getBoundingClientRect();
    const fitsBelow = box.bottom + own.height + 2 * MARGIN < innerHeight;
    const top = fitsBelow ? box.bottom + MARGIN : box.top - own.height - MARGIN;
    this.tip.style.top = `${Math.max(MARGIN, top)}px`;
    this.tip.style.left = `${clamp(box.left, MARGIN, innerWidth - own.width - MARGIN)}px`;
  }
}
