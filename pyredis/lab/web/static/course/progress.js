// A student's progress in the items of the course. The texts of exercises are in app/draft.js.
//
// The state of an item has `isDone` and `isBegun`. That of a lesson or pitfall also has its `step`,
// the steps that were `seen`, and the answer to each block, by the block's index.

import { store } from "../app/store.js";
import { stepsOf } from "./steps.js";

const key = ({ kind, name }) => `pyredis-course/${kind}/${name}`;

// Answers are stored by the index of their block, so they hold only up to the first changed block.
const shape = ({ blocks = [] }) => blocks.map((block) => block.type[0]).join("");

/** Return the state of an item, as any tab has last changed it. */
export function load(item) {
  const { shape: saved = "", ...state } = store.get(key(item)) ?? {};
  if (saved === shape(item)) return state;
  const changed = [...shape(item)].findIndex((type, index) => type !== saved[index]);
  if (changed === 0 || !item.blocks) return {};
  return upTo(changed < 0 ? item.blocks.length : changed, item, state);
}

/** Return the part of a state that is about the blocks before the index `end`. */
function upTo(end, item, { step, seen, before, isDone, ...answers }) {
  const last = stepsOf(item).findLastIndex(({ block }) => block < end);
  return {
    ...Object.fromEntries(Object.entries(answers).filter(([block]) => Number(block) < end)),
    isDone,
    step: step && Math.max(0, Math.min(step, last)),
    seen: seen?.filter((index) => index <= last),
    before: before && upTo(end, item, before),
  };
}

/** Replace the state of an item. */
export function save(item, state) {
  store.set(key(item), { ...state, shape: shape(item) });
}

/** Change some keys of an item's state. */
export function update(item, changes) {
  save(item, { ...load(item), ...changes });
}

/** Call `onChange()` when another tab has changed an item's state, until `signal` is aborted. */
export function watch(item, onChange, signal) {
  store.watch(key(item), onChange, signal);
}

/** Return "done", "begun" or "". */
export function status(item) {
  const { isDone, seen, before, ...rest } = load(item);
  if (isDone) return "done";
  return Object.values(rest).some((value) => value !== undefined) ? "begun" : "";
}
