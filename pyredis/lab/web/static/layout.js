// Geometry of the stage. A node keeps its place for the whole run, whatever its role becomes.
//
// The stage is a stack of bands, a band is a row of columns, and a column is a stack of tiles. Each
// tile has one card in its middle. The tiles cover the stage, so their edges can carry a wall.
// A layout scales nothing down: if the cards do not fit, they wrap, and the stage becomes higher.

import { clamp } from "./dom.js";
import { subjectName } from "./run.js";

export const SLOT_BAND = 40;
export const HEADER = 32; // heights of the parts of a card
export const ROW = 19;
export const CHIPS = 28;
export const STREAM = 42;
export const WIDE_CARD = 400; // from this width on, text also runs beside the name

const GAP = 20; // the least between two cards
const LANE = 30; // from a card to a link that passes it; nearer ones are those between neighbors
const CROSS = 8; // the radius of the mark on a link that is cut
const CLIENT = 112; // the least width of its card
const NARROW = 600; // below this width, clients, servers and Sentinels are not side by side
const SIDES = [-1, 1].map((x) => ({ x, y: 0 })).concat([-1, 1].map((y) => ({ x: 0, y })));
const DETOURS_MAX = 12; // the shortest ones of a route, which are looked at closely
const SAMPLES = 48; // points of a route
const MEMBER = { width: 600, gap: 11 }; // of the cards of a Raft group
const ARCS = { narrow: 62, least: 100, most: 210 }; // the room for its messages, beside the cards

/** Return a column of cards with `width`, a range of rows of text, and at best `gap` apart. */
function column(names, width, rows, extra = 0, gap = 2 * GAP) {
  const [least, most] = rows.map((count) => HEADER + count * ROW + extra + 4);
  return { names, width, least, most, gap, leastGap: GAP, aside: 0 };
}

/** Return the members of a Raft group as a column. It shares `room` with their messages. */
function memberColumn(run, names, room, extra) {
  const aside = room < WIDE_CARD ? ARCS.narrow : clamp(room - MEMBER.width, ARCS.least, ARCS.most);
  const width = Math.min(MEMBER.width, room - aside);
  const added = run.shows("progress") ? 1 : 0;
  const rows = width < WIDE_CARD ? [1 + added, 2 + added] : [added, added];
  return { ...column(names, width, rows, extra), leastGap: MEMBER.gap, aside };
}

/** Split columns into as few bands as fit the width, of equal length if possible. */
function wrapped(columns, width) {
  const widest = Math.max(...columns.map((each) => Math.min(each.width, 150)));
  const count = Math.ceil(columns.length / Math.max(1, Math.floor(width / (widest + 10))));
  const length = Math.ceil(columns.length / count);
  return Array.from({ length: count }, (_, at) => columns.slice(at * length, (at + 1) * length));
}

function bands(run, width) {
  const extra = (group) => (run.hasCells(group[0]) ? STREAM : 0) + (run.shows("keys") ? CHIPS : 0);
  const [clients, sentinels] = ["client", "sentinel"].map((type) => run.bySide(run.names(type)));
  const consoles = run.consoles();
  const above = [
    ...wrapped(
      clients.map((name) => column([name], 250, [1, run.story.history ? 2 : 1], 0, 3 * GAP)),
      width,
    ),
    ...consoles.map((name) => [column([name], 440, [2, 3], 0, 4 * GAP)]),
  ];
  if (run.story.kind === "cluster") {
    const card = clamp(width / run.groups.length - 120, run.shows("keys") ? 220 : 196, 290);
    const rows = run.shows("votes") ? [1, 3] : [1, 2];
    const shards = run.groups.map((group) => column(group, card, rows, extra(group)));
    return [...above, ...wrapped(shards, width)];
  }
  const servers = run.groups.flatMap((group) => run.bySide(group));
  const data = Math.max(...run.groups.map(extra));
  const isRaft = run.story.kind === "raft";
  if (width < NARROW) {
    if (isRaft) return [...above, [memberColumn(run, servers, width - 20, data)]];
    const below = sentinels.map((name) => column([name], 220, [3, 3]));
    return [...above, [column(servers, width - 84, [1, 2], data)], ...wrapped(below, width)];
  }
  const hasStreams = run.groups.some((group) => run.hasCells(group[0]));
  const left = [...clients, ...consoles];
  const leftWidth = consoles.length ? clamp(width * 0.27, 170, 270) : clamp(width / 7, CLIENT, 150);
  const rightWidth = clamp(width * (hasStreams ? 0.23 : 0.33), 160, 290);
  const gutter = clamp(width / 12, 36, 80);
  const room = width - (sentinels.length ? rightWidth + gutter : 30);
  if (isRaft) {
    const clientColumn = column(left, leftWidth, consoles.length ? [3, 6] : [1, 2]);
    const members = memberColumn(run, servers, width - 20 - (left.length && leftWidth + 36), data);
    return [left.length ? [clientColumn, members] : [members]];
  }
  const serverColumn = (names, most) => {
    const card = Math.min(most, hasStreams ? 720 : 280);
    return column(names, card, card < WIDE_CARD ? [1, 2] : [0, card < 520 ? 1 : 0], data);
  };
  // Several groups stand side by side if there is room, each with its clients.
  const share = (room + gutter - 60) / run.groups.length - CLIENT - 2 * 40;
  const firstServer = (name) => run.statesOf(name).find((state) => state.server)?.server;
  const isUsing = (group) => (name) =>
    group.includes(servers.find((each) => each === firstServer(name)) ?? servers[0]);
  const columns =
    servers.length > 3 && run.groups.length > 1 && share >= 200 && !consoles.length
      ? run.groups.flatMap((group) => [
          column(clients.filter(isUsing(group)), CLIENT, [1, 2]),
          serverColumn(run.bySide(group), share),
        ])
      : [
          column(left, leftWidth, consoles.length ? [3, 6] : [1, 2]),
          serverColumn(servers, room - (left.length ? leftWidth + gutter + 10 : 2 * gutter)),
        ];
  columns.push(column(sentinels, rightWidth, [1, 3]));
  return [columns.filter((each) => each.names.length)];
}

const heightOf = (band, pitch) => Math.max(...band.map((each) => each.names.length * pitch(each)));
const sum = (numbers) => numbers.reduce((total, number) => total + number, 0);

export class Layout {
  /** Arrange the nodes in an area. If they do not fit, `height` exceeds that of the area. */
  constructor(run, width, height) {
    const all = bands(run, width);
    const reserved = 8 + (run.shows("slots") ? SLOT_BAND : 0);
    const least = all.map((band) => heightOf(band, (each) => each.least + each.leastGap));
    const most = all.map((band) => heightOf(band, (each) => each.most + each.gap));
    this.width = width;
    this.height = Math.max(height, sum(least) + reserved);
    this.isRoomy = height >= sum(most) + reserved;
    const full = all.map((band) => heightOf(band, (each) => each.most + each.leastGap));
    this.hasAllRows = height >= sum(full) + reserved;
    this.boxes = new Map(); // by name: the center and the size of the card
    this.tiles = new Map(); // by name: left, right, top and bottom
    this.routes = new Map();
    this.members = all.flat().find((each) => each.aside); // the column of a Raft group
    const share = (this.height - reserved - sum(least)) / (sum(most) - sum(least));
    let top = 6;
    all.forEach((band, index) => {
      const bandHeight = least[index] + share * (most[index] - least[index]);
      this.#place(band, top, bandHeight);
      top += bandHeight;
    });
  }

  #place(band, top, height) {
    const isEven = band.every((each) => each.width === band[0].width);
    const spare = this.width - sum(band.map((each) => each.width + each.aside));
    // Columns of different kinds have more room between them than at the edges, for the arrows.
    const margin = isEven
      ? spare / band.length / 2
      : Math.max(10, spare / 2 - 65 * (band.length - 1));
    const gutter = (spare - 2 * margin) / Math.max(1, band.length - 1);
    let x = margin;
    band.forEach(({ names, width, least, most, leastGap }, index) => {
      const left = index ? x - gutter / 2 : 0;
      const right = index < band.length - 1 ? x + width + gutter / 2 : this.width;
      const pitch = height / names.length;
      const rows = Math.floor((clamp(pitch - leastGap, least, most) - least) / ROW);
      names.forEach((name, row) => {
        const y = top + row * pitch;
        this.tiles.set(name, { left, right, top: y, bottom: y + pitch });
        this.boxes.set(name, {
          x: x + width / 2,
          y: y + pitch / 2,
          width: Math.min(width, right - left - 10),
          height: least + rows * ROW,
        });
      });
      x += width + gutter;
    });
  }

  /** Return the line that the tiles of two nodes share, as two points, if they are neighbors. */
  border(one, other) {
    const a = this.tiles.get(one);
    const b = this.tiles.get(other);
    if (!a || !b) return undefined;
    const from = { x: Math.max(a.left, b.left), y: Math.max(a.top, b.top) };
    const to = { x: Math.min(a.right, b.right), y: Math.min(a.bottom, b.bottom) };
    const [shorter, longer] = [to.x - from.x, to.y - from.y].sort((p, q) => p - q);
    return shorter > -0.5 && longer > 0.5 ? [from, to] : undefined;
  }

  /**
   * Return the points of a curve from the edge of one card to that of another, around the others.
   * Between neighbors it makes a detour to reach `minLength`. `shift` moves its ends along the
   * edges, so that arrows of different kinds do not cover each other. The array also has `ends`, which
   * names the two cards (see subjects.js).
   */
  route(from, to, minLength = 0, shift = 0) {
    const key = `${from} ${to} ${minLength} ${shift}`;
    if (!this.routes.has(key)) {
      const points = this.#findRoute(from, to, minLength, shift);
      const ends = `${subjectName(from)} ${subjectName(to)}`;
      this.routes.set(key, Object.assign(points, { ends }));
    }
    return this.routes.get(key);
  }

  /** Return a point at or beside a route where a label covers neither a card nor a box of `taken`. */
  placeLabel(points, width, taken) {
    const cards = [...this.boxes.values()].map((box) => ({ ...box, width: box.width - 16 }));
    const isFree = (point) =>
      Math.abs(point.x - this.width / 2) < (this.width - width) / 2 &&
      Math.abs(point.y - this.height / 2) < this.height / 2 - 11 &&
      ![...cards, ...taken].some((box) => contains(box, point, width / 2, 10));
    const distance = (point) => Math.abs(points.indexOf(point) - points.length / 2);
    const central = points.toSorted((a, b) => distance(a) - distance(b));
    return [0, -width / 2, width / 2]
      .flatMap((aside) => central.map(({ x, y }) => ({ x: x + aside, y })))
      .find(isFree);
  }

  /**
   * Return the point of a route for its cross: near its middle, but clear of the cards, of the boxes
   * `taken`, and of the points of `others`, which are the other links.
   */
  placeCross(points, taken, others) {
    const boxes = [...this.boxes.values(), ...taken];
    const room = ({ x, y }) => {
      const toBox = (box) =>
        Math.max(Math.abs(x - box.x) - box.width / 2, Math.abs(y - box.y) - box.height / 2);
      const toLinks = others.map((other) => distanceOf(other, { x, y }));
      return Math.min(1.5 * CROSS, x, this.width - x, ...boxes.map(toBox), ...toLinks);
    };
    const rated = points.map((point, at) => ({
      point,
      room: Math.floor(room(point)),
      offset: Math.abs(at - points.length / 2),
    }));
    return rated.sort((a, b) => b.room - a.room || a.offset - b.offset)[0].point;
  }

  #findRoute(from, to, minLength, shift) {
    const start = this.boxes.get(from);
    const end = this.boxes.get(to);
    if (!start || !end || start === end) return [];
    const { names = [], aside } = this.members ?? {};
    if (names.includes(from) && names.includes(to)) {
      const distance = Math.abs(names.indexOf(from) - names.indexOf(to));
      return arc(start, end, (aside - 28) * (distance / (names.length - 1)) ** 0.7 + 8);
    }
    const near = this.tiles.get(from);
    const far = this.tiles.get(to);
    const ports = SIDES.flatMap((out) =>
      SIDES.map((into) => [port(start, out, shift), port(end, into, shift)]),
    );
    const rate = (points, penalty) => {
      const length = lengthOf(points);
      const hidden = points.filter((point) => this.#isHidden(point)).length / points.length;
      const isCramped = minLength > 0 && (length < minLength || this.#isSqueezed(points));
      const cost = length * (penalty + 40 * hidden) + (isCramped ? 400 : 0);
      return { points, hidden, cost };
    };
    const usual = ports.flatMap(([a, b]) => {
      if (!a.side.y || !b.side.y) return rate(curve(a, b), 1);
      // In a crowd, the only free way is along the edges of the tiles.
      const isLevel = Math.abs(levelOf(a, near) - levelOf(b, far)) < 1;
      const x = isLevel ? b.x : a.x < b.x ? far.left : far.right;
      return [rate(curve(a, b), 1), rate(rounded(detour(a, near, x, b, far)), 2)];
    });
    const best = cheapest(usual);
    if (!best.hidden) return best.points;
    // A link that passes under a card would seem to end there. So try the lanes beside the cards.
    const edges = [...this.boxes.values()].flatMap(({ x, width }) =>
      [-1, 1].map((side) => x + side * (width / 2 + LANE)),
    );
    const seams = [...this.tiles.values()].flatMap(({ left, right }) => [left, right]);
    const lanes = new Set([
      ...edges.map((x) => clamp(x, CROSS, this.width - CROSS)),
      ...seams.map((x) => clamp(x, 3, this.width - 3)),
    ]);
    const free = ports
      .flatMap(([a, b]) => [...lanes].map((x) => detour(a, near, x, b, far)))
      .filter((corners) => corners.slice(1).every((to, at) => this.#isFree(corners[at], to)))
      .sort((a, b) => lengthOf(a) - lengthOf(b))
      .slice(0, DETOURS_MAX)
      .map((corners) => rate(rounded(corners), 2));
    return (free.length ? cheapest(free) : best).points;
  }

  /** Return whether a level or upright line touches no card. */
  #isFree(from, to) {
    const middle = { x: (from.x + to.x) / 2, y: (from.y + to.y) / 2 };
    const [across, down] = ["x", "y"].map((axis) => Math.abs(to[axis] - from[axis]) / 2 + 1);
    return !this.boxes.values().some((box) => contains(box, middle, across, down));
  }

  /** Return whether a route mostly runs so close to cards that no mark has room on it. */
  #isSqueezed(points) {
    const isNear = (point) => this.boxes.values().some((box) => contains(box, point, CROSS, CROSS));
    return points.filter(isNear).length > 0.8 * points.length;
  }

  #isHidden(point) {
    const { x, y } = point;
    const isInside = x > 2 && x < this.width - 2 && y > 2 && y < this.height - 2;
    return !isInside || this.boxes.values().some((box) => contains(box, point));
  }
}

/** Return the route with the least cost. Of nearly equal ones, the first wins. */
const cheapest = (routes) =>
  routes.reduce((best, each) => (each.cost < best.cost - 1 ? each : best));

/** Return the height at which a way can run across from a port, past the card of its tile. */
const levelOf = ({ y, side }, tile) => (side.y < 0 ? tile.top : side.y > 0 ? tile.bottom : y);

/** Return the corners of a way between the ports of two tiles that runs up or down at `x`. */
function detour(start, near, x, end, far) {
  const [y1, y2] = [levelOf(start, near), levelOf(end, far)];
  const corners = [
    [start.x, y1],
    [x, y1],
    [x, y2],
    [end.x, y2],
  ].map(([x, y]) => ({ x, y }));
  return [start, ...corners, end];
}

/** Sample straight lines through some points, and round their corners. */
function rounded(corners) {
  const points = corners.slice(1).flatMap((to, at) => {
    const from = corners[at];
    const steps = Math.ceil(distanceOf(from, to) / 4);
    return Array.from({ length: steps }, (_, step) => ({
      x: from.x + ((to.x - from.x) * step) / steps,
      y: from.y + ((to.y - from.y) * step) / steps,
    }));
  });
  const smoothed = points.map((point, at) => {
    const near = at && at < points.length - 1 ? points.slice(at - 1, at + 2) : [point];
    const mean = (axis) => sum(near.map((each) => each[axis])) / near.length;
    return { x: mean("x"), y: mean("y") };
  });
  return [...smoothed, corners.at(-1)];
}

const distanceOf = (a, b) => Math.hypot(a.x - b.x, a.y - b.y);
const lengthOf = (points) => sum(points.slice(1).map((each, at) => distanceOf(each, points[at])));

export function contains(box, { x, y }, marginX = 1, marginY = 1) {
  return (
    Math.abs(x - box.x) < box.width / 2 + marginX && Math.abs(y - box.y) < box.height / 2 + marginY
  );
}

/** Return the point just outside the middle of a card's side, and the direction of that side. */
function port(box, side, shift) {
  return {
    x: box.x + side.x * (box.width / 2 + 3) + (side.x ? 0 : 3 * shift),
    y: box.y + side.y * (box.height / 2 + 3) + (side.y ? 0 : shift),
    side,
  };
}

/** Sample half an ellipse on the right of two cards that are in one column. */
function arc(start, end, reach) {
  const inset = Math.sign(end.y - start.y) * 6;
  const x = start.x + start.width / 2 + 3;
  const from = start.y + inset;
  const to = end.y - inset;
  return Array.from({ length: SAMPLES + 1 }, (_, step) => {
    const angle = (Math.PI * step) / SAMPLES;
    return { x: x + reach * Math.sin(angle), y: from + ((to - from) * (1 - Math.cos(angle))) / 2 };
  });
}

/** Sample a cubic curve that leaves and reaches its ports at right angles. */
function curve(start, end) {
  const across = Math.abs(start.side.x ? end.x - start.x : end.y - start.y);
  const isLoop = start.side === end.side;
  const reach = isLoop
    ? clamp(distanceOf(start, end) / 4, 30, 48)
    : clamp(Math.max(across / 2, distanceOf(start, end) / 8), 4, 90);
  const handle = ({ x, y, side }) => ({ x: x + side.x * reach, y: y + side.y * reach });
  const controls = [start, handle(start), handle(end), end];
  return Array.from({ length: SAMPLES + 1 }, (_, step) => {
    const t = step / SAMPLES;
    const u = 1 - step / SAMPLES;
    const weights = [u ** 3, 3 * u * u * t, 3 * u * t * t, t ** 3];
    const mix = (axis) => sum(controls.map((point, at) => point[axis] * weights[at]));
    return { x: mix("x"), y: mix("y") };
  });
}
