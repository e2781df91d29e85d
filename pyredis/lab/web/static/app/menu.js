// The menu of a node on the stage.

import { clamp, fill, html } from "../dom.js";

const GAP = 8;
const HEIGHT_MIN = 120;

export class Menu {
  constructor() {
    const onkeydown = (event) => this.#onKey(event);
    this.element = html("div.menu", { role: "menu", hidden: "", onkeydown });
    const onPointer = ({ target }) => this.element.contains(target) || this.close();
    addEventListener("pointerdown", onPointer, { capture: true });
    addEventListener("resize", () => this.close());
  }

  /**
   * Open the menu beside the element that `anchor()` returns; the stage replaces its elements.
   * `groups` are lists of { label, hint, onChoose }.
   */
  open(anchor, heading, groups) {
    const button = ({ label, hint, onChoose }) => {
      const onclick = ({ detail: clicks }) => {
        this.close();
        if (!clicks) anchor()?.focus(); // chosen by keyboard
        onChoose();
      };
      const attributes = { role: "menuitem", "aria-label": label, onclick };
      return html("button", attributes, html("span", {}, label), html("code", {}, hint));
    };
    const { element } = this;
    const sections = groups.filter((items) => items.length);
    fill(
      element,
      html("p", {}, heading),
      sections.map((items) => html("div", { role: "group" }, items.map(button))),
    );
    this.anchor = anchor;
    element.hidden = false;
    element.style.maxHeight = "";
    const { left, right, top, bottom } = anchor().getBoundingClientRect();
    const { offsetWidth: width, offsetHeight: height } = element;
    const x = right + width + 2 * GAP < innerWidth ? right + GAP : left - width - GAP;
    // Without room at its sides, it avoids the card too: a second tap must not choose an item.
    const y = x >= GAP ? top - GAP : bottom + GAP;
    const isAbove = x < GAP && y + height > innerHeight && top > innerHeight - bottom;
    const room = x >= GAP ? innerHeight : isAbove ? top : innerHeight - bottom;
    const shown = Math.min(height, Math.max(room - 2 * GAP, HEIGHT_MIN));
    element.style.maxHeight = `${shown}px`;
    element.style.left = `${clamp(x < GAP ? left : x, GAP, innerWidth - width - GAP)}px`;
    element.style.top = `${clamp(isAbove ? top - GAP - shown : y, GAP, innerHeight - shown - GAP)}px`;
    // The key or the pointer that opens the menu must neither activate nor defocus an item.
    setTimeout(() => element.querySelector("button").focus());
  }

  close() {
    this.element.hidden = true;
  }

  #onKey(event) {
    const buttons = [...this.element.querySelectorAll("button")];
    const index = buttons.indexOf(document.activeElement);
    const next = { ArrowDown: index + 1, ArrowUp: index - 1, Home: 0, End: -1 }[event.key];
    if (next !== undefined) buttons.at(next % buttons.length).focus();
    else if (event.key === "Escape" || event.key === "Tab") {
      this.close();
      this.anchor()?.focus();
    } else return;
    event.preventDefault();
  }
}
