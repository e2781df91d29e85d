// The choice between the two pages at one address: the fragment selects the course or the sandbox.

import { showProblem } from "./controls.js";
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
  if (!wasCourse) return startSandbox(backend.request, () => backend.open("open"));
  const course = await import("../course/course.js").catch(() => null);
  if (course) course.startCourse(backend);
  else showProblem("The course could not be loaded.");
}
