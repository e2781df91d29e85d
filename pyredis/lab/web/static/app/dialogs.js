// The sandbox's modal dialogs: a new group, sharing, and the question before a link is run.

import { fill, html } from "../dom.js";
import { download } from "./controls.js";
import { COMMAND, FILE_NAME, toFile, toLink } from "./link.js";

const KINDS = {
  sentinels: ["Sentinel", "Sentinels watch a primary, and elect one of them to replace it."],
  cluster: ["Cluster", "Shards share the keys. The primaries vote for a replica to take over."],
  raft: ["Raft", "The members elect a leader, which replies only when a majority has a write."],
  replication: ["Replication", "A primary and its replicas, without automatic failover."],
};

/** Show a dialog. Resolves to true if the user chooses `confirm`, the label of its main button. */
function ask(title, content, confirm, isSafe = true) {
  const close = (value) => () => dialog.close(value);
  const autofocus = (wanted) => (wanted ? "" : undefined);
  const cancel = { onclick: close(""), autofocus: autofocus(!isSafe || !confirm) };
  const accept = { onclick: close("yes"), autofocus: autofocus(isSafe) };
  const dialog = html(
    "dialog",
    { "aria-label": title },
    html("p.lead", {}, title),
    content,
    html(
      "footer",
      {},
      html("button.control", cancel, confirm ? "Cancel" : "Close"),
      confirm && html("button.control.main", accept, confirm),
    ),
  );
  document.querySelector("dialog")?.close();
  document.body.append(dialog);
  dialog.showModal();
  return new Promise((resolve) =>
    dialog.addEventListener("close", () => {
      dialog.remove();
      resolve(dialog.returnValue === "yes");
    }),
  );
}

/** Ask for a kind of group and its sizes. Resolves to { kind, sizes, withClient }, or nothing. */
export async function askForGroup(limits) {
  const choice = { withClient: true };
  const sliders = html("div.sizes");
  const slider = ([name, [min, value, max]]) => {
    const output = html("output", {}, `${value}`);
    const oninput = ({ target }) => (choice.sizes[name] = output.value = Number(target.value));
    const label = name === "replicas" && choice.kind === "cluster" ? "replicas per shard" : name;
    choice.sizes[name] = value;
    const input = html("input", { type: "range", "aria-label": label, min, max, value, oninput });
    return html("label", {}, html("span", {}, label), input, output);
  };
  const select = (kind) => {
    Object.assign(choice, { kind, sizes: {} });
    fill(sliders, Object.entries(limits[kind]).map(slider));
  };
  const kinds = Object.entries(KINDS).map(([kind, [name, text]], index) => {
    const checked = index ? undefined : "";
    const input = { type: "radio", name: "kind", checked, onchange: () => select(kind) };
    return html(
      "label",
      {},
      html("input", input),
      html("strong", {}, name),
      html("span", {}, text),
    );
  });
  select("sentinels");
  const onchange = ({ target }) => (choice.withClient = target.checked);
  const client = html("input", { type: "checkbox", checked: "", onchange });
  const content = [
    html("div.kinds", {}, kinds),
    sliders,
    html("label", {}, client, " with a client that writes"),
  ];
  return (await ask("A new group", content, "Build")) ? choice : undefined;
}

/** Show what a link contains. Resolves to true if the user wants to run it. */
export function askToRun({ scenario, seed, without }) {
  const off = without.length ? `, without ${without.join(", ")}` : "";
  const content = [
    html("p", {}, `Seed ${seed}${off}. Nothing of it has been run yet.`),
    html("pre.quoted", { tabindex: 0 }, scenario),
  ];
  return ask("This link contains a scenario", content, "Run this scenario", false);
}

export const save = (experiment) => download(FILE_NAME, toFile(experiment));

export function share(experiment) {
  const row = (label, value) => {
    const input = html("input", { readonly: "", "aria-label": label, value });
    const onclick = async ({ target }) => {
      input.select();
      // Without HTTPS or permission there is no clipboard, but the selection can be copied.
      const isCopied = await navigator.clipboard?.writeText(value).then(
        () => true,
        () => false,
      );
      target.textContent = isCopied ? "Copied" : "Press Ctrl+C";
    };
    return html("div.copy", {}, input, html("button.control", { onclick }, "Copy"));
  };
  const isLocal = ["127.0.0.1", "localhost"].includes(location.hostname);
  const file = html("button.rule", { onclick: () => save(experiment) }, FILE_NAME);
  ask("Share this experiment", [
    html("h2", {}, "As a link"),
    row("Link", toLink(experiment)),
    html(
      "p.note",
      {},
      "It carries the scenario and the seed, so it gives the same run everywhere. ",
      isLocal && "On another machine, paste it anywhere into a sandbox's page.",
    ),
    html("h2", {}, "In a terminal"),
    html("p", {}, "Save ", file, ", and run it in the simulator or on real processes:"),
    row("Command", COMMAND),
    row("Command for real processes", `${COMMAND} --real`),
    experiment.without.length > 0 && html("p.note", {}, "Real processes keep all safeguards."),
  ]);
}
