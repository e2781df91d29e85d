// What can be done to a node at a moment, in the scenario language.

const DELAY = "300ms";

/**
 * Return the groups of a node's menu. An item is { label, action }, and `next` if a second action
 * follows a moment later. If the action contains "…",
 * the user chooses a second node for that place, and `question` asks for it. If it must be of
 * one `type`, the item has that too.
 */
export function actionsOn(run, name, time) {
  const { type } = run.nodes.get(name);
  const state = run.state(name, time);
  const { blocked = [], slow = [] } = run.state("", time);
  const item = (label, action, question) => ({ label, action, question });
  const verbs = (...labels) =>
    labels.map((label) => item(label, `${label.toLowerCase().replace(" ", "-")} ${name}`));
  const process = {
    up: [
      ...verbs("Kill", "Pause", "Power off"),
      { ...item("Crash and restart", `kill ${name}`), next: `start ${name}` },
      { ...item("Power off and restart", `power-off ${name}`), next: `start ${name}` },
      item("Shut down and restart", `restart ${name}`),
    ],
    paused: verbs("Resume", "Kill"),
    down: verbs("Start", "Erase"),
  }[state.status];
  const network = [
    item("Cut off", `partition ${name}`),
    item("Cut off with…", `partition {${name},…}`, `Who stays on the side of ${name}?`),
    item("Cut one link…", `partition ${name} from …`, `Cut the link from ${name} to which node?`),
    item("Delay a link…", `delay ${name} -> … ${DELAY}`, `Delay what ${name} sends to which node?`),
    blocked.length + slow.length > 0 && item("Heal the network", "heal"),
  ];
  const { kind } = run.story;
  const group = Object.keys(state.groups ?? {})[0];
  const isReplica = state.role === "replica";
  const operator = state.status === "up" && [
    group && item("Fail over", `${name}: SENTINEL FAILOVER ${group}`),
    isReplica && item("Switch to it", `switch ${name}`),
    kind === "raft" && isReplica && item("Time out", `time-out ${name}`),
    !["cluster", "raft"].includes(kind) &&
      isReplica &&
      item("Promote", `${name}: REPLICAOF NO ONE`),
    kind === "replication" &&
      type === "data" && {
        ...item("Follow…", `${name}: REPLICAOF …`, `Which server is to be the primary of ${name}?`),
        type,
      },
  ];
  return [process, network, operator].map((items) => (items || []).filter(Boolean));
}

/** Return a whole second by which the steps of a run have had all their effects. */
export function afterEffects(run) {
  const services = run.story.outages.filter(({ ended }) => ended).map(({ until }) => until);
  const last = run.firstStep ? Math.max(run.majorEvents.at(-1).time, ...services) : 0;
  return Math.min(Math.ceil(last / 1e6 + 0.5) * 1e6, run.story.end);
}

/**
 * Return the time for a step at the cursor: the roundest one within 100 ms that comes after what
 * the stage shows, and before the next major event.
 */
export function stepTime(run, time) {
  const first = run.story.events.some((event) => event.time === time) ? time + 1 : time;
  const last = run.majorEvents.find((event) => event.time > time)?.time ?? Infinity;
  const candidates = [1e5, 1e4, 1e3, 100, 10, 1].map((unit) => Math.ceil(first / unit) * unit);
  return candidates.find((each) => each <= last);
}
