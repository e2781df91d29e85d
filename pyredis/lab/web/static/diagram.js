// The space-time diagram: a line for each node, with time running down, and messages as arrows.
//
// Each event and each arrival has a row of its own, so the order is exact and the distances are not.

import { clamp, clock, fill, fit, html, svg, textWidth, zoom } from "./dom.js";
import { appearance } from "./run.js";
import { arrow, pill, pillWidth, SYMBOLS, TEXT, translate } from "./shapes.js";

const EVENTS_MAX = 60;
const LAST_EVENTS = 14;
const BOOKKEEPING = ["EpochAdvanced", "FailoverStateChanged"];
const TOP = 58;
const ROW = 23;
const ARRIVAL_ROW = 11;
const LEFT = 92;
const NARROWEST = 760; // a narrower window scrolls

export class Diagram {
  constructor(run, onEvent) {
    this.run = run;
    this.onEvent = onEvent;
    this.drawing = svg("svg", { role: "group", "aria-label": "Messages" });
    this.element = html("div.diagram", {}, this.drawing);
  }

  /** Draw the causes of `event`, or without one the part of the axis' interval around `time`. */
  draw({ time, event }, axis) {
    const { run } = this;
    const isShown = (each) =>
      (each.major || each.type === "message" || each.rule?.startsWith("Vote")) &&
      axis.from <= each.time &&
      each.time <= axis.until;
    const isTold = (each) => each === event || !BOOKKEEPING.includes(each.rule);
    // Selecting a row of the diagram keeps the diagram.
    if (!event || event !== this.clicked) {
      const all = event ? this.#leadUp(event).filter(isTold) : run.story.events.filter(isShown);
      const next = event ? all.length : all.filter((each) => each.time < time).length;
      const first = clamp(next - 3, 0, Math.max(0, all.length - EVENTS_MAX));
      this.events = all.slice(first, first + EVENTS_MAX);
      this.subject = event
        ? `What led to this: ${event.text}`
        : `Messages from ${clock(axis.from, 4)} to ${clock(axis.until, 4)}`;
      if (this.events.length < all.length) this.subject += ` (${EVENTS_MAX} of ${all.length})`;
    }
    this.#render(this.events, event);
  }

  /** Return the causes of an event in their order. A failed check has the last messages instead. */
  #leadUp(event) {
    if (event.type !== "violation") return this.run.causes(event).toReversed();
    const earlier = this.run.story.events.filter(
      (each) => each.id <= event.id && (each.major || each.type === "message"),
    );
    // The message that has just arrived may have been sent long before.
    return earlier.filter(
      (each, at) => at >= earlier.length - LAST_EVENTS || each.arrived === event.time,
    );
  }

  #render(events, selected) {
    const { run } = this;
    const involved = new Set(events.flatMap((each) => [each.node, each.to]));
    const names = [...run.names("client"), ...run.groups.flat(), ...run.names("sentinel")].filter(
      (name) => involved.has(name),
    );
    const width = Math.max(NARROWEST, this.element.clientWidth / zoom(), names.length * 46 + 400);
    const pitch = clamp((width * 0.42) / names.length, 46, 130);
    const x = (name) => LEFT + pitch * (names.indexOf(name) + 0.5);
    const right = LEFT + pitch * names.length + 8;
    const stops = events.flatMap((event) => [
      { event, time: event.time },
      ...(event.arrived ? [{ event, time: event.arrived, isArrival: true }] : []),
    ]);
    let bottom = TOP - ROW;
    // An arrival precedes the reaction to it, which has the same time and a later place in the list.
    for (const stop of stops.sort((a, b) => a.time - b.time)) {
      bottom += stop.isArrival ? ARRIVAL_ROW : ROW;
      stop.y = bottom;
    }
    bottom += ROW;
    const row = ({ event, y }) => {
      const onclick = () => {
        this.clicked = event;
        this.onEvent(event);
      };
      const sentence = fit(event.text, width - right - 10, TEXT, event.major ? 600 : 400);
      const look = `${event.type} ${event.major ? "major" : ""} ${event === selected ? "current" : ""}`;
      return svg(
        "g.moment",
        { class: look, onclick },
        svg("title", {}, event.text),
        svg("rect", { x: 4, y: y - 11, width: width - 8, height: 22, rx: 5 }),
        svg("text.when", { x: LEFT - 6, y: y + 5 }, clock(event.time, 4)),
        names.includes(event.node) &&
          svg("circle", { cx: x(event.node), cy: y, r: event.type === "message" ? 3 : 6 }),
        svg("text.what", { x: right, y: y + 5 }, sentence),
      );
    };
    const message = ({ event, y }) => {
      const start = { x: x(event.node), y };
      const arrival = stops.find((stop) => stop.isArrival && stop.event === event);
      if (arrival) return arrow("link sent", [start, { x: x(event.to), y: arrival.y }]);
      const end = { x: (start.x + x(event.to)) / 2, y: y + 8 };
      const cross = svg("path.cut", { d: SYMBOLS.down, transform: translate(end) });
      return [arrow("link broken mutual", [start, end]), cross];
    };
    const line = (name) => {
      const look = (time) => appearance(run.nodes.get(name), run.state(name, time));
      const label = pillWidth(name) < pitch ? name : fit(name, pitch - 18, TEXT, 600);
      const pieces = [{ time: stops[0].time, y: 30 }, ...stops].map(({ time, y }, at) =>
        svg("path.life", { class: look(time), d: `M${x(name)} ${y}V${stops[at]?.y ?? bottom}` }),
      );
      return [pieces, pill(`node ${look(stops[0].time)}`, label, { x: x(name), y: 22 })];
    };
    const starts = stops.filter((stop) => !stop.isArrival);
    const nothing = "No message was recorded here.";
    this.drawing.setAttribute("viewBox", `0 0 ${width} ${bottom + 8}`);
    this.drawing.style.width = `${width * zoom()}px`;
    fill(
      this.drawing,
      names.map(line),
      starts.map(row),
      starts.filter(({ event }) => event.type === "message").map(message),
      !events.length && svg("text", { x: (width - textWidth(nothing, TEXT)) / 2, y: 30 }, nothing),
    );
  }
}
