// The stage: nodes, links, timers and messages at one moment.

import { actualCard, believedCard } from "./cards.js";
import {
  clamp,
  duration,
  fill,
  fit,
  html,
  namedSlots,
  slotRanges,
  svg,
  textWidth,
  zoom,
} from "./dom.js";
import { Layout, SLOT_BAND } from "./layout.js";

const SLOTS = 16384;
const CROWD = 8; // above this many messages, only those to the node in focus are drawn
const FEW_LINKS = 4;
const MESSAGE_LENGTH = 50;
const LABEL_LENGTH = 150; // between neighbors, a detour leaves room for the label

// Each look has its own symbol, so that color is never the only signal.
const SYMBOLS = {
  primary: "M0-7.5 2.2-2.6 7.5-2 3.5 1.5 4.7 6.8 0 4-4.7 6.8-3.5 1.5-7.5-2-2.2-2.6Z",
  replica: "M-6-3h9v9h-9ZM-3-6h9v9",
  sentinel: "M-8 0Q0-10 8 0Q0 10-8 0ZM-1.5 0a1.5 1.5 0 1 0 3 0a1.5 1.5 0 1 0-3 0",
  client: "M-6-4-2 0-6 4M1 4h5",
  down: "M-5-5 5 5M5-5-5 5",
  paused: "M-3-5v10M3-5v10",
  unknown: "M-4 0h8",
};

export class Stage {
  constructor(run, onNode) {
    this.run = run;
    this.onNode = onNode;
    this.drawing = svg("svg", { role: "group", "aria-label": "Nodes" });
    this.element = html("div.stage", {}, this.drawing);
  }

  resize() {
    const { clientWidth, clientHeight } = this.element;
    this.layout = new Layout(this.run, clientWidth / zoom(), clientHeight / zoom());
    this.drawing.setAttribute("viewBox", `0 0 ${this.layout.width} ${this.layout.height}`);
  }

  /** Draw the moment `time`. `event` and `node` are highlighted; `observer` limits the view. */
  draw({ time, event, node, observer }) {
    const { run } = this;
    const cardOf = observer ? believedCard : actualCard;
    const cards = run.story.nodes.map((each) => [each.name, cardOf(run, each, time, observer)]);
    const { blocked = [], slow = [] } = observer ? {} : run.state("", time);
    // A few faulty links are drawn one by one. For more, the nodes that they share get tags.
    const isMutual = ([a, b]) => blocked.some(([c, d]) => c === b && d === a);
    const mutual = blocked.filter(isMutual);
    const cuts = mutual.filter(([a, b]) => a < b);
    const isFew = cuts.length <= FEW_LINKS && cuts.length < run.nodes.size - 1;
    const tags = new Map(isFew ? [] : [...minority(mutual)].map((name) => [name, "cut off"]));
    const held = blocked.filter((route) => !isMutual(route));
    const isOpen = ([a, b]) => !blocked.some(([c, d]) => c === a && d === b);
    const directed = withoutTagged([...held, ...slow.filter(isOpen)], tags);
    const hasArrow = (ends) =>
      cards.some(([name, card]) => ends.includes(name) && ends.includes(card.target));
    const moves = observer ? [] : slotMoves(run, time);
    const focused = this.drawing.querySelector(":focus")?.dataset.node;
    fill(
      this.drawing,
      cards.map(([name, card]) => card.target && this.#link(name, card, mutual, directed)),
      isFew && cuts.map((ends) => !hasArrow(ends) && this.#cut(ends, true)),
      directed.map(([from, to, delay]) =>
        this.#labelled(from, to, delay ? "slow" : "broken", delay ? "lag" : "held", fault(delay)),
      ),
      moves.map(({ from, to, label }) => this.#labelled(from, to, "move", "move", label)),
      !observer && this.#traffic(time, event, node),
      cards.map(([name, card]) => {
        const tag = card.tag ?? tags.get(name);
        const isActive =
          event?.node === name || (event?.nodes?.length < 4 && event.nodes.includes(name));
        return this.#card(name, { ...card, tag }, isActive, name === node);
      }),
      run.story.kind === "cluster" && !observer && [this.#slots(time), this.#movingSlots(moves)],
    );
    for (const card of this.drawing.querySelectorAll(".card")) {
      if (card.dataset.node === focused) card.focus();
    }
  }

  #card(name, card, isActive, isSelected) {
    const { x, y, width, height } = this.layout.boxes.get(name);
    const isFlat = height < 40;
    const radius = card.look === "client" ? 15 : card.look === "sentinel" ? 18 : 7;
    const top = isFlat ? 15 : 17;
    const label = fit(name, width - 42, 15, 700);
    const room = width - 48 - textWidth(label, 15, 700);
    const heading = isFlat ? card.lines[0] : { text: card.role };
    const lines = isFlat ? [] : card.lines.slice(0, Math.floor((height - 30) / 16));
    const description = [`${name}: ${card.role}`, ...card.lines.map((line) => line.text), card.tag];
    const attributes = {
      class: `${card.look} ${isSelected ? "selected" : ""}`,
      transform: `translate(${x - width / 2} ${y - height / 2})`,
      role: "button",
      tabindex: 0,
      "data-node": name,
      onpointerdown: () => this.onNode(name),
      onkeydown: ({ key }) => key === "Enter" && this.onNode(name),
    };
    const halo = { x: -4, y: -4, width: width + 8, height: height + 8, rx: radius + 4 };
    return svg(
      "g.card",
      attributes,
      svg("title", {}, description.filter(Boolean).join("\n")),
      isActive && svg("rect.halo", halo),
      svg("rect.body", { width, height, rx: radius }),
      svg("path.symbol", { d: SYMBOLS[card.look], transform: `translate(18 ${top})` }),
      svg("text.name", { x: 31, y: top + 5 }, label),
      svg(
        "text.role",
        { x: width - 11, y: top + 4.5, class: emphasis(heading) },
        textWidth(heading.short ?? heading.text, 12, 600) < room + 6 && fitLine(heading, room),
      ),
      lines.map((line, index) =>
        svg(
          "text",
          { x: 11, y: 38 + 15 * index, class: emphasis(line) },
          fitLine(line, width - 18),
        ),
      ),
      card.bar && offsetBar(card.bar, width, height),
      card.timer && timerRing(card.timer, width, height, card.tag),
      card.tag && pill("tag", card.tag, { x: 8 + pillWidth(card.tag) / 2, y: -3 }),
    );
  }

  /** Draw a client's connection, or the replication stream from a primary to its replica. */
  #link(name, card, blocked, directed) {
    const ends = card.look === "client" ? [name, card.target] : [card.target, name];
    const points = this.layout.route(...ends);
    const isCut = blocked.some((pair) => pair.every((end) => ends.includes(end)));
    if (isCut) return this.#cut(ends);
    if (directed.some(([from, to]) => from === ends[0] && to === ends[1])) return null;
    return arrow(`link ${card.broken ? "broken" : card.look}`, points);
  }

  #cut(ends, isMutual = false) {
    const points = this.layout.route(...ends);
    const middle = points[points.length >> 1];
    return [
      arrow(isMutual ? "link broken mutual" : "link broken", points),
      middle && svg("path.cut", { d: SYMBOLS.down, transform: translate(middle) }),
    ];
  }

  /** Draw an arrow with a label; `look` and `labelLook` are their classes. */
  #labelled(from, to, look, labelLook, label) {
    const { layout } = this;
    const direct = layout.route(from, to);
    const width = pillWidth(label);
    const points = layout.placeLabel(direct, width) ? direct : layout.route(from, to, LABEL_LENGTH);
    const place = layout.placeLabel(points, width) ?? points[points.length >> 1];
    return [arrow(`link ${look}`, points), place && pill(labelLook, label, place)];
  }

  /** Draw what is in transit, and the message that the selected event is or reacts to. */
  #traffic(time, event, node) {
    const { run, layout } = this;
    const subject =
      event &&
      run
        .causes(event)
        .slice(0, 2)
        .find((each) => each.type === "message");
    // Heartbeats would distract from a selected event, and a broadcast would hide everything else.
    const all = run.inTransit(time).filter((each) => each.message || !event);
    const focus = node ?? event?.node;
    const shown = all.length > CROWD ? all.filter((each) => each.to === focus) : all;
    const drawn = shown.map(({ from, to, progress, message }) => {
      const points = layout.route(from, to, MESSAGE_LENGTH);
      const point = points[Math.floor(progress * points.length)];
      const dot = point && svg("circle.packet", { cx: point.x, cy: point.y, r: message ? 4 : 2.5 });
      return [message && arrow("link faint", points), dot];
    });
    if (shown.length < all.length) {
      const note = `${all.length - shown.length} more messages in transit`;
      drawn.push(svg("text.overflow", { x: 8, y: 12 }, note));
    }
    if (!subject) return drawn;
    const points = layout.route(subject.node, subject.to, MESSAGE_LENGTH);
    const request = run.story.events[subject.reply_to];
    const label = request ? `reply to ${request.name}` : subject.name;
    const place = layout.placeLabel(points, pillWidth(label));
    return [drawn, arrow("link message", points), place && pill("subject", label, place)];
  }

  /** Draw the slot ranges that the nodes claim, as one band. */
  #slots(time) {
    const width = this.layout.width - 28;
    const y = this.layout.height - SLOT_BAND + 2;
    const claims = this.run.names("data").flatMap((name) => {
      const { slots = [], status, config_epoch: epoch } = this.run.state(name, time);
      return slots.map(([first, last]) => ({ name, status, epoch, first, last }));
    });
    // As in the protocol, the claim with the highest config epoch wins: it is drawn last.
    claims.sort((a, b) => a.epoch - b.epoch);
    return claims.map(({ name, status, first, last }, index) => {
      const box = { x: 14 + (width * first) / SLOTS, y, height: 20, rx: 3 };
      box.width = clamp((width * (last - first + 1)) / SLOTS - 2, 6, width);
      const middle = (first + last) / 2;
      const isCovered = claims.slice(index + 1).some((c) => c.first <= middle && middle <= c.last);
      const owner = status === "up" ? name : `${name} ${status}`;
      const range = slotRanges([[first, last]]);
      const all = slotRanges(this.run.state(name, time).slots);
      const texts = [`${owner}: slots ${all}`, `${owner}: ${all}`, `${owner}: ${range}`, owner];
      const label = !isCovered && texts.find((text) => textWidth(text, 12) < box.width - 8);
      return svg(
        status === "up" ? "g.slots" : "g.slots.unserved",
        {},
        svg("title", {}, texts[2]),
        svg("rect", box),
        label && svg("text", { x: box.x + box.width / 2, y: y + 14 }, label),
      );
    });
  }

  /** Mark the moving slots at the top edge of the band. */
  #movingSlots(moves) {
    const scale = (this.layout.width - 28) / SLOTS;
    const y = this.layout.height - SLOT_BAND - 2;
    return moves.flatMap(({ ranges }) =>
      ranges.map(([first, last]) => {
        const width = Math.max(8, scale * (last - first + 1));
        return svg("rect.move", { x: 14 + scale * first, y, width, height: 8, rx: 2 });
      }),
    );
  }
}

/** Return the migrations that a running node takes part in, one for each source and target. */
function slotMoves(run, time) {
  const moves = new Map();
  for (const name of run.names("data")) {
    const { status, migrating = [], importing = [] } = run.state(name, time);
    const own = [
      ...migrating.map(([first, last, to]) => [name, to, first, last]),
      ...importing.map(([first, last, from]) => [from, name, first, last]),
    ];
    for (const [from, to, ...range] of status === "down" ? [] : own) {
      const key = `${from} ${to}`;
      if (!moves.has(key)) moves.set(key, { from, to, ranges: new Map() });
      moves.get(key).ranges.set(`${range}`, range);
    }
  }
  return [...moves.values()].map(({ from, to, ranges: known }) => {
    const ranges = [...known.values()];
    return { from, to, ranges, label: namedSlots(ranges) };
  });
}

/** Describe a route that is slow by `delay`, or else blocked. */
const fault = (delay) => (delay ? `+${duration(delay)}` : "held");

/** Tag the nodes that have the most faulty routes, until few are left. Return those routes. */
function withoutTagged(routes, tags) {
  while (routes.length > FEW_LINKS) {
    const bundles = routes.flatMap((route) =>
      [0, 1].map((end) => ({
        name: route[end],
        tag: `${end ? "in" : "out"}: ${fault(route[2])}`,
        members: routes.filter((each) => each[end] === route[end] && each[2] === route[2]),
      })),
    );
    const { name, tag, members } = bundles.reduce((a, b) =>
      b.members.length > a.members.length ? b : a,
    );
    tags.set(name, tags.has(name) ? "faulty links" : tag);
    routes = routes.filter((each) => !members.includes(each));
  }
  return routes;
}

/** Return the smaller side of a partition: the nodes with the most blocked routes. */
function minority(blocked) {
  const routes = new Map();
  for (const name of blocked.flat()) routes.set(name, (routes.get(name) ?? 0) + 1);
  const [first] = [...routes].sort((a, b) => b[1] - a[1])[0] ?? [];
  const others = new Set(blocked.filter((pair) => pair.includes(first)).flat());
  return new Set([...routes.keys()].filter((name) => name === first || !others.has(name)));
}

const translate = ({ x, y }) => `translate(${x} ${y})`;

function arrow(classes, points) {
  if (points.length < 2) return null;
  const [before, tip] = points.slice(-2);
  const angle = (Math.atan2(tip.y - before.y, tip.x - before.x) * 180) / Math.PI;
  return svg(
    "g",
    { class: classes },
    svg("polyline", {
      points: points
        .slice(0, -1)
        .map(({ x, y }) => `${x},${y}`)
        .join(" "),
    }),
    svg("path", { d: "M1 0-8 4.5V-4.5Z", transform: `${translate(tip)} rotate(${angle})` }),
  );
}

/** Draw the offset relative to the largest one. The part that no replica has is dotted. */
function offsetBar({ replicated, total }, width, height) {
  const at = (share) => 11 + share * (width - 22);
  const segment = (name, from, to) =>
    svg(`line.${name}`, { x1: at(from), x2: at(to), y1: height - 5, y2: height - 5 });
  return [segment("offset", 0, replicated), segment("offset.unreplicated", replicated, total)];
}

/** Draw the time left until a deadline, as a ring and a number on an edge of a card. */
function timerRing({ left, share }, width, height, tag) {
  const text = duration(left, 2);
  const size = textWidth(text, 11) + 28;
  const y = tag && pillWidth(tag) + size + 16 > width ? height + 2 : -2;
  const ring = { r: 4, transform: "translate(9 0) rotate(-90)" };
  return svg(
    "g.timer",
    { transform: `translate(${width - size - 6} ${y})` },
    svg("rect", { y: -8.5, width: size, height: 17, rx: 8.5 }),
    svg("circle.elapsed", ring),
    svg("circle", { ...ring, pathLength: 1, "stroke-dasharray": `${share} 1` }),
    svg("text", { x: 20, y: 4 }, text),
  );
}

const emphasis = ({ alert, timed }) => (alert ? "alert" : timed ? "timed" : undefined);

function fitLine({ text, short = text, alert }, width) {
  const weight = alert ? 600 : 400;
  return textWidth(text, 12, weight) <= width ? text : fit(short, width, 12, weight);
}

const pillWidth = (text) => textWidth(text, 11, 600) + 14;

function pill(name, text, { x, y }) {
  const width = pillWidth(text);
  return svg(
    `g.pill.${name}`,
    {},
    svg("rect", { x: x - width / 2, y: y - 8, width, height: 16, rx: 8 }),
    svg("text", { x, y: y + 4 }, text),
  );
}
