// The inspector: the story in words, the causes of an event, and the reasons for waiting.

import { clock, counted, duration, fill, html, patch } from "./dom.js";
import { measuredUntil } from "./harms.js";

const TABS = { story: "Story", why: "Why?", whyNot: "Why not?", scenario: "Scenario" };
const KEY_EVENTS = 6; // of a chain, which are shown with the steps that caused it
const REASONS_MAX = 3; // of one phase
const EXCERPT_LINES = 3; // before the deciding line; one more follows it
const RECONNECT_US = 1_000_000; // between a Sentinel's attempts to connect

const SEARCHING = "Looking for its cause: the simulator is repeating the run without each step…";

const FILES = "Such a file is a snapshot, an AOF or, with pyredis' defaults, a journal.";

const longestFirst = (a, b) => b.until - b.from - (a.until - a.from);

/** Keep each duration on one line with its unit. */
const unbroken = (text) => text.replace(/(?<=\d) (?=m?s\b)/g, "\u00a0");

/** Drop the references between the lines of a reply to WHY, which is folded on the page. */
const standalone = (text) => text.replace(/ \(see \w+\)/g, "");

const sentence = (text) => `${text[0].toUpperCase()}${unbroken(text.slice(1))}.`;

export class Inspector {
  /**
   * `actions` has the callbacks `onTab(tab)`, `onEvent(event)`, `onNode(name)`,
   * `onObserver(name)` and `onOtherRun()`.
   */
  constructor(actions) {
    this.actions = actions;
    this.tabs = Object.entries(TABS).map(([tab, label]) =>
      html("button", { role: "tab", "data-tab": tab, onclick: () => actions.onTab(tab) }, label),
    );
    this.panel = html("div.panel", { role: "tabpanel", tabindex: 0 });
    const tabList = html("div.tabs", { role: "tablist" }, this.tabs);
    this.runName = html("strong");
    const other = html("button", { onclick: actions.onOtherRun }, "Show the other");
    this.subject = html("p.subject", {}, this.runName, other);
    this.element = html("aside.inspector", {}, tabList, this.subject, this.panel);
  }

  /** `name` is given if the run is one of two. */
  draw(run, view, name) {
    this.subject.hidden = !name;
    fill(this.runName, name);
    for (const tab of this.tabs) tab.setAttribute("aria-selected", tab.dataset.tab === view.tab);
    const event = view.event ?? run.lastMajorEvent(view.time);
    const [subject, content] = {
      story: [null, () => this.#story(run)],
      why: [event?.id, () => this.#why(run, event, view.searching)],
      whyNot: [view.node, () => this.#whyNot(run, view)],
      scenario: [null, () => listing(run.story.scenario, 1)],
    }[view.tab];
    const { shown } = this;
    // In the present of a live run, the list keeps its newest event in view, until the user scrolls.
    const isPresent = !view.event && view.time >= run.story.end;
    const isNew = !shown?.isPresent || event?.id !== shown.event || view.tab !== shown.tab;
    const follows = isPresent && (isNew || this.#isInView(shown.event));
    if (view.tab !== shown?.tab || subject !== shown.subject) {
      const hadFocus = this.panel.contains(document.activeElement);
      fill(this.panel, content()).scrollTop = 0;
      if (hadFocus) this.panel.focus();
    } else if (run !== shown.run || view.tab === "whyNot" || view.searching !== shown.searching)
      patch(this.panel, content());
    const { tab, searching } = view;
    this.shown = { run, tab, searching, subject, event: event?.id, isPresent };
    for (const item of this.panel.querySelectorAll("button.event")) {
      const isCurrent = Number(item.dataset.id) === event?.id;
      if (isCurrent && (follows || item.ariaCurrent === "false")) this.#scrollTo(item);
      item.setAttribute("aria-current", isCurrent);
    }
  }

  #isInView(id) {
    const visible = this.panel.getBoundingClientRect();
    const box = this.panel.querySelector(`.event[data-id="${id}"]`)?.getBoundingClientRect();
    return box?.bottom > visible.top && box.top < visible.bottom;
  }

  /** Scroll only the panel. On a phone, scrolling the page would push the picture out of view. */
  #scrollTo(item) {
    const visible = this.panel.getBoundingClientRect();
    const { top, bottom } = item.getBoundingClientRect();
    this.panel.scrollTop += Math.min(0, top - visible.top) + Math.max(0, bottom - visible.bottom);
  }

  #story(run) {
    const { summary, outages, losses, unavailable, heartbeats } = run.story;
    const line = (wanted) => summary.find(({ kind }) => kind === wanted)?.text;
    const longest = outages.toSorted(longestFirst);
    // A story without a summary is not complete yet.
    const hasWriters = run.names("client").length > 0 && !run.story.unmeasured;
    const isMeasured = hasWriters && summary.length > 0;
    return [
      losses.map((loss) => this.#loss(run, loss)),
      longest.slice(0, 2).map((outage) => this.#outage(run, outage)),
      isMeasured &&
        !outages.length &&
        html("p.figure", {}, html("strong", {}, "No"), ` outage${measuredUntil(run.story)}`),
      !hasWriters && html("p.note", {}, "Outages and losses are not measured in this run."),
      longest.length > 2 && html("p.note", {}, `The timeline shows all ${longest.length} outages.`),
      isMeasured && line("loss-total") && html("p.note", {}, `${line("loss-total")}.`),
      isMeasured && line("open") && html("p.alert", {}, `${line("open")}.`),
      unavailable.map(({ client, count, where }) =>
        html("p", {}, `Unavailable but not lost: ${count} of ${client}'s writes (${where}).`),
      ),
      unavailable.some(({ where }) => where.includes("its files")) && html("p.note", {}, FILES),
      html("h2", {}, "What happened"),
      this.#events(run.majorEvents),
      html(
        "details",
        {},
        html("summary", {}, "Summary as text"),
        summary.map(({ label, text }) => html("p", {}, label ? `${label} ${text}` : text)),
      ),
      !heartbeats && html("p.note", {}, "Heartbeats were left out to keep this page small."),
    ];
  }

  /** Tell who acknowledged lost writes, what doomed them, what came next, and what discarded them. */
  #loss(run, loss) {
    const { client, count, node, from, until, reached, because, doom, discard } = loss;
    const when = count > 1 ? `from ${clock(from)} to ${clock(until)}` : `at ${clock(from)}`;
    const copies = reached ? `, and copied to ${reached.join(", ") || "no other server"}` : "";
    const path = doom ? run.pathOf(loss) : [];
    const explained = path.find((event) => event.note); // Several nodes can have the same note.
    const link = (event) =>
      event && [
        html(
          "button.turn",
          { onclick: () => this.actions.onEvent(event) },
          html("span.time", {}, clock(event.time)),
          html("span", {}, unbroken(event.text)),
        ),
        event.rule === "ReconfigurationSent" && delivery(run, event),
        event.note && event === explained && html("p.note.reason", {}, unbroken(event.note)),
      ];
    const turn = (label, { event, text }) => [
      html(
        "p",
        {},
        html("strong", {}, `${event === null ? "Not yet " + label.toLowerCase() : label}: `),
        `${text}.`,
      ),
      link(run.story.events[event]),
    ];
    return html(
      "section.loss",
      {},
      html("p.figure", {}, html("strong", {}, counted(count, "write")), ` of ${client} lost`),
      because && html("p.because", {}, sentence(because.text)),
      html("p", {}, html("strong", {}, "Acknowledged"), unbroken(` by ${node} ${when}${copies}.`)),
      doom && [turn("Doomed", doom), path.map(link), turn("Discarded", discard)],
    );
  }

  #outage(run, { client, from, until, ended, phases, because }) {
    const total = Math.max(1, until - from);
    const rows = phases.map((phase) => {
      const length = phase.until - phase.from;
      const bar = html("span.bar");
      bar.style.marginLeft = `${(98 * (phase.from - from)) / total}%`;
      bar.style.width = `${(98 * length) / total}%`;
      const event = run.story.events[phase.event];
      const attributes = event ? { onclick: () => this.actions.onEvent(event) } : { disabled: "" };
      const reason = ({ node, from, until, text }) =>
        html("p.note.reason", {}, unbroken(`For ${duration(until - from)}, ${node} ${text}.`));
      return [
        html(
          "button.phase",
          { title: phase.text, ...attributes },
          html("span", {}, phase.name),
          html("span", {}, bar),
          html("span.time", {}, duration(length)),
        ),
        phase.reasons.slice(0, REASONS_MAX).map(reason),
      ];
    });
    const figure = html("strong", {}, `${ended ? "" : "over "}${duration(total)}`);
    return html(
      "section.outage",
      {},
      html("p.figure", {}, figure, ` without service for ${client}`),
      because && html("p.because", {}, sentence(because.text)),
      rows,
      !ended && isolation(run, client, until),
    );
  }

  #why(run, event, isSearching) {
    if (!event) return html("p.note", {}, "Nothing has happened yet. Press → for the first event.");
    const effects = run.story.events.filter(
      (each) => each.cause === event.id && each.type !== "why",
    );
    const losses = run.story.losses.filter(
      (loss) =>
        loss.doom &&
        ([loss.doom.event, loss.discard.event].includes(event.id) ||
          run.pathOf(loss).includes(event)),
    );
    return [
      html("p.note", {}, `At ${clock(event.time, 6)}`),
      html("p.lead", {}, event.text),
      event.arrived === null && html("p.alert", {}, "This message was never delivered."),
      event.note && html("p", {}, unbroken(event.note)),
      missedRestart(run, event),
      event.type === "fault" && html("p", {}, "This is a step of the scenario."),
      this.#causes(run, event, isSearching),
      losses.length > 0 && [
        html("h2", {}, "Its part in a loss"),
        losses.map((loss) => this.#loss(run, loss)),
      ],
      event.function && html("h2", {}, "The rule"),
      source(run, event),
      effects.length > 0 && [html("h2", {}, "What followed"), this.#events(effects, "effects")],
    ];
  }

  /** Show the steps that an experiment has found, and the major events since; the rest is folded. */
  #causes(run, event, isSearching) {
    if (event.type === "fault") return null;
    const { events } = run.story;
    const chain = run.causes(event).filter((each) => each.type !== "fault");
    // Only major events are tested. A smaller one is explained by the last of those before it.
    const tested = chain.find((each) => each.major);
    const because = tested?.because;
    const steps = because?.steps.map((id) => events[id]) ?? [];
    const earlier = chain.slice(1).reverse();
    const major = earlier.filter((each) => each.major).slice(-KEY_EVENTS);
    const shown = [...steps, ...major].sort((a, b) => a.id - b.id);
    const subject = tested === event ? "" : `Before this, ${tested?.text}, `;
    const note = because
      ? "The simulator has repeated the run without each step."
      : "These events came before it.";
    return [
      isSearching && !because && html("p.searching", { role: "status" }, SEARCHING),
      (because || shown.length > 0) && [
        html("h2", {}, because ? "Because" : "After"),
        because &&
          html("p.because", {}, subject ? `${subject}${because.text}.` : sentence(because.text)),
        this.#events(shown, "causes"),
        html("p.note", {}, note),
      ],
      earlier.length > major.length &&
        html(
          "details.chain",
          {},
          html("summary", {}, `All ${earlier.length} events that led up to it`),
          this.#events(earlier),
        ),
    ];
  }

  #whyNot(run, { time, node, observer }) {
    const names = [...run.nodes.keys()];
    const given = names.flatMap((name) => run.answers(name, time));
    const running = given.filter((answer) => run.state(answer.node, time).status === "up");
    // Without a selection, show the node that is closest to a failover.
    const [closest] = running.toSorted((a, b) => run.unmetIndex(b) - run.unmetIndex(a));
    const name = node ?? closest?.node;
    if (!name) return html("p.note", {}, "No node decides about failovers at this moment.");
    const own = running.filter((answer) => answer.node === name);
    const others = given.filter((answer) => answer.node !== name);
    const { status = "up" } = run.state(name, time);
    const next = run.nextDecision(name, time);
    const toggle = {
      "aria-pressed": observer === name,
      onclick: () => this.actions.onObserver(observer === name ? null : name),
    };
    const other = (answer) => {
      const state = run.state(answer.node, time);
      return html(
        "button.answer",
        { onclick: () => this.actions.onNode(answer.node) },
        html("strong", {}, answer.node),
        html(
          "span",
          {},
          running.includes(answer) ? standalone(answer.text) : `It is ${state.status}.`,
        ),
      );
    };
    const absent = status === "up" ? "does not decide about failovers" : `is ${status}`;
    return [
      own.map((answer) => checklist(run, answer, time)),
      !own.length && html("p.note", {}, `${name} ${absent}.`),
      html("button.wide", toggle, `Show the world as ${name} believes it`),
      next && [
        html("h2", {}, `Its next decision, in ${duration(next.time - time)}`),
        this.#events([next]),
      ],
      others.length > 0 && [html("h2", {}, "The other nodes"), others.map(other)],
    ];
  }

  #events(events, kind = "") {
    const item = (event) =>
      html(
        "button.event",
        { class: event.type, "data-id": event.id, onclick: () => this.actions.onEvent(event) },
        html("span.time", {}, clock(event.time)),
        html("span", {}, unbroken(event.text)),
      );
    return html(
      "ol.events",
      { class: kind },
      events.map((event) => html("li", {}, item(event))),
    );
  }
}

/** Tell when the command of a Sentinel's decision has reached its server. */
function delivery(run, decision) {
  const message = run.story.events.find(
    ({ cause, to }) => cause === decision.id && to === decision.numbers.server,
  );
  if (message?.arrived === undefined) return null;
  const fate = message.arrived === null ? "never arrived" : `arrived at ${clock(message.arrived)}`;
  return html("p.note.reason", {}, unbroken(`Its command ${fate}.`));
}

/** Explain why a Sentinel has marked a server as down that had just restarted. */
function missedRestart(run, { rule, node, time, subject, numbers }) {
  if (rule !== "MarkedSdown" || numbers.reason !== "NO_VALID_REPLY" || numbers.ping_error) {
    return null;
  }
  const [before, last] = run.story.events
    .filter((event) => event.type === "process" && event.node === subject && event.time <= time)
    .slice(-2);
  const hasRestarted = before?.status === "down" && last.status === "up";
  if (!hasRestarted || time - last.time > RECONNECT_US) return null;
  const text =
    `${subject} had restarted at ${clock(last.time)}, but ${node} had not heard from it yet. ` +
    "As in Redis, a Sentinel tries to reconnect only once a second.";
  return html("p.note.reason", {}, unbroken(text));
}

/** Name the primaries from which a client is cut off at a time, if there are any. */
function isolation(run, client, time) {
  const { blocked = [] } = run.state("", time);
  const isCutOff = (name) =>
    blocked.some((hosts) => hosts.includes(client) && hosts.includes(name));
  const primaries = run.names("data").filter((name) => {
    const { role, status } = run.state(name, time);
    return role === "primary" && status === "up" && isCutOff(name);
  });
  if (!primaries.length) return null;
  const text = `At ${clock(time)}, ${client} was still cut off from ${primaries.join(" and ")}.`;
  return html("p.note.reason", {}, unbroken(text));
}

/** List the conditions of a failover for one node, and explain the first one that is not met. */
function checklist(run, answer, time) {
  const first = run.unmetIndex(answer);
  const step = run.majorEvents.findLast(
    (event) => event.type === "fault" && event.id > answer.id && event.time <= time,
  );
  const asOf = ` (as of ${clock(answer.time)}${step ? `, before '${step.action}'` : ""})`;
  const item = (condition, index) => {
    if (index > first) return html("li.later", { "data-mark": "·" }, condition.text);
    if (index < first) {
      const isSkipped = answer.manual && condition.automatic;
      return !isSkipped && html("li.met", { "data-mark": "✓" }, condition.text);
    }
    return html(
      "li.unmet",
      { "data-mark": "✕" },
      html("strong", {}, `Not met: ${condition.text}`),
      html("p", {}, standalone(answer.text), html("span.time", {}, unbroken(asOf))),
      step && html("p.note", {}, "A node learns of a step only from a message or a timeout."),
      source(run, condition, 0),
    );
  };
  const subject = answer.group ? `Failover of ${answer.group}` : "Failover";
  const facts = answer.lines.slice(1).map((line) => html("li", {}, line));
  return [
    html("p.lead", {}, `${subject} by ${answer.node}`),
    html("ol.conditions", {}, run.story.conditions.map(item)),
    html("details", {}, html("summary", {}, "Its whole answer"), html("ul.facts", {}, facts)),
  ];
}

/** Show the lines of a function up to that of an event or a condition, and a link to it. */
function source(run, event, before = EXCERPT_LINES) {
  const found = run.story.sources[`${event.file}:${event.function}`];
  if (!found) return null;
  const first = Math.max(found.line, event.line - before);
  const lines = found.text.split("\n").slice(first - found.line, event.line - found.line + 2);
  const indent = Math.min(...lines.filter(Boolean).map((line) => line.search(/\S|$/)));
  const whole = html(
    "div.source",
    { popover: "" },
    html("p.note", {}, `${event.file}, line ${event.line}`),
    listing(found.text, found.line, event.line),
  );
  const name = html("code", {}, `${event.function}()`);
  const onclick = ({ currentTarget }) => currentTarget.nextElementSibling.showPopover();
  const button = html("button.rule", { onclick }, name, ` in ${event.file.split("/").at(-1)}`);
  const excerpt = lines.map((line) => line.slice(indent)).join("\n");
  return [button, whole, listing(excerpt, first, event.line)];
}

function listing(text, firstLine, markedLine) {
  const lines = text
    .trimEnd()
    .split("\n")
    .map((line, index) => {
      const number = firstLine + index;
      return html(number === markedLine ? "mark" : "span", { "data-line": number }, line);
    });
  return html("pre.listing", {}, lines);
}
