// Judges the screen of a lesson by the geometry of the page. lesson_screens.py evaluates this file.

async (subjects) => {
  const { elementsOf } = await import(new URL("subjects.js", location.href).href);
  const SMALLEST_PX = 11;
  const problems = [];
  const all = (selector) => [...document.querySelectorAll(selector)];
  const boxOf = (element) => element.getBoundingClientRect();
  const fitsAcross = (inner, outer) => inner.left > outer.left - 2 && inner.right < outer.right + 2;
  const fits = (inner, outer) =>
    fitsAcross(inner, outer) && inner.top > outer.top - 2 && inner.bottom < outer.bottom + 2;
  // The box of a text is a few pixels higher than its letters.
  const overlap = (a, b) =>
    Math.min(a.right, b.right) - Math.max(a.left, b.left) > 1 &&
    Math.min(a.bottom, b.bottom) - Math.max(a.top, b.top) > 4;
  const isInView = (element) =>
    [".viewport", ".pane", "main"]
      .map((selector) => element.closest(selector))
      .every((frame) => !frame || fits(boxOf(element), boxOf(frame)));

  for (const subject of subjects) {
    const name = Object.values(subject).filter(Boolean).join(".");
    const elements = all(".stage > svg, .extras").flatMap((root) => elementsOf(root, subject));
    if (!elements.length) problems.push(`${name} is marked, but not drawn`);
    else if (!elements.every(isInView)) problems.push(`${name} is out of view`);
  }

  for (const bar of all(".culprit rect")) {
    if (!fitsAcross(boxOf(bar), boxOf(bar.closest(".bars")))) {
      problems.push(`"${bar.nextSibling.textContent}" of the verdict is out of view`);
    }
  }

  const texts = all(".stage > svg text, .timeline text, .headline .when").map((element) => ({
    element,
    words: element.textContent,
    box: boxOf(element),
  }));
  texts.forEach(({ element, words, box }, at) => {
    const isRival = (other) => overlap(box, other.box) && [element, other.element].every(isInView);
    const rival = texts.slice(at + 1).find(isRival);
    if (rival) problems.push(`"${words}" overlaps "${rival.words}"`);
    if (!element.closest(".stage")) return;
    // An ellipsis after a space is not a cut: it stands for a reply that has not come.
    if (/\S…$/.test(words) || !fitsAcross(box, boxOf(element.closest(".pane")))) {
      problems.push(`"${words}" is cut off`);
    }
    const size = parseFloat(getComputedStyle(element).fontSize) * element.getScreenCTM().a;
    if (size < SMALLEST_PX) problems.push(`"${words}" is too small`);
  });

  const { scrollWidth, scrollHeight } = document.documentElement;
  if (scrollWidth > innerWidth || scrollHeight > innerHeight) problems.push("the page scrolls");
  if (subjects.length && !all(".headline p, .notes > *").every(isInView)) {
    problems.push("the text does not fit the screen");
  }
  const errors = all(".verdict").filter((verdict) => verdict.innerText.startsWith("Error."));
  return [...problems, ...errors.map((error) => error.innerText)];
};
