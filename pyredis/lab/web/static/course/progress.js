// A student's progress in the items of the course. The texts of exercises are in app/draft.js.
//
// The state of an item has `isDone` and `isBegun`. That of a lesson or pitfall also has its `step`,
// the steps that were `seen`, and the answer to each block, by the block's index.

import { store } from "../app/store.js";

const key = ({ kind, name }) => `pyredis-course/${kind}/${name}`;

// Answers are stored by the index of their block, so they are dropped if the blocks change.
const shape = ({ blocks = [] }) => blocks.map((block) => block.type[0]).join("");

/** Return the state of an item, as any tab has last changed it. */
export function load(item) {
  const { shape: saved, ...state } = store.get(key(item)) ?? {};
  return saved === shape(item) ? state : {};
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
  return Object.keys(rest).length > 0 ? "begun" : "";
}
