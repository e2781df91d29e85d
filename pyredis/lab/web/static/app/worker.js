// The web worker of a static site: it starts Python, and passes each request to `Sandbox`.

const at = (path) => new URL(`../${path}`, import.meta.url).href;

async function start() {
  const sources = fetch(at("pyredis.zip")).then((reply) => reply.arrayBuffer());
  const { loadPyodide } = await import(at("pyodide/pyodide.mjs"));
  const pyodide = await loadPyodide({ indexURL: at("pyodide/") });
  pyodide.unpackArchive(await sources, "zip");
  return pyodide.runPython(`
import os, sys
sys.dont_write_bytecode = True
if os.path.isdir("own-course"):
    os.environ["PYREDIS_COURSE"] = os.path.abspath("own-course")
from pyredis.lab.simulator import reduced_gc
from pyredis.lab.web.api import Sandbox
from pyredis.course.web.api import with_course
(collector := reduced_gc()).__enter__()
with_course(Sandbox()).handle_json
`);
}

const ready = start();
ready.then(() => postMessage("ready"), reportError);
onmessage = ({ data }) => ready.then((handle) => postMessage(handle(data))).catch(reportError);
