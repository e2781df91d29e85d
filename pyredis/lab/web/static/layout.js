// Geometry of the stage. A node keeps its place for the whole run, whatever its role becomes.

import { clamp } from "./dom.js";

export const SLOT_BAND = 30;
const MARGIN = 14;
const CLIENT_HEIGHT = 30;
const BENDS = [0, ...[20, 40, 60, 80, 100, 120, 150, 200].flatMap((bend) => [bend, -bend])];
const SAMPLE = 3; // distance between the points of a route

/** Return the nodes as tiers of cells: columns for replication, rows for a cluster. */
function tiers(run) {
  const groups = run.groups;
  const clients = run.names("client");
  if (run.story.kind === "cluster") {
    const depth = Math.max(...groups.map((group) => group.length));
    const rows = Array.from({ length: depth }, (_, row) => groups.map((group) => group[row]));
    return [clients, ...rows].filter((tier) => tier.length);
  }
  const primaries = groups.map((group) => group[0]);
  const replicas = groups.flatMap((group) => group.slice(1));
  if (replicas.length === 2) replicas.splice(1, 0, undefined); // room for the link between them
  return [clients, primaries, replicas, run.names("sentinel")].filter((tier) => tier.length);
}

export class Layout {
  /** Arrange the nodes in an area. If they do not fit, `width` and `height` exceed that area. */
  constructor(run, width, height) {
    const inRows = run.story.kind === "cluster";
    const all = tiers(run);
    const isClients = (tier) => run.nodes.get(tier[0]).type === "client";
    const longest = Math.max(...all.map((tier) => tier.length));
    const weights = all.map((tier) => (!isClients(tier) ? 1 : inRows ? 0.55 : 0.7));
    const total = weights.reduce((sum, weight) => sum + weight, 0);
    const [columns, rows] = inRows ? [longest, total] : [total, longest];
    const reserved = MARGIN + (inRows ? SLOT_BAND : 0);
    const growth = Math.max(
      (columns * (inRows ? 144 : 170) + MARGIN) / width,
      (rows * 76 + reserved) / height,
      0.9,
    );
    this.width = width * growth;
    this.height = height * growth;
    const area = { width: this.width - MARGIN, height: this.height - reserved };
    const cardWidth = clamp(area.width / columns - (inRows ? 12 : 56), 132, 180);
    const cardHeight = area.height / rows >= 100 ? 82 : 64;

    this.boxes = new Map();
    let before = 0;
    all.forEach((tier, index) => {
      const across = (before + weights[index] / 2) / total;
      before += weights[index];
      tier.forEach((name, cell) => {
        if (name === undefined) return;
        const along = (cell + 0.5) / tier.length;
        this.boxes.set(name, {
          x: MARGIN / 2 + area.width * (inRows ? along : across),
          y: MARGIN / 2 + area.height * (inRows ? across : along),
          width: isClients(tier) ? cardWidth * (inRows ? 1 : 0.72) : cardWidth,
          height: isClients(tier) ? (inRows ? CLIENT_HEIGHT : 48) : cardHeight,
        });
      });
    });
    this.routes = new Map();
  }

  /**
   * Return points from the edge of one node to the edge of another, around the other nodes.
   * Between neighbors the route makes a detour to reach `minLength`.
   */
  route(from, to, minLength = 0) {
    const key = `${from} ${to} ${minLength}`;
    if (!this.routes.has(key)) this.routes.set(key, this.#findRoute(from, to, minLength));
    return this.routes.get(key);
  }

  /** Return the point of a route, as central as possible, where a label covers no node. */
  placeLabel(points, width) {
    const grow = (box) => ({ ...box, width: box.width + width, height: box.height + 36 });
    const boxes = [...this.boxes.values()].map(grow);
    const isInside = ({ x, y }) => Math.abs(x - this.width / 2) < (this.width - width) / 2 && y > 9;
    const free = points.filter(
      (point) => isInside(point) && !boxes.some((b) => contains(b, point)),
    );
    return free[free.length >> 1];
  }

  #findRoute(from, to, minLength) {
    const [start, end] = [this.boxes.get(from), this.boxes.get(to)];
    if (!start || !end || start === end) return [];
    const boxes = [...this.boxes.values()];
    const isHidden = (point) =>
      !(point.x > 2 && point.x < this.width - 2 && point.y > 2 && point.y < this.height - 2) ||
      boxes.some((box) => contains(box, point));
    let best;
    for (const bend of BENDS) {
      const points = curve(start, end, bend).filter(
        (p) => !contains(start, p) && !contains(end, p),
      );
      const missing = Math.max(0, minLength / SAMPLE - points.length);
      const cost = points.filter(isHidden).length + missing + Math.abs(bend) / 40;
      if (!best || cost < best.cost) best = { points, cost };
    }
    return best.points;
  }
}

function contains(box, { x, y }) {
  return Math.abs(x - box.x) < box.width / 2 + 2 && Math.abs(y - box.y) < box.height / 2 + 2;
}

/** Sample a parabola between two points whose middle is `bend` away from the straight line. */
function curve(start, end, bend) {
  const [dx, dy] = [end.x - start.x, end.y - start.y];
  const length = Math.hypot(dx, dy);
  const steps = Math.ceil((length + 2 * Math.abs(bend)) / SAMPLE);
  return Array.from({ length: steps + 1 }, (_, step) => {
    const t = step / steps;
    const offset = (4 * t * (1 - t) * bend) / length;
    return { x: start.x + t * dx - offset * dy, y: start.y + t * dy + offset * dx };
  });
}
