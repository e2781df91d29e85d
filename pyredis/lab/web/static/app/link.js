// An experiment as the fragment of a link, and as a file.
//
// Browsers do not send a fragment to the server. It is plain text, so it cannot hide anything.

import { tabStore } from "./store.js";

const FRAGMENT_MAX = 60_000;

export function toFragment({ scenario, seed, without }) {
  const values = { seed, ...(without.length && { without }), scenario };
  return `#${new URLSearchParams(values)}`;
}

/** Return the address of the sandbox with an experiment, and a moment of it (`Viewer.moment`). */
export function toLink(experiment, moment = "") {
  return location.origin + location.pathname + toFragment(experiment) + (moment && `&${moment}`);
}

/** Return the experiment of a fragment. Throws an Error if it has none. */
export function fromFragment(fragment) {
  const values = new URLSearchParams(fragment.slice(1));
  const [scenario, seed, without] = ["scenario", "seed", "without"].map((key) => values.get(key));
  const isValid =
    fragment.length <= FRAGMENT_MAX &&
    scenario?.trim() &&
    /^\d{1,15}$/.test(seed) &&
    /^[a-z,-]{0,400}$/.test(without ?? "");
  if (!isValid) throw new Error("This link is damaged: it has no valid scenario and seed.");
  return { scenario, seed: Number(seed), without: without ? without.split(",") : [] };
}

/** Leave the course for the sandbox. This is not a stranger's link, so it needs no confirmation. */
export function openInSandbox(experiment) {
  const fragment = toFragment(experiment);
  tabStore.set("pyredis-sandbox/trusted", fragment);
  location.hash = fragment;
}

/** Return whether `openInSandbox` has led to this address. It counts once. */
export function isTrusted(fragment) {
  const trusted = tabStore.get("pyredis-sandbox/trusted");
  tabStore.set("pyredis-sandbox/trusted", null);
  return fragment === trusted;
}

export const FILE_NAME = "scenario.txt";
export const COMMAND = `pyredis lab run ${FILE_NAME}`;

/** Return the text of a file that repeats an experiment's run. */
export function toFile(experiment) {
  const { scenario, seed, without } = fromFile(experiment);
  const off = without.length ? `without ${without}\n` : "";
  return `${scenario.replace(/\n?$/, "\n")}seed ${seed}\n${off}`;
}

/** Return an experiment in which the lines `seed` and `without` have moved out of the text. */
export function fromFile({ scenario, seed, without }) {
  const take = (pattern, use) => {
    const found = scenario.match(pattern);
    if (!found) return;
    use(found[1]);
    scenario = scenario.replace(pattern, "");
  };
  take(/^[ \t]*seed[ \t]+(\d{1,15})[ \t]*(?: #.*)?$\n?/im, (word) => (seed = Number(word)));
  take(
    /^[ \t]*without[ \t]+([a-z,-]+)[ \t]*(?: #.*)?$\n?/im,
    (word) => (without = word.toLowerCase().split(",")),
  );
  return { scenario, seed, without };
}
