// The web worker of a static site: it starts Python, and passes each request to `Sandbox`.

const at = (path) => new URL(`../${path}`, import.meta.url).href;

/** Unpack numpy if the site has it. An import cannot await anything, so the request blocks. */
function installNumpy(pyodide) {
  const request = new XMLHttpRequest();
  request.open("GET", at("numpy.zip"), false);
  request.responseType = "arraybuffer";
  request.send();
  if (request.status === 200) pyodide.unpackArchive(request.response, "zip");
}

async function start() {
  const sources = fetch(at("pyredis.zip")).then((reply) => reply.arrayBuffer());
  const { loadPyodide } = await import(at("pyodide/pyodide.mjs"));
  const pyodide = await loadPyodide({ indexURL: at("pyodide/") });
  pyodide.unpackArchive(await sources, "zip");
  pyodide.registerJsModule("_site", { install_numpy: () => installNumpy(pyodide) });
  return pyodide.runPython(`
import os, sys, _site
from importlib.machinery import PathFinder
sys.dont_write_bytecode = True
class NumpyFinder:
    def find_spec(self, name, path, target=None):
        if name == "numpy":
            _site.install_numpy()
            PathFinder.invalidate_caches()
            return PathFinder.find_spec(name)
sys.meta_path.insert(sys.meta_path.index(PathFinder) + 1, NumpyFinder())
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
