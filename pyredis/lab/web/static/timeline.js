// The timeline: a lane for each node, below a ruler of the whole run.

import {
  clamp,
  clock,
  count,
  counted,
  duration,
  fill,
  fit,
  html,
  svg,
  textWidth,
  zoom,
} from "./dom.js";
import { appearance, roleName, sentence } from "./run.js";

const TEXT = 13;
const RIGHT = 16;
const RULER_Y = 9;
const AXIS_Y = 28;
const FAULTS_Y = 44;
const LANES_Y = 62;

const SENTINEL_LOOKS = {
  monitoring: "sentinel idle",
  SDOWN: "sentinel suspicious",
  ODOWN: "sentinel convinced",
  election: "sentinel leading",
  failover: "sentinel leading",
  TILT: "paused",
};

/** Return a key of `SENTINEL_LOOKS`, "down" or "paused". Only suspected primaries count. */
function sentinelStatus(node, state) {
  const look = appearance(node, state);
  if (look !== "sentinel") return look;
  if (state.phase) return { tilt: "TILT", wait_start: "election" }[state.phase] ?? "failover";
  if (state.failed?.length) return "ODOWN";
  const primaries = Object.values(state.groups ?? {});
  return state.suspects?.some((name) => primaries.includes(name)) ? "SDOWN" : "monitoring";
}

/** Return the labels for the steps of one time, from the complete one to the shortest. */
function stepLabels(events) {
  const steps = events.map((event) => (event.action ? sentence(event) : "violation"));
  // "kill n1" and "kill n2" become "kill n1, n2".
  const verbs = steps.map((step) => step.match(/^([\w-]+) \S+$/)?.[1]);
  const repeats = (at) => verbs[at] && verbs[at] === verbs[at - 1];
  const whole = steps
    .map((step, at) => (repeats(at) ? `, ${step.split(" ")[1]}` : at ? `; ${step}` : step))
    .join("");
  // A step in brief is its verb, or the name of its command with the node that gets it.
  const brief = steps.map((step) => step.match(/^(?:\S+: )?(?:[A-Z]+ [A-Z]{3,}(?= |$)|\S+)/)[0]);
  const names = brief.map((step) => step.split(" ").at(-1));
  const short = [brief, names].map((parts) => [...new Set(parts)].join("; "));
  return [whole, ...short, ...(steps.length > 1 ? [`${steps.length} steps`] : [])];
}

/** Join a client's losses of consecutive writes, which differ only in the servers that had them. */
function joined(losses) {
  const spans = [];
  for (const { count, from, until, ranges } of losses) {
    const before = spans.at(-1);
    const last = ranges.at(-1)?.[1];
    if (before && before.last + 1 === ranges[0]?.[0]) {
      Object.assign(before, { count: before.count + count, until, last });
    } else spans.push({ count, from, until, last });
  }
  return spans;
}

export class Timeline {
  static label = "Timeline";
  static suits = (story) => story.nodes.length > 0;

  /** `onTime(time)` is called while the user drags, `onEvent(event)` for a click on a mark. */
  constructor(run, onTime, onEvent) {
    this.run = run;
    this.onEvent = onEvent;
    this.cursor = svg("path.cursor");
    const seek = ({ clientX }) => {
      const x = (clientX - this.drawing.getBoundingClientRect().left) / this.scale();
      onTime(this.axis.time((x - this.left) / this.span));
    };
    this.drawing = svg("svg", {
      role: "slider",
      tabindex: 0,
      "aria-label": "Time",
      onpointerdown: (pointer) => {
        if (pointer.target.closest(".mark")) return;
        this.drawing.setPointerCapture(pointer.pointerId);
        seek(pointer);
      },
      onpointermove: (pointer) =>
        this.drawing.hasPointerCapture(pointer.pointerId) && seek(pointer),
    });
    this.element = html("div.timeline", {}, this.drawing);
  }

  scale() {
    return this.drawing.getBoundingClientRect().width / this.width;
  }

  x(time) {
    return this.left + this.span * this.axis.position(time);
  }

  uniformX(time) {
    return this.left + (this.span * time) / this.axis.end;
  }

  /** Draw everything but the cursor. `difference` is the time at which two runs diverge. */
  resize(axis, difference) {
    const { run } = this;
    const { outages, losses } = run.story;
    const affected = [...outages, ...losses].map((e) => e.client);
    const clients = run.names("client").filter((name) => affected.includes(name));
    // The harm comes first, since a low window shows only the first lanes.
    const names = [...clients, ...run.groups.flat(), ...run.names("sentinel")];
    const widest = Math.max(...names.map((name) => textWidth(name, TEXT, 600)));
    this.axis = axis;
    this.width = this.element.clientWidth / zoom();
    this.left = clamp(widest + 22, 56, 110);
    this.span = this.width - this.left - RIGHT;
    this.openingX = this.x(run.highlight()?.time ?? 0);
    this.pitch = clamp(Math.floor((run.story.kind === "raft" ? 84 : 130) / names.length), 14, 22);
    this.bottom = LANES_Y + names.length * this.pitch;
    this.drawing.setAttribute("viewBox", `0 0 ${this.width} ${this.bottom + 6}`);
    this.drawing.setAttribute("aria-valuemax", axis.end / 1e6);
    fill(
      this.drawing,
      this.#ruler(),
      this.#faults(),
      names.map((name, index) => this.#lane(name, LANES_Y + index * this.pitch)),
      axis.has(difference) &&
        svg("path.difference", { d: `M${this.x(difference)} ${LANES_Y - 3}V${this.bottom + 6}` }),
      this.cursor,
    );
  }

  draw({ time }) {
    const top = this.uniformX(time);
    const x = this.x(time);
    const head = `M${top - 3} ${RULER_Y - 6}h6l-3 5Z`;
    const shaft = `M${top} ${RULER_Y}${fan(top, x)}M${x} ${FAULTS_Y + 15}V${this.bottom + 4}`;
    this.cursor.setAttribute("d", this.axis.has(time) ? head + shaft : head);
    this.drawing.setAttribute("aria-valuenow", time / 1e6);
    this.drawing.setAttribute("aria-valuetext", clock(time));
  }

  /** Draw the tick labels, and bands that show where each interval lies in uniform time. */
  #ruler() {
    const ticks = this.axis.ticks(72 / this.span).sort((a, b) => a.time - b.time);
    return [
      svg("text.label", { x: this.left - 8, y: RULER_Y + 5 }, "time"),
      svg("path.ruler", { d: `M${this.left} ${RULER_Y}h${this.span}` }),
      ticks.map(({ time }, index) => {
        const next = ticks[index + 1]?.time ?? this.axis.until;
        const [top, x, nextTop, nextX] = [time, next].flatMap((t) => [this.uniformX(t), this.x(t)]);
        const back = fan(nextX, nextTop, AXIS_Y, RULER_Y);
        const text = `${time / 1e6} s`;
        const center = Math.min(x, this.width - 4 - textWidth(text, TEXT) / 2);
        return [
          svg(index % 2 ? "path.fan" : "path.fan.even", {
            d: `M${top} ${RULER_Y}${fan(top, x)}H${nextX}${back}Z`,
          }),
          svg("path.grid", { d: `M${x} ${LANES_Y - 2}V${this.bottom}` }),
          svg("text.tick", { x: center, y: AXIS_Y + 13 }, text),
        ];
      }),
    ];
  }

  /** Draw one mark for all steps of the same time. */
  #faults() {
    const moments = new Map();
    for (const event of this.run.story.events) {
      if (!["fault", "violation"].includes(event.type) || !this.axis.has(event.time)) continue;
      moments.set(event.time, [...(moments.get(event.time) ?? []), event]);
    }
    const times = [...moments.keys()];
    return [
      times.length > 0 && svg("text.label", { x: this.left - 8, y: FAULTS_Y + 12 }, "steps"),
      [...moments.values()].map((events, index) => {
        const x = this.x(times[index]);
        const room = (index + 1 < times.length ? this.x(times[index + 1]) : this.width) - x - 16;
        const text = stepLabels(events).find((label) => textWidth(label, TEXT, 600) <= room);
        return this.#mark(
          "fault",
          events,
          svg("path", { d: `M${x - 5} ${FAULTS_Y + 3}h10l-5 10Z` }),
          text && svg("text", { x: x + 8, y: FAULTS_Y + 12 }, text),
        );
      }),
    ];
  }

  #lane(name, y) {
    const { run } = this;
    const node = run.nodes.get(name);
    const decisions = run.majorEvents.filter(
      (e) => e.node === name && e.type !== "fault" && this.axis.has(e.time),
    );
    const marks = decisions.map((event) => this.x(event.time));
    const band = (look, { from, until }, ...texts) =>
      from <= this.axis.until &&
      until >= this.axis.from &&
      this.#band(look, from, until, y, texts, marks);
    const middle = y + this.pitch / 2 - 1;
    let bands;
    if (node.type === "client") {
      const phases = run.story.outages.filter((o) => o.client === name).flatMap((o) => o.phases);
      const losses = joined(run.story.losses.filter((loss) => loss.client === name));
      const total = losses.reduce((sum, loss) => sum + loss.count, 0);
      const lost = (loss) => {
        const share = loss.count < total ? `${count(loss.count)} of ` : "";
        const texts = [counted(total, "write"), count(total)].map((all) => `${share}${all} lost`);
        return band("lost", loss, ...texts, "lost");
      };
      bands = [
        band("client", { from: 0, until: run.story.end }),
        phases.map((p) => band("outage", p, `${p.name} ${duration(p.until - p.from)}`, p.name)),
        losses.map(lost),
      ];
    } else if (node.type === "sentinel") {
      const spans = run.spans(name, (state) => sentinelStatus(node, state));
      const look = (value) => SENTINEL_LOOKS[value] ?? value;
      bands = spans.map((span) => band(look(span.value), span, span.value));
    } else if (run.story.kind === "raft") {
      const idle = "idle replica";
      const looks = { leader: "primary", follower: "replica", recovering: idle, played: idle };
      const spans = run.spans(name, (state) =>
        state.status === "up" && state.log
          ? roleName(state) + (state.epoch === undefined ? "" : ` in term ${state.epoch}`)
          : appearance(node, state),
      );
      bands = spans.map((span) => {
        const [role] = span.value.split(" ");
        return band(looks[role] ?? role, span, span.value, role);
      });
    } else {
      const spans = run.spans(name, (state) => appearance(node, state));
      bands = spans.map((span) => band(span.value, span, span.value));
    }
    return [
      svg(
        "text.label.node",
        { x: this.left - 8, y: middle + 4 },
        fit(name, this.left - 12, TEXT, 600),
      ),
      bands,
      decisions.map((event, index) =>
        this.#mark(
          "decision",
          [event],
          svg("path", { d: `M${marks[index]} ${middle - 5}l5 5-5 5-5-5Z` }),
        ),
      ),
    ];
  }

  /** Draw an interval, with the first of `texts` that fits into the widest gap between marks. */
  #band(look, from, until, y, texts, marks) {
    const x = this.x(from);
    const width = Math.max(2, this.x(until) - x - 1);
    const place = (obstacles) => {
      const inside = obstacles.filter((each) => each >= x && each <= x + width);
      const edges = [x - 4, ...inside.sort((a, b) => a - b), x + width + 4];
      const gaps = edges.slice(1).map((edge, index) => [edges[index], edge - edges[index]]);
      const [start, room] = gaps.reduce((best, gap) => (gap[1] > best[1] ? gap : best));
      const text = texts.find((each) => textWidth(each, TEXT) + (marks.length ? 16 : 11) < room);
      return { start, room, text };
    };
    // If there is room, the text also avoids the cursor's first position, which is seen the most.
    const anywhere = place(marks);
    const aside = place([...marks, this.openingX]);
    const { start, room, text } = aside.text === anywhere.text ? aside : anywhere;
    return svg(
      "g.band",
      { class: look },
      texts[0] && svg("title", {}, `${texts[0]}: ${clock(from)} to ${clock(until)}`),
      svg("rect", { x, y, width, height: this.pitch - 2, rx: 3 }),
      text && svg("text", { x: start + room / 2, y: y + this.pitch / 2 + 3.5 }, text),
    );
  }

  #mark(kind, events, ...shapes) {
    const event = events.at(-1);
    const title = svg("title", {}, `${clock(event.time)}: ${events.map((e) => e.text).join("; ")}`);
    return svg(`g.mark.${kind}`, { onclick: () => this.onEvent(event) }, title, shapes);
  }
}

/** Return a path segment that curves from the uniform ruler to the elastic axis. */
function fan(fromX, toX, fromY = RULER_Y, toY = AXIS_Y) {
  const middle = (fromY + toY) / 2;
  return `C${fromX} ${middle} ${toX} ${middle} ${toX} ${toY}`;
}
