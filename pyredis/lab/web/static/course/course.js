// The course's page: its contents, and the item that the fragment names, such as `#lesson/6`.
//
// A fragment only selects an installed item. It carries no text that could be run.

import { showProblem } from "../app/controls.js";
import { fill, html } from "../dom.js";
import { DocumentPage } from "./document.js";
import { ExercisePage } from "./exercise.js";
import { Jobs, link, prose } from "./parts.js";
import { status } from "./progress.js";
import { Screen } from "./screen.js";

const SECTIONS = {
  lesson: ["Lessons", "About 20 minutes each: predict a run, watch it, break it, and repair it."],
  pitfall: ["Pitfalls", "Mistakes from production, each run with and without its cure."],
  exercise: ["Exercises", "Predict, attack, configure, or write a rule that the servers then use."],
};
const INTRODUCTION =
  "Replication, Sentinel and cluster, shown by the real server code in a simulator. " +
  "You need to know GET and SET, and nothing about distributed systems. " +
  "Your answers stay in this browser.";

/** Build the page. `backend` is described in start.js. */
export async function startCourse(backend) {
  const style = html("link", { rel: "stylesheet", href: new URL("course.css", import.meta.url) });
  const isStyled = new Promise((resolve) => (style.onload = style.onerror = resolve));
  document.head.append(style);
  try {
    const [catalog] = await Promise.all([backend.open("course"), isStyled]);
    new Course(backend, catalog).route();
  } catch ({ message }) {
    showProblem(message);
  }
}

const address = ({ kind, name, number }) => `#${kind}/${kind === "lesson" ? number : name}`;

class Course {
  constructor(backend, catalog) {
    this.backend = backend;
    this.items = Object.keys(SECTIONS).flatMap((kind) =>
      catalog[kind].map((item) => ({ ...item, kind })),
    );
    this.answerMax = catalog.answer_max;
    this.edits = catalog.edits && html("p.edits", { role: "note" }, catalog.edits);
    this.jobs = new Jobs(backend);
    this.screen = new Screen(backend.request);
    addEventListener("hashchange", () => this.route());
  }

  route() {
    const [, kind, name] = location.hash.match(/^#([a-z]*?)s?(?:\/(.*))?$/s) ?? [];
    const names = (item) => [encodeURI(item.name), item.number?.toString()];
    const item = name && this.#all(kind).find((each) => names(each).includes(name));
    this.jobs.cancel();
    this.screen.hide();
    this.page?.close();
    if (item) this.#showItem(item);
    else this.#showContents(name && `This course has no such ${kind}.`);
    scrollTo(0, 0);
    document.querySelector("h1").focus({ preventScroll: true });
    if (!name && kind !== "lesson") document.getElementById(`all-${kind}s`)?.scrollIntoView();
  }

  #all(kind) {
    return this.items.filter((item) => item.kind === kind);
  }

  #show(look, eyebrow, title, content) {
    document.title = `${title} · pyredis lab`;
    const top = html(
      "div.top",
      { role: "navigation" },
      html("strong.brand", {}, "pyredis ", html("span", {}, "lab")),
      look === "contents"
        ? Object.entries(SECTIONS).map(([kind, [label]]) => link(`#${kind}s`, label))
        : link("#course", "Contents"),
      link("#", "Sandbox"),
    );
    const heading = [html("p.eyebrow", {}, eyebrow), html("h1", { tabindex: -1 }, title)];
    const article = html("article.prose", {}, top, this.edits, heading, content);
    fill(document.body, html(`div.course.${look}`, {}, article));
  }

  #showItem(item) {
    const { kind, type, title } = item;
    const siblings = this.#all(kind);
    const next = siblings[siblings.indexOf(item) + 1];
    const footer = html(
      "div.next",
      {},
      link(`#${kind}s`, `All ${kind}s`),
      next && link(address(next), `Next: ${next.title}`),
    );
    const { backend, jobs, screen, edits, answerMax } = this;
    const given = { backend, jobs, screen, edits, answerMax, footer, restart: () => this.route() };
    if (kind === "exercise") {
      this.page = new ExercisePage(item, given);
      this.#show(kind, `Exercise: ${type}`, title, this.page.content);
    } else {
      document.title = `${title} · pyredis lab`;
      this.page = new DocumentPage(item, given);
      fill(document.body, this.page.element);
      this.page.open();
    }
    this.backend.prepare?.();
  }

  #showContents(problem) {
    const entry = (item) => {
      const state = status(item);
      const detail = {
        lesson: () => prose(item.summary),
        pitfall: () => item.name,
        exercise: () => [item.name, " · ", item.type, item.lesson && ` · lesson ${item.lesson}`],
      }[item.kind]();
      const badge = state === "done" ? "✓" : `${item.kind === "lesson" ? item.number : ""}`;
      const content = [
        html("span.badge", { "aria-hidden": true }, badge),
        html("strong", {}, item.title, state && html("small", {}, ` ${state}`)),
        html("span.note", {}, detail),
      ];
      return html("li", { class: state }, link(address(item), content));
    };
    const section = ([kind, [title, description]]) => {
      const items = this.#all(kind);
      const done = items.filter((item) => status(item) === "done").length;
      return html(
        "section",
        { id: `all-${kind}s` },
        html("h2", {}, title, html("span.note", {}, `${done} of ${items.length} done`)),
        html("p.note", {}, description),
        html("ul.entries", {}, items.map(entry)),
      );
    };
    this.#show("contents", "The course", "How Redis stays available, and when it loses data", [
      problem && html("p.alert", { role: "alert" }, problem),
      html("p.summary", {}, INTRODUCTION),
      Object.entries(SECTIONS).map(section),
    ]);
  }
}
