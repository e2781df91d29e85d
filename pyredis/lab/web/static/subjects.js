// Leads the eye on a stage that has been drawn: marks what a caption speaks of, and fades the rest.
//
// The drawing names its elements. A card has `data-card`, a part of a card or of the stage has
// `data-part`, and an arrow or its label has `data-ends`. The last two are lists of words.

import { svg } from "./dom.js";

/**
 * What a caption speaks of; see course/captions.py. A value is "" if it does not apply.
 * @typedef {{ node: string, part: string, item: string }} Subject
 */

const MARGIN = 4; // around a marked part

/** Return the word in `data-part` that stands for a subject, such as "entry.2". */
export const partName = ({ part, item }) => (item ? `${part}.${item}` : part);

/** Return the elements of a drawing that show a subject. */
export function elementsOf(drawing, subject) {
  const { node, part, item } = subject;
  const has = (name, word) => `[data-${name}~="${CSS.escape(word)}"]`;
  const ends = CSS.escape(`${node} ${item}`);
  if (part === "link") return [...drawing.querySelectorAll(`[data-ends="${ends}"]`)];
  if (!node) return [...drawing.querySelectorAll(`${has("part", part)}:not([data-card] *)`)];
  const inner = part && has("part", partName(subject));
  return [...drawing.querySelectorAll(`${has("card", node)} ${inner}`)];
}

/** Mark the subjects in a drawing that is on the page. @param {Subject[]} subjects */
export function markSubjects(drawing, subjects) {
  const marked = new Set(subjects.flatMap((subject) => elementsOf(drawing, subject)));
  for (const element of marked) {
    element.classList.add("marked");
    if (element.parentNode.closest("[data-card]")) highlight(element);
  }
  if (subjects.some(({ part }) => part === "entry")) {
    for (const entry of drawing.querySelectorAll(".entry.large:not(.marked[data-part] *)")) {
      entry.classList.add("receded");
    }
  }
  const names = subjects.flatMap(({ node, part, item }) => (part === "link" ? [node, item] : node));
  const cards = [...drawing.querySelectorAll("[data-card]")];
  const lit = cards.filter((card) => marked.has(card) || names.includes(card.dataset.card));
  // A caption about a wall, the slots or the timeline alone concerns all nodes.
  if (!lit.length && !subjects.some(({ part }) => ["history", "calls"].includes(part))) return;
  const isLit = (name) => lit.some((card) => card.dataset.card === name);
  for (const card of cards) card.classList.toggle("receded", !lit.includes(card));
  for (const link of drawing.querySelectorAll("[data-ends]:not(.marked)")) {
    const ends = link.dataset.ends.split(" ");
    const isOfEvent = link.matches(".message, .subject, :has(> .subject)");
    const isWanted = isOfEvent ? ends.some(isLit) : ends.every(isLit);
    // Heartbeats, and the messages of other nodes, would only distract.
    if (link.matches(isWanted ? "circle" : ".faint, .packet")) link.remove();
    else link.classList.toggle("receded", !isWanted);
  }
}

/** Put a box behind a part of a card. */
function highlight(element) {
  const { x, y, width, height } = element.getBBox();
  const marginY =
    element.matches(".line, .timer") || element.querySelector(".frame, .tag") ? 1.5 : MARGIN;
  const box = svg("rect.highlight", {
    x: x - MARGIN,
    y: y - marginY,
    width: width + 2 * MARGIN,
    height: height + 2 * marginY,
    rx: 6,
    transform: element.getAttribute("transform"),
  });
  const row = element.closest(".stream");
  if (row) row.prepend(box);
  else element.before(box);
}
