// A lesson runs Python in a module worker, which browsers refuse to a page that is opened from a
// folder. There, a link to a lesson leads to its heading in the list of lessons instead, which
// gives the command that opens the lesson.

if (location.protocol === "file:") {
  for (const button of document.querySelectorAll("a.play")) button.remove();
  for (const link of document.querySelectorAll("a[data-heading]")) link.href = link.dataset.heading;
}
