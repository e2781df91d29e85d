// What a run has done to its clients. What was not measured is said to be so, and is never a zero.

import { counted, duration } from "./dom.js";

const isOpen = ({ summary }) => summary.some(({ kind }) => kind === "open");
const hasClients = ({ nodes, unmeasured }) =>
  !unmeasured && nodes.some(({ type }) => type === "client");
const lostWrites = ({ losses }) => losses.reduce((sum, loss) => sum + loss.count, 0);

/** Return the length of the longest outage, or "". One that has not ended may be longer still. */
function longestOutage({ outages }) {
  const longest = Math.max(0, ...outages.map(({ from, until }) => until - from));
  const isUnended = outages.some(({ ended }) => !ended);
  return longest ? `${isUnended ? "over " : ""}${duration(longest)}` : "";
}

/** Return the words that limit "no outage" if something has happened after the clients stopped. */
export function measuredUntil({ totals, events }) {
  const isLater = ({ major, time }) => major && time > totals?.load_end;
  return events.some(isLater) ? ` until the load ended at ${duration(totals.load_end)}` : "";
}

/** Return the harm that is known, as phrases. */
export function harms(story) {
  const { history } = story;
  const lost = lostWrites(story);
  const outage = longestOutage(story);
  return [
    lost && `${counted(lost, "write")} lost`,
    isOpen(story) && "outcome open",
    outage && `${outage} outage`,
    history?.holds === false && history.verdicts[0].answer,
  ].filter(Boolean);
}

/** Return a phrase on the outages and one on the losses, or one that says that both are unknown. */
export function totals(story) {
  if (!hasClients(story)) return ["outages and losses not measured"];
  const outage = longestOutage(story);
  return [
    outage ? `longest outage ${outage}` : `no outage${measuredUntil(story)}`,
    `lost writes: ${lossTotal(story)}`,
  ];
}

function lossTotal(story) {
  const { acknowledged, losses_known: isKnown } = story.totals ?? {};
  const lost = lostWrites(story);
  if (isKnown && acknowledged) return `${lost}${isOpen(story) ? " so far" : ""}`;
  return lost ? `at least ${lost}` : "not measured";
}
