// The runs of one lesson or pitfall. Each is requested once, and has one figure.

import { Figure } from "./figure.js";
import { captionsOf } from "./steps.js";

// These parts of a card appear with the first caption that marks them.
const INTRODUCED = ["id", "offset", "backlog", "commit", "progress"];

export class Experiments {
  /** `backend` is described in start.js. */
  constructor(item, backend) {
    this.item = item;
    this.backend = backend;
    this.loading = new Map(); // the promises of `load`, by name
  }

  /** Return the response to "experiment", with the captions in its `scenes`, and its `figure`. */
  load(name) {
    if (!this.loading.has(name)) {
      const loading = this.#fetch(name).then((response) => {
        const scenes = response.scenes.map((scene) => this.#captioned(name, scene));
        return { ...response, scenes, figure: new Figure(response.story, scenes) };
      });
      loading.catch(() => this.loading.delete(name)); // The next call tries again.
      this.loading.set(name, loading);
    }
    return this.loading.get(name);
  }

  /** Return the verdicts on the answers about a run. Both are by the index of their block. */
  async judge(name, answers) {
    const isSkipped = Object.values(answers).every((answer) => answer === undefined);
    const response = await (isSkipped ? this.load(name) : this.#request(name, answers));
    return response.verdicts;
  }

  #fetch(name) {
    const { kind, number, experiments } = this.item;
    const isFirst = kind === "lesson" && name === Object.keys(experiments)[0];
    return isFirst && this.backend.firstRun
      ? this.backend.firstRun(number)
      : this.#request(name, {});
  }

  #request(name, answers) {
    const { kind, number } = this.item;
    return this.backend.request({ type: "experiment", kind, number, name, answers });
  }

  #captioned(name, scene) {
    const { blocks } = this.item;
    const own = captionsOf(blocks[scene.block]).slice(0, scene.caption + 1);
    const past = [...blocks.slice(0, scene.block).flatMap(captionsOf), ...own];
    const marked = past.flatMap(({ subjects }) => subjects.map(({ part }) => part));
    const isPrediction = (block) => block.type === "predict" && block.experiment === name;
    return {
      ...scene,
      ...own.at(-1),
      isQuestion: isPrediction(blocks[scene.block]),
      omitted: INTRODUCED.filter((part) => !marked.includes(part)),
      hidesVerdict: blocks.slice(scene.block).some(isPrediction),
    };
  }
}

/** Return a scene for a run that has no caption to show: its end, above a panel. */
export function ending(story, panel = "timeline") {
  const subjects = [{ node: "", part: panel, item: "" }];
  return { time: story.end, text: ["The end of the run."], subjects, omitted: INTRODUCED };
}
