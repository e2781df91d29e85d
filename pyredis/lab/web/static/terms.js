// The definitions of the words on the stage, shown on hover, tap or focus.

import { clamp, fill, html, tagged } from "./dom.js";

// The words of replication. A story brings those of its protocol, which take precedence.
const TERMS = {
  client: "A program that sends commands to a server, and waits for the replies.",
  primary: "The one server that accepts writes. It sends each of them on to its replicas.",
  replica: "A server that keeps a copy of the primary's data. It may be a little behind.",
  acknowledged: "The server has replied that it has made the write. It may have the only copy.",
  write: "A command that changes data. Only a primary accepts it, and sends it on to its replicas.",
  ledger: "The key in which a client of the lab records each of its writes.",
  follows: "This replica gets its writes from that primary, and has not noticed any failure.",
  "syncs with": "This replica has asked its primary for the missing writes, or for all the data.",
  "no link": "This replica has no working connection to its primary, and keeps trying.",
  waits: "The client has had no reply for this long: an outage.",
  idle: "The client has nothing to send at the moment.",
  offset: "How many bytes of the primary's stream of writes this server has.",
  ID: "The replication ID names one history of writes. Each new primary takes a new one.",
  fork: "The point at which a new primary's history left that of the old one.",
  backlog: "The last bytes of the stream, kept for a replica that has missed them.",
  behind: "The primary has writes that this replica has not received.",
  "only here": "No other server has these writes, so they are lost if this one fails.",
  lost: "These writes were acknowledged, and then discarded.",
  discarded: "These writes were acknowledged, and then overwritten with another server's data.",
  failover: "The replacement of a failed primary by one of its replicas.",
  epoch: "The number of an election. Numbers only grow, so the higher one is the newer.",
  vote: "Each voter supports at most one candidate in an epoch, and remembers that on disk.",
  majority: "More than half. Two majorities share a voter, so only one candidate can win.",
  won: "The candidate has received the votes that it needs.",
  election: "A candidate asks for votes, so that exactly one node acts on a failure.",
  timer: "The next deadline of this node. The ring shows the time that is left.",
  down: "The process does not run. A node that only suspects so of another may be wrong.",
  paused: "The process exists, but does nothing, and will go on as if no time had passed.",
  partition: "No message passes between the two sides, although all nodes are running.",
  held: "No message passes in this direction. Messages wait, and arrive later.",
  AOF: "The append-only file: a log of all writes on disk.",
  snapshot: "A file with all data at one moment.",
  WAIT: "After each write, the client waits until this many replicas have it.",
  lease: "A lock or a permission that ends by itself, when the time shown has run out.",
};
const MARGIN = 8;

export class Glossary {
  /**
   * Watch the texts below `root`. `ownTerms(element)` returns those of the element's story. A finger
   * cannot hover, so with `takesTaps` a tap on a term only shows its definition, even on a card.
   */
  constructor(root, ownTerms, takesTaps = true) {
    this.takesTaps = takesTaps;
    this.ownTerms = ownTerms;
    this.own = null; // the story's terms, from which `terms` and `pattern` were made
    this.terms = TERMS;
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

  /** Return a pattern for all terms, with the longer ones first. Plurals match, too. */
  #pattern(own) {
    if (own !== this.own) {
      this.own = own;
      this.terms = { ...TERMS, ...own };
      const words = Object.keys(this.terms).sort((a, b) => b.length - a.length);
      const escaped = words.map((word) => word.replace(/[^\w ]/g, "\\$&"));
      this.pattern = new RegExp(`(?<![\\w-])(${escaped.join("|")})s?(?![\\w-])`, "g");
    }
    return this.pattern;
  }

  #termsIn(text, own) {
    return [...new Set([...text.matchAll(this.#pattern(own))].map((match) => match[1]))];
  }

  /**
   * Return a sentence in which the names of nodes are tags, and terms have their definitions.
   * Each term is marked once; `seen` collects those that have been.
   */
  marked(sentence, run, seen = new Set()) {
    const parts = [];
    let end = 0;
    for (const { 0: word, 1: term, index } of sentence.matchAll(this.#pattern(run.story.terms))) {
      if (seen.has(term)) continue;
      seen.add(term);
      parts.push(tagged(sentence.slice(end, index), run), html("span.term", { tabindex: 0 }, word));
      end = index + word.length;
    }
    return [parts, tagged(sentence.slice(end), run)];
  }

  /** Let each text of a drawing that contains a term show its definition. */
  annotate(drawing) {
    const own = this.ownTerms(drawing);
    for (const text of drawing.querySelectorAll("text")) {
      if (this.#termsIn(text.textContent, own).length) text.classList.add("term");
    }
  }

  #point(event) {
    const term = event.target.closest(".term");
    if (!term) {
      this.tip.remove();
      return;
    }
    if (this.takesTaps && event.type === "pointerdown" && event.pointerType === "touch") {
      event.stopPropagation();
    }
    const entry = (word) => [html("dt", {}, word), html("dd", {}, this.terms[word])];
    const words = this.#termsIn(term.textContent, this.ownTerms(term));
    document.body.append(fill(this.tip, words.map(entry)));
    this.tip.showPopover();
    const box = term.getBoundingClientRect();
    const own = this.tip.getBoundingClientRect();
    const fitsBelow = box.bottom + own.height + 2 * MARGIN < innerHeight;
    this.tip.style.top = `${fitsBelow ? box.bottom + MARGIN : box.top - own.height - MARGIN}px`;
    this.tip.style.left = `${clamp(box.left, MARGIN, innerWidth - own.width - MARGIN)}px`;
  }
}
