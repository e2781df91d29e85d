// The stage: nodes, their data, links, walls and messages at one moment.

import { actualCard, believedCard, consoleCard } from "./cards.js";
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
import { contains, Layout, SLOT_BAND } from "./layout.js";
import { logShapes } from "./logs.js";
import { packet } from "./packets.js";
import { CONSOLE, subjectName } from "./run.js";
import {
  arrow,
  cardShapes,
  pill,
  pillWidth,
  polyline,
  streamShapes,
  SYMBOLS,
  TEXT,
  translate,
  twoHistories,
} from "./shapes.js";
import { markSubjects, partName } from "./subjects.js";

const SLOTS = 16384;
const CROWD = 8; // above this many messages, only those to the node in focus are drawn
const FEW_LINKS = 4;
const MESSAGE_LENGTH = 60;
const FLIGHT_MS = 700; // of a key from one card to another
const ROOMY_WIDTH = 900; // a stage is enlarged only as far as it remains this wide
const ROOMY_PACKETS = 600; // on a narrower stage, messages have short labels
const STILL = 0.4; // the share of its route at which a message is drawn that does not move
const SYNC_US = 1000;
const SHIFTS = { client: -14, stream: 8, message: -4, fault: 8 }; // of the ends of arrows

export class Stage {
  /** With `onNode(name)`, the cards are buttons. */
  constructor(run, onNode) {
    this.run = run;
    this.onNode = onNode;
    this.drawing = svg("svg", { role: "group", "aria-label": "Nodes" });
    this.popover = html("div.two-histories", { popover: "" });
    this.element = html("div.stage", {}, this.drawing, this.popover);
    this.keys = []; // where the chips were drawn last
  }

  /** Lay out the cards, and enlarge them if there is room to spare. */
  resize() {
    this.#scale([1.3, 1.15, 1], (layout) => layout.isRoomy && layout.width >= ROOMY_WIDTH);
  }

  /** Lay out the cards at the first of some decreasing scales at which they fit the stage. */
  fit(scales) {
    this.#scale(scales, (layout, growth) => {
      return layout.hasAllRows && (growth <= 1 || layout.width >= ROOMY_WIDTH);
    });
  }

  #scale(growths, isGood) {
    this.element.style.minHeight = "";
    const { clientWidth, clientHeight } = this.element;
    let scale;
    for (const growth of growths) {
      scale = zoom() * growth;
      this.layout = new Layout(this.run, clientWidth / scale, clientHeight / scale);
      if (isGood(this.layout, growth)) break;
    }
    const { width, height } = this.layout;
    if (height * scale > clientHeight + 0.01) {
      this.element.style.minHeight = `${Math.ceil(height * scale) + 2}px`;
    }
    this.drawing.setAttribute("viewBox", `0 0 ${width} ${height}`);
    this.drawing.style.width = `${width * scale}px`;
    this.drawing.style.height = `${height * scale}px`;
    this.keys = [];
  }

  /**
   * Draw the moment `time`. `observer` limits the view. A caption's `subjects` are highlighted, or
   * else `event` and `node`.
   */
  draw({ time, event = undefined, node = null, observer = null, subjects = [] }) {
    const { run } = this;
    const cardOf = observer ? believedCard : actualCard;
    const cards = new Map(
      run.story.nodes
        .filter((each) => !run.hidden.has(each.name))
        .map((each) => [each.name, cardOf(run, each, time, observer)]),
    );
    for (const name of observer ? [] : run.consoles()) {
      const box = this.layout.boxes.get(name);
      cards.set(name, consoleCard(run, name.slice(CONSOLE.length), time, event, box));
    }
    for (const [name, card] of cards) {
      card.marked = subjects.filter((each) => each.node === name).map(partName);
    }
    const network = observer ? {} : run.state("", time);
    const moves = observer ? [] : slotMoves(run, time);
    const focused = this.drawing.querySelector(":focus")?.closest(".card")?.dataset.node;
    this.labels = []; // { look, label, terms?, points, isOptional }, which are placed last
    this.crosses = []; // { cross, points } of the links that are cut
    this.packets = []; // the boxes and drawings of the messages of a Raft group
    const [walls, links] = this.#network(cards, network);
    const arrows = [
      moves.map(({ from, to, label }) =>
        this.#labelled(from, to, "move", "move", label, SHIFTS.fault, true),
      ),
      [...cards].map(([name, card]) => card.redirect && this.#redirect(name, card.redirect)),
      !observer &&
        run
          .recentDataChanges(time)
          .filter(({ change }) => change === "taken-back")
          .map(({ node: to, fields }) =>
            this.#labelled(fields.source, to, "move", "move", "data", SHIFTS.message, true),
          ),
      !observer && this.#traffic(time, event, node, network),
    ];
    arrows.push(this.#missingLinks(subjects, [links, arrows], time, network));
    fill(
      this.drawing,
      svg("g.walls", { "data-part": walls && "partition" }, walls),
      // The arrows lie under the cards, so that none crosses the tag on a card's edge.
      svg("g.links", {}, links, arrows),
      [...cards].map(([name, card]) => {
        const isActive =
          event?.node === name || (event?.nodes?.length < 4 && event.nodes.includes(name));
        return this.#card(
          name,
          card,
          !observer && time,
          isActive && !subjects.length,
          name === node,
        );
      }),
      svg(
        "g.above",
        {},
        this.packets.map((each) => each.drawing),
        this.#placeLabels(cards),
      ),
      run.shows("slots") &&
        !observer &&
        svg("g.slot-band", { "data-part": "slots" }, this.#slots(time), this.#movingSlots(moves)),
    );
    this.#placeCrosses(cards);
    markSubjects(this.drawing, subjects);
    this.#flyKeys();
    for (const card of this.drawing.querySelectorAll(".card")) {
      if (card.dataset.node === focused) card.focus({ preventScroll: true });
    }
  }

  /** Draw a card; with a `time`, it has its stream. */
  #card(name, card, time, isActive, isSelected) {
    const { run } = this;
    const box = this.layout.boxes.get(name);
    const { x, y, width, height } = box;
    const transform = translate({ x: x - width / 2, y: y - height / 2 });
    if (name.startsWith(CONSOLE)) {
      const label = subjectName(name);
      const names = { "data-card": label, "data-part": "commands" };
      return svg(
        "g.console",
        { class: card.look, transform, ...names },
        cardShapes(label, card, box),
      );
    }
    const onLost = () => fill(this.popover, twoHistories(run, name, time)).showPopover();
    const hasStream = time !== false && run.hasCells(name);
    const cells = () =>
      run.shows("logs")
        ? logShapes(run, name, time, width, card.marked)
        : streamShapes(run, name, time, width, onLost);
    const button = this.onNode && {
      role: "button",
      tabindex: 0,
      // A mouse acts when it is pressed, since playing replaces the card before the click ends.
      // A finger may be beginning to scroll, and its click would hit whatever has opened under it.
      onpointerdown: ({ pointerType }) => {
        if (pointerType === "mouse") this.onNode(name);
        else this.touched = name;
      },
      onpointercancel: () => (this.touched = undefined),
      onclick: () => {
        if (this.touched === name) this.onNode(name);
        this.touched = undefined;
      },
      onkeydown: ({ key }) => key === "Enter" && this.onNode(name),
    };
    const description = [`${name}: ${card.role}`, ...card.lines.map((line) => line.text), card.tag];
    const attributes = {
      class: [card.look, isSelected && "selected", card.isWrong && "rival"]
        .filter(Boolean)
        .join(" "),
      transform,
      role: "group",
      "data-node": name,
      "data-card": name,
      "aria-label": description.filter(Boolean).join("; "),
      ...button,
    };
    return svg(
      "g.card",
      attributes,
      isActive &&
        svg("rect.halo", { x: -5, y: -5, width: width + 10, height: height + 10, rx: 15 }),
      cardShapes(name, card, box, hasStream && cells()),
    );
  }

  /** Draw the marked links that have no arrow among `drawn`: as cut, or with their last message. */
  #missingLinks(subjects, drawn, time, { blocked = [] }) {
    const { run } = this;
    const joined = drawn
      .flat(Infinity)
      .filter((element) => element && element.matches(".link"))
      .map((link) => link.dataset.ends);
    return subjects
      .filter(({ part }) => part === "link")
      .map(({ node: from, item: to }) => {
        if (joined.includes(`${from} ${to}`)) return null;
        if (blocked.some(([a, b]) => a === from && b === to)) {
          return this.#cutLink("", this.layout.route(from, to, MESSAGE_LENGTH, SHIFTS.fault));
        }
        const last = run.messages.findLast((e) => e.node === from && e.to === to && e.time <= time);
        return (
          last &&
          this.#labelled(from, to, "message", "subject", messageLabel(run, last), SHIFTS.message)
        );
      });
  }

  /** Return the walls and the links. Where there are too many faulty links, cards get tags. */
  #network(cards, { blocked = [], slow = [] }) {
    const { layout, run } = this;
    const routes = new Set(blocked.map(String));
    const isCut = (a, b) => routes.has(`${a},${b}`) && routes.has(`${b},${a}`);
    const sides = run.sides(blocked);
    const isApart = (a, b) => !sides.some((side) => side.includes(a) && side.includes(b));
    const hasArrow = (a, b) => cards.get(a)?.target === b || cards.get(b)?.target === a;
    const cuts = blocked.filter(([a, b]) => a < b && isCut(a, b));
    // A wall would also seem to separate the nodes behind it, so a single link gets a cross instead.
    const borders = cuts
      .filter(([a, b]) => isApart(a, b))
      .map(([a, b]) => layout.border(a, b))
      .filter(Boolean);
    const unseen = cuts.filter(([a, b]) => !isApart(a, b) && !hasArrow(a, b));
    const directed = [
      ...blocked.filter(([a, b]) => !isCut(a, b)),
      ...slow.filter(([a, b]) => !routes.has(`${a},${b}`)),
    ];
    const cutTag = (end, members) => `cut from ${members.map((each) => each[1 - end]).join(" ")}`;
    const faultTag = (end, [route]) => `${end ? "in" : "out"}: ${fault(route[2])}`;
    const drawn = this.#untagged(directed, cards, faultTag);
    const links = [
      [...cards].map(
        ([name, card]) => card.target && this.#link(name, card, isCut, isApart, drawn),
      ),
      this.#untagged(unseen, cards, cutTag).map(([a, b]) =>
        this.#cutLink("mutual", layout.route(a, b, MESSAGE_LENGTH, SHIFTS.fault)),
      ),
      drawn.map(([from, to, delay]) => {
        // The two directions between members share an arc, and so can share a label.
        const isReverse = ([a, b, other]) => a === to && b === from && a < b && other === delay;
        if (layout.members && drawn.some(isReverse)) {
          return arrow("link slow", layout.route(from, to));
        }
        const [look, labelLook] = delay ? ["slow", "lag"] : ["broken", "held"];
        const link = this.#labelled(from, to, look, labelLook, fault(delay));
        if (link && !delay) link.dataset.part = "partition"; // One direction has no wall.
        return link;
      }),
    ];
    return [this.#walls(sides, borders), links];
  }

  /** Tint all sides but the largest, and draw a wall on the borders between cut-off neighbors. */
  #walls(sides, borders) {
    if (!borders.length) return null;
    const tile = (name) => {
      const { left, right, top, bottom } = this.layout.tiles.get(name);
      return `M${left} ${top < 10 ? 0 : top}H${right}V${bottom}H${left}Z`;
    };
    const d = borders.map((ends) => `M${polyline(ends)}`).join("");
    const length = ([a, b]) => b.x - a.x + (b.y - a.y) / 4; // a label fits better along a wall
    const [from, to] = borders.reduce((a, b) => (length(b) > length(a) ? b : a));
    const points = Array.from({ length: 21 }, (_, step) => ({
      x: from.x + ((to.x - from.x) * step) / 20,
      y: from.y + ((to.y - from.y) * step) / 20,
    }));
    this.labels.push({
      look: "wall",
      label: "partition",
      terms: "partition",
      points,
      isOptional: true,
    });
    return [
      sides.slice(1).map((side) => svg("path.region", { d: side.map(tile).join("") })),
      svg("path.bricks", { d }),
      svg("path.joints", { d }),
    ];
  }

  /** Tag the cards that have the most of these routes, until few are left. Return those. */
  #untagged(routes, cards, describe) {
    while (routes.length > FEW_LINKS) {
      const bundles = routes.flatMap((route) =>
        [0, 1].map((end) => ({
          end,
          members: routes.filter((each) => each[end] === route[end] && each[2] === route[2]),
        })),
      );
      const { end, members } = bundles.reduce((a, b) =>
        b.members.length > a.members.length ? b : a,
      );
      const name = members[0][end];
      const card = cards.get(name);
      const room = this.layout.boxes.get(name)?.width - 20;
      if (card) card.tag = fit(card.tag ? "faulty links" : describe(end, members), room, TEXT, 600);
      routes = routes.filter((each) => !members.includes(each));
    }
    return routes;
  }

  /** Draw a client's connection, or the replication stream from a primary to its replica. */
  #link(name, card, isCut, isApart, directed) {
    const isClient = card.look === "client";
    const [from, to] = isClient ? [name, card.target] : [card.target, name];
    const isStacked = !isClient && this.run.story.kind !== "cluster";
    const shift = isClient ? SHIFTS.client : SHIFTS.stream;
    const points = this.layout.route(from, to, isStacked ? MESSAGE_LENGTH : 0, shift);
    if (isApart(from, to) && !name.startsWith(CONSOLE)) {
      // A client's card says whom it cannot reach, and a member's arrows are for its messages.
      return !isClient && !this.layout.members && arrow("link broken faint", points);
    }
    if (isCut(from, to)) return this.#cutLink("", points);
    if (directed.some((route) => route[0] === from && route[1] === to)) return null;
    return arrow(`link ${card.broken ? "broken" : card.look}`, points);
  }

  /** Draw an arrow with a label; `look` and `labelLook` are their classes. */
  #labelled(from, to, look, labelLook, label, shift = SHIFTS.fault, isOptional = false) {
    const points = this.layout.route(from, to, MESSAGE_LENGTH, shift);
    this.labels.push({ look: labelLook, label, points, isOptional });
    return arrow(`link ${look}`, points);
  }

  /** Draw the way of a client that the server `from` has sent on to the server `to`. */
  #redirect(client, { kind, from, to }) {
    return [
      this.#labelled(from, client, "message", "subject", `${kind}: go to ${to}`, 10),
      this.#labelled(client, to, "message next", "subject", "retry here", SHIFTS.client, true),
    ];
  }

  /** Return the boxes of the tags and timers, which stand out from their cards. */
  #decorations(cards) {
    return [...cards]
      .filter(([, card]) => card.tag || card.timer)
      .map(([name, card]) => {
        const { x, y, width, height } = this.layout.boxes.get(name);
        const isBoth = card.tag && card.timer;
        return { x, y: isBoth ? y : y - height / 2 - 4, width, height: isBoth ? height + 28 : 20 };
      });
  }

  #placeLabels(cards) {
    const taken = [...this.#decorations(cards), ...this.packets];
    const ordered = this.labels.toSorted((a, b) => a.isOptional - b.isOptional);
    return ordered.map(({ look, label, terms, points, isOptional }) => {
      const width = pillWidth(label);
      const fallback = isOptional ? undefined : points[points.length >> 1];
      const place = this.layout.placeLabel(points, width, taken) ?? fallback;
      if (place) taken.push({ ...place, width, height: 20 });
      return place && svg("g", { "data-ends": points.ends }, pill(look, label, place, terms));
    });
  }

  /** Draw what is in transit, and the message that the selected event is or reacts to. */
  #traffic(time, event, node, { blocked = [] }) {
    const { run, layout } = this;
    const isNear = (each, at) => at < 2 || (layout.members && each.arrived === event.time);
    const subject = (event ? run.causes(event) : [])
      .filter(isNear)
      .find((each) => each.type === "message");
    // Heartbeats would distract from a selected event, and a broadcast would hide everything else.
    const all = run.inTransit(time).filter((each) => each.message || !event);
    const focus = node ?? event?.node;
    const shown = all.length > CROWD ? all.filter((each) => each.to === focus) : all;
    if (layout.members) return this.#raftTraffic(shown, subject, event, time, blocked);
    const drawn = shown.map(({ from, to, progress, message }) => {
      const points = layout.route(from, to, MESSAGE_LENGTH, SHIFTS.message);
      const point = points[Math.floor(progress * points.length)];
      const dot =
        point &&
        svg("circle.packet", {
          "data-ends": points.ends,
          transform: translate(point),
          r: message ? 5 : 3,
        });
      return [message && arrow("link faint", points), dot];
    });
    if (!subject || run.redirect(subject)) return drawn;
    const label = messageLabel(run, subject);
    const { node: from, to } = subject;
    return [drawn, this.#labelled(from, to, "message", "subject", label, SHIFTS.message, true)];
  }

  /** Draw the messages of a Raft group with their contents, and `subject` even if it has arrived. */
  #raftTraffic(inTransit, subject, event, time, blocked) {
    const isBlocked = (from, to) => blocked.some(([a, b]) => a === from && b === to);
    const still = (message) => ({ from: message.node, to: message.to, message });
    // What a decision sends leaves a moment later, when the disk has been synced.
    const isEffect = (each) =>
      event?.type === "decision" && each.cause === event.id && each.time < time + SYNC_US;
    const effects = this.run.messages.filter(isEffect);
    // The requests of a decision say more than the reply that has led to it.
    const chosen = effects.some((each) => each.name !== "reply") ? undefined : subject;
    const ids = [chosen, ...effects].map((each) => each?.id ?? -1);
    const others = [
      ...effects.map(still),
      ...inTransit.filter(({ message }) => !ids.includes(message?.id)),
    ].filter(
      ({ from, to, message }) => !(isBlocked(from, to) && (!message || isBlocked(to, from))),
    );
    return [...(chosen ? [still(chosen)] : []), ...others].map((each) => {
      const { from, to, progress, message } = each;
      const points = this.layout.route(from, to, MESSAGE_LENGTH, SHIFTS.message);
      const isOnArc = [from, to].every((name) => this.layout.members.names.includes(name));
      const isChosen = chosen && message === chosen;
      const path = message && arrow(`link ${isChosen ? "message" : "faint"}`, points);
      // A message that has just been sent, or is held, is shown where it is easy to read.
      const share = progress > 0 && !isBlocked(from, to) ? progress : STILL;
      if (message && isOnArc) this.#placePacket(message, points, share, chosen);
      const point = !(message && isOnArc) && points[Math.floor(share * points.length)];
      return [
        path,
        point &&
          svg("circle.packet", { "data-ends": points.ends, transform: translate(point), r: 3.5 }),
      ];
    });
  }

  /** Add a message to `packets`, as near to a share of its route as the others allow. */
  #placePacket(message, points, share, subject) {
    const { layout } = this;
    const { look, width, shapes } = packet(this.run, message, layout.width < ROOMY_PACKETS);
    const card = layout.boxes.get(message.node);
    const left = card.x + (card.width + width) / 2 + 2;
    const right = layout.width - width / 2 - 2;
    const place = [0, 1, -1, 2, -2, 3, -3, 4, -4]
      .map((step) => points[Math.round(clamp(share + step / 10, 0, 1) * (points.length - 1))])
      .map(({ x, y }) => ({ x: Math.min(Math.max(x, left), right), y }))
      .find((point) => !this.packets.some((box) => contains(box, point, width / 2, 16)));
    if (!place) return;
    const tip = svg("path.tip", {
      d: "M-5 11h10l-5 6Z",
      transform: `scale(1 ${Math.sign(points.at(-1).y - points[0].y)})`,
    });
    const drawing = svg(
      "g.packet",
      { class: look, transform: translate(place), "data-ends": points.ends },
      tip,
      shapes,
    );
    drawing.classList.toggle("subject", message === subject);
    this.packets.push({ ...place, width, height: 24, drawing });
  }

  /** Let each key that has just appeared on a card fly there from the card that had it before. */
  #flyKeys() {
    const before = this.keys;
    const isCalm = matchMedia("(prefers-reduced-motion)").matches;
    this.keys = [...this.drawing.querySelectorAll(".key")].map((chip) => {
      const { key } = chip.dataset;
      const { node } = chip.parentNode.dataset;
      const [inner, outer] = [chip, chip.parentNode].map((g) => g.transform.baseVal[0].matrix);
      const place = { key, node, x: inner.e + outer.e, y: inner.f + outer.f };
      const copies = before.filter((each) => each.key === key);
      const same = copies.find((each) => each.node === node);
      const flight = same ? same.flight : copies[0] && { ...copies[0], start: performance.now() };
      const elapsed = performance.now() - flight?.start;
      if (elapsed < FLIGHT_MS && !isCalm) {
        const frames = { translate: [`${flight.x - place.x}px ${flight.y - place.y}px`, "0 0"] };
        chip.animate(frames, { duration: FLIGHT_MS, easing: "ease-in-out" }).currentTime = elapsed;
      }
      return { ...place, flight };
    });
  }

  /** Draw the slot ranges that the nodes claim, as one band. */
  #slots(time) {
    const width = this.layout.width - 28;
    const y = this.layout.height - SLOT_BAND + 6;
    const claims = this.run.names("data").flatMap((name) => {
      const { slots = [], status, refuses, config_epoch: epoch } = this.run.state(name, time);
      const problem = status === "up" ? refuses && "refuses" : status;
      return slots.map(([first, last]) => ({ name, problem, epoch, first, last }));
    });
    return winning(claims).map(({ name, problem, first, last }) => {
      const box = { x: 14 + (width * first) / SLOTS, y, height: 24, rx: 5 };
      box.width = clamp((width * (last - first + 1)) / SLOTS - 3, 6, width);
      const owner = problem ? `${name} ${problem}` : name;
      const range = slotRanges([[first, last]]);
      const all = slotRanges(this.run.state(name, time).slots);
      const texts = [`${owner}: slots ${all}`, `${owner}: ${all}`, `${owner}: ${range}`, owner];
      const label = texts.find((text) => textWidth(text, TEXT) < box.width - 8);
      return svg(
        problem ? "g.slots.unserved" : "g.slots",
        {},
        svg("title", {}, texts[2]),
        svg("rect", box),
        label && svg("text", { x: box.x + box.width / 2, y: y + 17 }, label),
      );
    });
  }

  /** Mark the moving slots at the top edge of the band. */
  #movingSlots(moves) {
    const scale = (this.layout.width - 28) / SLOTS;
    const y = this.layout.height - SLOT_BAND + 1;
    return moves.flatMap(({ ranges }) =>
      ranges.map(([first, last]) => {
        const width = Math.max(8, scale * (last - first + 1));
        return svg("rect.move", { x: 14 + scale * first, y, width, height: 9, rx: 2 });
      }),
    );
  }

  #cutLink(look, points) {
    if (!points.length) return null;
    const names = { "data-part": "partition", "data-ends": points.ends };
    const cross = svg("path.cut", { ...names, d: SYMBOLS.down });
    this.crosses.push({ cross, points });
    return [arrow(`link broken ${look}`, points), cross];
  }

  /** Put each cross where it can only mean its own link. All arrows must have been drawn. */
  #placeCrosses(cards) {
    const lines = [...this.drawing.querySelectorAll(".link polyline")];
    const taken = this.#decorations(cards);
    for (const { cross, points } of this.crosses) {
      const others = lines
        .filter((line) => line.parentNode.dataset.ends !== points.ends)
        .flatMap((line) => [...line.points]);
      const place = this.layout.placeCross(points, taken, others);
      taken.push({ ...place, width: 0, height: 0 });
      cross.setAttribute("transform", translate(place));
    }
  }
}

/** Cut claims on slots down to what they win. As in the protocol, the higher config epoch does. */
function winning(claims) {
  let won = [];
  for (const claim of claims.toSorted((a, b) => a.epoch - b.epoch)) {
    const rests = won.flatMap((each) => [
      { ...each, last: Math.min(each.last, claim.first - 1) },
      { ...each, first: Math.max(each.first, claim.last + 1) },
    ]);
    won = [...rests.filter(({ first, last }) => first <= last), claim];
  }
  // A narrow range is drawn wider than it is, so it comes last.
  return won.sort((a, b) => b.last - b.first - (a.last - a.first));
}

/** Name a message briefly. Sentinels use one command both to ask for an opinion and for a vote. */
function messageLabel(run, { name, fields, reply_to: request }) {
  if (name === "SLAVEOF" && fields.arguments === "NO ONE") return "become primary";
  if (fields.message) return fit(fields.message, 220, TEXT, 600);
  if (fields.candidate) return fields.candidate === "*" ? `${fields.primary} down?` : "vote for me";
  if (fields.vote) return fields.vote !== "*" ? `vote: ${fields.vote}` : fields.down ? "yes" : "no";
  return name === "reply" && request ? `reply to ${run.story.events[request].name}` : name;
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
