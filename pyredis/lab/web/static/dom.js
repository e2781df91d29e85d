// Element construction and text formatting. Strings always become text nodes, never markup.

const handlers = new WeakMap(); // of each element, by the type of event

function build(create, selector, attributes, children) {
  const [tag, ...classes] = selector.split(".");
  const element = create(tag);
  handlers.set(element, new Map());
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith("on")) listen(element, name.slice(2), value);
    else if (value !== undefined && value !== null) element.setAttribute(name, value);
  }
  element.classList.add(...classes);
  return fill(element, children);
}

function listen(element, type, handler) {
  handlers.get(element).set(type, handler);
  element.addEventListener(type, dispatch);
}

function dispatch(event) {
  handlers.get(event.currentTarget).get(event.type)?.(event);
}

/** Replace the children of an element. Arrays are flattened and falsy children are skipped. */
export function fill(element, ...children) {
  element.replaceChildren(...children.flat(Infinity).filter(Boolean));
  return element;
}

/**
 * Give an element the same content as `fill` does, but keep the elements that have a counterpart.
 * So the focus, a selection, and whatever the user has opened all stay.
 */
export function patch(element, ...children) {
  const wanted = [...fill(document.createElement("div"), children).childNodes];
  const kindOf = (node) => `${node.nodeName} ${node.className} ${node.dataset?.id}`;
  const surplus = new Map(); // by kind: how many more old nodes than wanted ones are left
  const tally = (node, change) =>
    surplus.set(kindOf(node), (surplus.get(kindOf(node)) ?? 0) + change);
  for (const node of element.childNodes) tally(node, 1);
  for (const node of wanted) tally(node, -1);
  let old = element.firstChild;
  const drop = () => {
    const dropped = old;
    old = old.nextSibling;
    tally(dropped, -1);
    dropped.remove();
  };
  for (const node of wanted) {
    while (old && kindOf(old) !== kindOf(node) && surplus.get(kindOf(old)) > 0) drop();
    if (old && kindOf(old) === kindOf(node)) {
      assimilate(old, node);
      old = old.nextSibling;
    } else {
      tally(node, 1);
      element.insertBefore(node, old);
    }
  }
  while (old) drop();
  return element;
}

/** Make a node equal to another one of its kind, except that it stays open if it is. */
function assimilate(node, model) {
  if (node instanceof Text) {
    if (node.data !== model.data) node.data = model.data;
    return;
  }
  for (const name of new Set([...node.getAttributeNames(), ...model.getAttributeNames()])) {
    const value = model.getAttribute(name);
    if (name === "open" || value === node.getAttribute(name)) continue;
    if (name === "style")
      node.style.cssText = model.style.cssText; // The policy forbids the attribute.
    else if (value === null) node.removeAttribute(name);
    else node.setAttribute(name, value);
  }
  handlers.set(node, new Map());
  for (const [type, handler] of handlers.get(model)) listen(node, type, handler);
  patch(node, [...model.childNodes]);
}

/** Create an HTML element, such as `html("button.tab", { onclick }, "Why?")`. */
export function html(selector, attributes = {}, ...children) {
  return build((tag) => document.createElement(tag), selector, attributes, children);
}

/** Create an SVG element; the arguments are those of `html`. */
export function svg(selector, attributes = {}, ...children) {
  const create = (tag) => document.createElementNS("http://www.w3.org/2000/svg", tag);
  return build(create, selector, attributes, children);
}

/** Return the pixels per drawing unit. Drawings grow with the root font size. */
export function zoom() {
  return parseFloat(getComputedStyle(document.documentElement).fontSize) / 14;
}

const ruler = document.createElement("canvas").getContext("2d");
const { fontFamily } = getComputedStyle(document.documentElement);

export function textWidth(text, size, weight = 400) {
  ruler.font = `${weight} ${size}px ${fontFamily}`;
  return ruler.measureText(text).width;
}

/** Shorten a text with an ellipsis until it fits the width. */
export function fit(text, width, size, weight) {
  if (textWidth(text, size, weight) <= width) return text;
  let kept = text.slice(0, width / 2);
  while (kept && textWidth(`${kept}…`, size, weight) > width) kept = kept.slice(0, -1);
  return `${kept}…`;
}

/** Break a text at its spaces into lines that fit the width. A longer word has a line of its own. */
export function wrap(text, width, size, weight) {
  const [first, ...words] = text.split(" ");
  const lines = [first];
  for (const word of words) {
    const longer = `${lines.at(-1)} ${word}`;
    if (textWidth(longer, size, weight) <= width) lines[lines.length - 1] = longer;
    else lines.push(word);
  }
  return lines;
}

export const clamp = (value, low, high) => Math.max(low, Math.min(high, value));

export const count = (number) => number.toLocaleString("en-US");

/** Format a number with its noun, such as "2 writes". */
export const counted = (number, noun) => `${count(number)} ${noun}${number === 1 ? "" : "s"}`;

/** Return a sentence in which the names of a run's nodes are tags. */
export function tagged(sentence, run) {
  return sentence.split(/(\w+(?:[-']\w+)*)/).map((word, at, parts) => {
    // Between two words, "a" may be the article.
    const isArticle = word === "a" && parts[at - 1] && parts[at + 1] === " ";
    const type = at % 2 && !isArticle && run.nodes.get(word)?.type;
    return type ? html("span.name-tag", { class: type }, word) : word;
  });
}

export const shortId = (replid) => `ID ${replid.slice(0, 4)}`;

/** Format ranges of slots, such as "0, 7–9". */
export const slotRanges = (ranges) =>
  ranges.map(([first, last]) => (first === last ? first : `${first}–${last}`)).join(", ");

/**
 * Name ranges of slots, such as "slot 0" or "slots 7–9, …".
 * @param {number[][]} ranges
 */
export function namedSlots([[first, last], more]) {
  if (first === last && !more) return `slot ${first}`;
  return `slots ${slotRanges([[first, last]])}${more ? ", …" : ""}`;
}

/** Format a point in time, given in microseconds. */
export const clock = (us, digits = 3) => `${(us / 1e6).toFixed(digits)} s`;

/** Format a duration in microseconds with a number of significant digits. */
export function duration(us, digits = 3) {
  const [value, unit] = us >= 1e6 ? [us / 1e6, "s"] : [us / 1e3, "ms"];
  return `${Number(value.toPrecision(digits))} ${unit}`;
}
