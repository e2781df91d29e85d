// What two runs were given that differs. Each difference is named on both sides.

const COMMENT = /("(?:[^"\\]|\\.)*")|(?<!\S)#.*/g;
const SETTING = /^(?:set|config ([^:]+?) ?:(?: sentinel)?) ([\w-]+)/i;
const CONFIG = /^config (\S+): (.*)/;
// A story has these as values of its own, which an option may have overridden.
const ELSEWHERE = /^(title|seed|without) /i;

/** Return the statements of a scenario, without comments. */
const statements = (text) =>
  text
    .split("\n")
    .map((line) => line.replace(COMMENT, "$1").match(/(?:"(?:[^"\\]|\\.)*"|\S)+/g) ?? [])
    .map((words) => words.join(" "))
    .filter((line) => line && !ELSEWHERE.test(line));

/** Join the lines with which the lab gives one directive to several servers. */
function joined(lines) {
  const groups = Map.groupBy(lines, (line, at) => line.match(CONFIG)?.[2] ?? at);
  return [...groups].map(([directive, own]) => {
    if (own.length === 1) return own[0];
    return `config {${own.map((line) => line.match(CONFIG)[1])}}: ${directive}`;
  });
}

/** Return the lines that `others` does not have, or not as often. */
function surplus(lines, others) {
  const left = new Map();
  for (const line of others) left.set(line, (left.get(line) ?? 0) + 1);
  return lines.filter((line) => {
    left.set(line, (left.get(line) ?? 0) - 1);
    return left.get(line) < 0;
  });
}

/** Return the name of the setting that a line changes, as `set` spells it, or undefined. */
const settingOf = (line) =>
  line
    .match(SETTING)?.[2]
    .toLowerCase()
    .replace(/^(?:cluster|raft)-(?=(?:node|election)-timeout)|-milliseconds$/, "");

/** Return what two lines must share to be versions of each other. */
function topicOf(line) {
  const [keyword, name, ...rest] = line.split(" ");
  if (keyword === "at") return `at ${rest.join(" ")}`;
  return settingOf(line) ?? (/^(load|monitor|host)$/.test(keyword) ? `load ${name}` : keyword);
}

const words = (line) => line.replace(/^set /i, "");

/** Return the lines that apply. `set` overrides an earlier `set` of the same single value. */
const inForce = (lines) =>
  lines.filter((line, at) => {
    const isSet = (other) => /^set \S+ \S+$/i.test(other) && settingOf(other) === settingOf(line);
    return !isSet(line) || !lines.slice(at + 1).some(isSet);
  });

/** Say what a scenario with these `lines` has in the place of a line of the other one. */
function counterpart(line, lines) {
  const setting = settingOf(line);
  if (!setting) return `without “${line}”`;
  // `set` also overrides the options of `monitor` and `load`.
  const option = { rate: "rate", "client-timeout": "timeout", "client-retry": "retry" }[setting];
  const pattern = option ? `^load .* (${option} \\S+)` : `^monitor .* (${setting} \\S+)`;
  const settings = lines.filter((other) => settingOf(other) === setting);
  const options = lines.flatMap((other) => other.match(new RegExp(pattern))?.[1] ?? []);
  const values = settings.length ? settings.map(words) : options;
  if (values.length) return [...new Set(values)].join("; ");
  return setting === "defaults" ? "defaults redis" : `${line.match(SETTING)[2]} not set`;
}

function scenarioDifferences(one, other) {
  // The lab's own spelling of a scenario would differ from the user's in nearly every line.
  const isGiven = one.given && other.given;
  const [ours, theirs] = [one, other].map(({ given, scenario }) =>
    isGiven ? inForce(statements(given)) : joined(statements(scenario)),
  );
  const onlyOurs = surplus(ours, theirs);
  const onlyTheirs = surplus(theirs, ours);
  const unpaired = Map.groupBy(onlyTheirs, topicOf);
  const pairs = onlyOurs.map((line) => {
    const peer = unpaired.get(topicOf(line))?.shift();
    return [words(line), peer ? words(peer) : counterpart(line, theirs)];
  });
  for (const line of [...unpaired.values()].flat()) {
    pairs.push([counterpart(line, ours), words(line)]);
  }
  // The order of lines can matter: the last value of a setting counts, for example.
  const shared = [surplus(ours, onlyOurs), surplus(theirs, onlyTheirs)];
  const at = shared[0].findIndex((line, index) => line !== shared[1][index]);
  if (at >= 0) {
    const [first, second] = shared.map((lines) => `“${lines[at]}”`);
    pairs.push([`${first} before ${second}`, `${second} before ${first}`]);
  }
  return pairs;
}

/** Return the differences of two stories. Each is a pair of texts, one for each story. */
export function differences(one, other) {
  const differing = (describe) => [[one, other].map(describe)].filter(([a, b]) => a !== b);
  return [
    ...differing(({ trace }) => (trace ? "simulated" : "real processes")),
    ...scenarioDifferences(one, other),
    ...differing(({ seed }) => `seed ${seed}`),
    ...[...new Set([...one.without, ...other.without])].flatMap((name) =>
      differing(({ without }) => `${without.includes(name) ? "without" : "with"} ${name}`),
    ),
  ];
}
