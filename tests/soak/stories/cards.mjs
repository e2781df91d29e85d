// Reads a story, and prints what the page's cards say at each of its major events.

import { readFileSync } from "node:fs";
import { pathToFileURL } from "node:url";

// The modules make a canvas to measure texts, which only the drawing needs.
globalThis.document = { createElement: () => ({ getContext: () => ({}) }) };
globalThis.getComputedStyle = () => ({});
const load = (name) => import(pathToFileURL(`${process.argv[2]}/${name}`).href);
const { actualCard } = await load("cards.js");
const { Run } = await load("run.js");

const run = new Run(JSON.parse(readFileSync(0, "utf8")));
run.showsAll = true;
const numbers = (writes) => writes.map((write) => write.number);
const cardAt = (node, time) => {
  const { lines, corner } = actualCard(run, node, time);
  const texts = [corner, ...lines.map((line) => line.text)].filter(Boolean);
  const hasCells = run.streams.has(node.name) && !texts.includes("loads its data");
  const found = hasCells && run.streams.at(node.name, time);
  const cells = found && { held: numbers(found.held), unsynced: numbers(found.unsynced) };
  return { name: node.name, time, texts, cells };
};
const times = [...new Set(run.majorEvents.map((event) => event.time))];
console.log(JSON.stringify(times.flatMap((time) => run.story.nodes.map((n) => cardAt(n, time)))));
