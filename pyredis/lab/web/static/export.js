// Drawings as SVG files that need no style sheet and no script: one frame, or an animation.

import { textWidth } from "./dom.js";

const DEFAULTS = {
  fill: "",
  "fill-opacity": "1",
  stroke: "none",
  "stroke-width": "1px",
  "stroke-opacity": "1",
  "stroke-dasharray": "none",
  "stroke-linecap": "butt",
  "stroke-linejoin": "miter",
  opacity: "1",
};
const TEXT_DEFAULTS = { "font-size": "14px", "font-weight": "400", "text-anchor": "start" };
const GEOMETRY = /^(x|y|cx|cy|r|rx|d|points|width|height|transform|pathLength)$/;
const CAPTION = { size: 19, line: 25, left: 112, margin: 14 };

// XML has no way to write control characters.
const escape = (text) =>
  text
    .toWellFormed()
    .replace(/[\0-\x1f]/g, " ")
    .replace(/[&<>"]/g, (character) => `&#${character.charCodeAt(0)};`);

/** Convert the result of `color-mix()`, which other programs do not read. */
const plain = (value) =>
  value.replace(/color\(srgb ([^)]*)\)/, (_, parts) => {
    const channels = parts.split(" ").slice(0, 3);
    return `rgb(${channels.map((part) => Math.round(255 * part))})`;
  });

/** Copy an element as { open, close, children }, with its computed style as attributes. */
function copy(element) {
  const { tagName: tag } = element;
  const style = getComputedStyle(element);
  if (tag === "title" || style.display === "none") return [];
  const attributes = [...element.attributes]
    .filter(({ name }) => GEOMETRY.test(name))
    .map(({ name, value }) => [name, value.replace(/(\.\d\d)\d+/g, "$1")]);
  const inherited = tag === "g" ? { opacity: "1" } : DEFAULTS;
  for (const [name, usual] of Object.entries({
    ...inherited,
    ...(tag === "text" && TEXT_DEFAULTS),
  })) {
    const value = style.getPropertyValue(name);
    if (value !== usual) attributes.push([name, plain(value).replaceAll("px", "")]);
  }
  const start = `<${tag}${attributes.map(([name, value]) => ` ${name}="${escape(value)}"`).join("")}>`;
  const open = start + (tag === "text" ? escape(element.textContent) : "");
  return [{ open, close: `</${tag}>`, children: [...element.children].flatMap(copy) }];
}

function wrap(sentence, width) {
  const lines = [""];
  for (const word of sentence.split(" ")) {
    const longer = `${lines.at(-1)} ${word}`.trim();
    if (textWidth(longer, CAPTION.size, 600) <= width) lines[lines.length - 1] = longer;
    else lines.push(word);
  }
  return lines.filter(Boolean);
}

/** Capture a drawing as it is now, with a time and a sentence above it. */
export function capture(drawing, time, sentence) {
  const { width, height } = drawing.viewBox.baseVal;
  const { color, fontFamily } = getComputedStyle(drawing);
  const paper = getComputedStyle(drawing.closest(".pane")).backgroundColor;
  const lines = wrap(sentence, width - CAPTION.left - CAPTION.margin);
  const text = (x, row, content, more) => ({
    open:
      `<text x="${x}" y="${32 + row * CAPTION.line}" font-size="${CAPTION.size}" ` +
      `fill="${color}" ${more}>${escape(content)}`,
    close: "</text>",
    children: [],
  });
  const caption = [
    text(CAPTION.margin, 0, time, 'opacity="0.65"'),
    ...lines.map((line, row) => text(CAPTION.left, row, line, 'font-weight="600"')),
  ];
  const shapes = [...drawing.children].flatMap(copy);
  return { width, height, paper, fontFamily, lines: lines.length, caption, shapes };
}

/**
 * Return the text of an SVG file. With several frames, each of which has its `seconds`, it is an
 * endless animation. A shape that several frames share is written once, and shown in those frames.
 */
export function svgFile(frames, title) {
  const [{ width, height, paper, fontFamily }] = frames;
  const top = 20 + CAPTION.line * Math.max(...frames.map((frame) => frame.lines));
  const starts = [0];
  for (const { seconds = 1 } of frames) starts.push(starts.at(-1) + seconds);
  const total = starts.pop();
  const write = ({ open, close, children, shownIn }, parentCount) => {
    const content = children.map((child) => write(child, shownIn.size)).join("");
    if (shownIn.size === parentCount) return open + content + close;
    const changes = [...starts.keys()].filter(
      (at) => at === 0 || shownIn.has(at) !== shownIn.has(at - 1),
    );
    const values = changes.map((at) => (shownIn.has(at) ? "inline" : "none"));
    const times = changes.map((at) => Number((starts[at] / total).toFixed(4)));
    // A program that does not animate shows the first frame.
    return (
      `<g display="${values[0]}"><animate attributeName="display" calcMode="discrete" ` +
      `dur="${total.toFixed(2)}s" repeatCount="indefinite" values="${values.join(";")}" ` +
      `keyTimes="${times.join(";")}"/>${open}${content}${close}</g>\n`
    );
  };
  const layer = (key) => {
    const merged = [];
    frames.forEach((frame, index) => merge(merged, frame[key], index));
    return merged.map((shape) => write(shape, frames.length)).join("");
  };
  const right = Math.round(width);
  const bottom = Math.round(top + height);
  return (
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${right} ${bottom}" width="${right}" ` +
    `height="${bottom}" font-family="${escape(fontFamily)}" font-size="14">\n` +
    `<title>${escape(title)}</title>\n<rect width="100%" height="100%" rx="10" fill="${paper}"/>\n` +
    `${layer("caption")}<g transform="translate(0 ${top})">${layer("shapes")}</g>\n</svg>\n`
  );
}

/** Add the shapes of the frame `index` to those of earlier frames, in the same order of painting. */
function merge(merged, shapes, index) {
  let next = 0;
  for (const { open, close, children } of shapes) {
    let at = merged.findIndex((each, place) => place >= next && each.open === open);
    if (at < 0) {
      at = next;
      merged.splice(at, 0, { open, close, children: [], shownIn: new Set() });
    }
    merged[at].shownIn.add(index);
    merge(merged[at].children, children, index);
    next = at + 1;
  }
}
