// An experiment as the fragment of a link, and as a file with its command line.
//
// Browsers do not send a fragment to the server. It is plain text, so it cannot hide anything.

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

export const FILE_NAME = "scenario.txt";

export function commandLine({ seed, without }) {
  const option = without.length ? ` --without ${without}` : "";
  return `pyredis lab run ${FILE_NAME} --seed ${seed}${option}`;
}

/** Offer the scenario as a file. A comment records the seed and the safeguards. */
export function download(experiment) {
  const text = experiment.scenario.replace(/^# pyredis lab run .*\n/, "");
  const url = URL.createObjectURL(new Blob([`# ${commandLine(experiment)}\n${text}`]));
  Object.assign(document.createElement("a"), { href: url, download: FILE_NAME }).click();
  setTimeout(() => URL.revokeObjectURL(url), 60_000);
}
