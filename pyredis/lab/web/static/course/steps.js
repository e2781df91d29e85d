// Divides a lesson or a pitfall into steps, each of which fills one screen.
//
//     type       the picture                             beside it
//     caption    the caption's moment                    the text that leads to it
//     code       stays as it was                         the function that has decided, with its values
//     question   the deciding moment                     the choices
//     review     stays as it was                         verdicts, and the text that follows a run
//     task       the run to repair, or the attempt       the scenario, and a field for more lines
//     compare    two runs, each at its last caption      their numbers
//     text       none

/**
 * @typedef {object} Step
 * @property {string} type
 * @property {string} section the heading above it; "" before the first one
 * @property {any[]} notes the Markdown that it shows, as a tree (see catalog.py)
 * @property {string[]} runs the names of the experiments that it shows
 * @property {number} [block] the index of its block
 * @property {number} [caption] the index of its caption in that block
 * @property {number[]} [judged] the blocks of the predictions whose verdicts it gives
 */

const isHeading = (node) => node[0] === "h2";
const isTable = (node) => node[0] === "table";
const plainText = (node) => (typeof node === "string" ? node : node[2].map(plainText).join(""));

/** Return the captions of a block. The question of a prediction counts as one. */
export const captionsOf = (block) =>
  block.type === "predict" ? [block.question] : (block.captions ?? []);

/** Return the steps of a lesson or pitfall. The last one is always a text. */
export function stepsOf({ blocks }) {
  /** @type {Step[]} */
  const steps = [];
  let section = "";
  let notes = []; // the text that has no step yet
  let unjudged = [];

  const add = (type, values) => {
    const heading = notes.find(isHeading);
    if (heading) section = plainText(heading);
    steps.push({ type, section, notes, runs: [], ...values });
    notes = [];
  };

  /** Give the text before the next heading to the picture that it follows. */
  const concludePicture = () => {
    const last = steps.at(-1);
    const end = notes.findIndex((node) => isHeading(node) || isTable(node));
    if (!["caption", "code", "review", "compare"].includes(last?.type) || end === 0) return;
    const conclusion = notes.splice(0, end < 0 ? notes.length : end);
    if (["review", "compare"].includes(last.type)) last.notes.push(...conclusion);
    else if (conclusion.length) steps.push({ ...last, type: "review", notes: conclusion });
  };

  const review = (experiment, values) => {
    const judged = unjudged.filter((index) => blocks[index].experiment === experiment);
    unjudged = unjudged.filter((index) => !judged.includes(index));
    if (judged.length) add("review", { runs: [experiment], judged, ...values });
  };

  blocks.forEach((block, index) => {
    const { type, experiment } = block;
    if (type === "text") notes.push(...block.markdown);
    if (["text", "scenario", "reading"].includes(type)) return;
    // Text between two comparisons introduces the second one, unless a heading divides it.
    const isIntroduction =
      type === "compare" && steps.at(-1)?.type === type && !notes.some(isHeading);
    if (!isIntroduction) concludePicture();
    // A table needs the whole width, and a question needs the reader's whole attention.
    if (notes.some(isTable) || (type === "predict" && !notes.every(isHeading))) add("text");
    if (type === "watch") {
      for (const caption of block.captions.keys()) {
        const place = { runs: [experiment], block: index, caption };
        add("caption", place);
        if (block.captions[caption].has_code) add("code", place);
      }
      review(experiment, { block: index, caption: block.captions.length - 1 });
    } else if (type === "predict") {
      add("question", { runs: [experiment], block: index, caption: 0 });
      unjudged.push(index);
      const continuesRun = (later) => later.experiment === experiment && captionsOf(later).length;
      if (!blocks.slice(index + 1).some(continuesRun)) review(experiment);
    } else if (type === "task") {
      add("task", { runs: [block.base], block: index });
    } else {
      add("compare", { runs: block.experiments, block: index });
    }
  });
  concludePicture();
  add("text");
  return steps;
}
