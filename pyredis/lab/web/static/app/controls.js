// Controls that the sandbox, the course and the live page have in common.

import { fill, html } from "../dom.js";

export const NOT_KEPT = "This browser does not keep your text. Save it before you leave the page.";

export const control = (label, onclick, attributes = {}) =>
  html("button.control", { type: "button", onclick, ...attributes }, label);

/**
 * Return a list whose choice has an effect at once. `onChoose(value, isByKeyboard)` is called only
 * for a final choice: a key opens the list, where a browser would select the next option.
 */
export function chooser(label, options, onChoose) {
  let isByKeyboard = false;
  const onkeydown = (event) => {
    isByKeyboard = true;
    const hasModifier = event.ctrlKey || event.metaKey || event.altKey;
    if (hasModifier || !/^(Arrow.*|Page.*|Home|End|\S)$/.test(event.key)) return;
    if (!select.showPicker) return; // Safari opens the list by itself.
    event.preventDefault();
    select.showPicker();
  };
  const onpointerdown = () => (isByKeyboard = false);
  const onchange = () => onChoose(select.value, isByKeyboard);
  const attributes = { "aria-label": label, onkeydown, onpointerdown, onchange };
  const select = html("select.control", attributes, options);
  return select;
}

/** Replace the page by a message, more `content`, and a button that loads the page again. */
export function showProblem(message, ...content) {
  const retry = control("Try again", () => location.reload());
  const alert = html("p", { role: "alert" }, message);
  fill(document.body, html("div.problem", {}, alert, content, retry));
}

/** Offer a text as a file. */
export function download(name, text) {
  const href = URL.createObjectURL(new Blob([text]));
  html("a", { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}
