// The choice between the two pages at one address: the fragment selects the course or the sandbox.

import { startSandbox } from "./sandbox.js";

const isCourse = () => /^#(course|lesson|pitfall|exercise)s?(\/|$)/.test(location.hash);

/**
 * Build the page. `backend` has `request(body)`, `open(type)` for the requests "open" and "course",
 * and, if Python runs in the browser, `prepare()` and `stop()` to start and end it, and
 * `firstRun(lesson)`, which returns a lesson's first "experiment" without waiting for Python.
 */
export async function start(backend) {
  const wasCourse = isCourse();
  addEventListener("hashchange", (event) => {
    if (isCourse() === wasCourse) return;
    event.stopImmediatePropagation();
    location.reload();
  });
  if (wasCourse) (await import("../course/course.js")).startCourse(backend);
  else startSandbox(backend.request, () => backend.open("open"));
}
