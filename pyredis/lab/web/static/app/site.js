// Entry point of `pyredis lab site`: the simulator runs in a web worker, by Pyodide.

import { start } from "./start.js";

const NOT_LOADED = "The simulator could not be loaded. The next run tries again.";
const CRASHED = "Python has crashed. The next run starts it again.";

let worker;
const waiting = []; // the worker answers in order

/** Start Python, unless it is running. */
function prepare() {
  if (worker) return;
  const { classList } = document.body;
  worker = new Worker(new URL("worker.js", import.meta.url), { type: "module" });
  classList.add("starting");
  worker.onmessage = ({ data }) => {
    if (data === "ready") classList.remove("starting");
    else waiting.shift()(JSON.parse(data));
  };
  worker.onerror = (event) => {
    event.preventDefault();
    stop(classList.contains("starting") ? NOT_LOADED : CRASHED);
  };
}

/** End Python, whatever it is doing, and fail all requests. The next one starts it again. */
function stop(error = "The run was stopped.") {
  if (!worker) return;
  worker.onmessage = worker.onerror = null;
  worker.terminate();
  worker = undefined;
  document.body.classList.remove("starting");
  for (const resolve of waiting.splice(0)) resolve({ error });
}

/** Send a request and return the response. Throws an Error whose message is for the user. */
export async function request(body) {
  prepare();
  worker.postMessage(JSON.stringify(body));
  const response = await new Promise((resolve) => waiting.push(resolve));
  if (response.error) throw new Error(response.error, { cause: response });
  return response;
}

async function read(file) {
  let text;
  try {
    const reply = await fetch(file);
    if (!reply.ok) throw new Error(`the server answered with the status ${reply.status}`);
    text = await reply.text();
  } catch ({ message }) {
    throw new Error(`The file ${file} could not be loaded (${message}).`);
  }
  try {
    return JSON.parse(text);
  } catch {
    throw new Error("The files of this site are damaged. Create them again with pyredis lab site.");
  }
}

const open = (type) => read({ open: "start.json", course: "course.json" }[type]);
const firstRun = (lesson) => read(`lessons/${lesson}.json`);

start({ request, open, firstRun, prepare, stop });
