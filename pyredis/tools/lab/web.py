"""``pyredis lab serve`` and ``site``: the sandbox and the course, with CPython or Pyodide."""

import argparse
import shlex
import shutil
import subprocess
import sys
import tempfile
import threading
import traceback
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from pyredis.base.system.interpreter import python_command
from pyredis.course.web.worker import Worker
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.web.api import Experiment, Json, RequestError, Sandbox
from pyredis.lab.web.editing import remove_seed_and_without
from pyredis.tools.checkout import LoadedSource, find_edits, report_interruption
from pyredis.tools.lab.arguments import SEED_HELP, Commands, LabError, add_without, seed_number
from pyredis.tools.lab.files import read_scenario, runner_for, write_file

if TYPE_CHECKING:
    from pyredis.lab.web.server import Handler, WebServer

_PORT_MAX = 65535
_USUAL_PORT = 8379  # a browser stores a student's progress by origin, which includes the port


def add_commands(commands: Commands) -> None:
    """Add the commands of this module to the parser."""
    serve = commands.add_parser("serve", help="open the sandbox and the course in a browser")
    serve.set_defaults(run=_serve)
    _add_experiment(serve)
    serve.add_argument(
        "--port", type=_port, help=f"the port on 127.0.0.1 (default: {_USUAL_PORT} if it is free)"
    )
    serve.add_argument("--no-browser", action="store_true", help="only print the address")

    site = commands.add_parser("site", help="write the sandbox and the course as static files")
    site.set_defaults(run=_site)
    site.add_argument("directory", type=Path)
    _add_experiment(site)
    site.add_argument(
        "--pyodide",
        type=Path,
        metavar="FILE",
        help="a copy of Pyodide's npm package (default: fetch it with npm)",
    )


def _add_experiment(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "files", nargs="*", metavar="SCENARIO", help="scenarios to offer; the first one is opened"
    )
    parser.add_argument("--seed", type=seed_number, help=SEED_HELP)
    add_without(parser)


def _port(text: str) -> int:
    if not text.isdecimal() or int(text) > _PORT_MAX:
        raise argparse.ArgumentTypeError(f"expected a port up to {_PORT_MAX}")
    return int(text)


def _sandbox(
    files: Sequence[str] = (), seed: int | None = None, without: str | None = None
) -> Sandbox:
    """Return a sandbox that offers these scenarios. Raises LabError, ScenarioError."""
    from pyredis.course.exercises.isolation import Limits, isolated
    from pyredis.course.web.api import with_course

    read = [read_scenario(name) for name in files]
    usual = Sandbox().first.scenario
    text, scenario = read[0] if read else (usual, parse_scenario(usual))
    first = Experiment(
        remove_seed_and_without(text),
        scenario.seed if seed is None else seed,
        runner_for(scenario, without).disabled,
    )
    try:
        first.parse()
    except RequestError as error:
        raise LabError(str(error)) from error
    sandbox = Sandbox(first, {Path(scenario.source).stem: text for text, scenario in read})
    return with_course(sandbox, partial(isolated, limits=Limits()))


def _watching_edits(sandbox: Sandbox) -> Handler:
    """Return a handler that names the server's edits, and refuses to run outdated code."""
    source = LoadedSource()
    notice = find_edits().notice()

    def handle(request: Json) -> Json:
        if problem := source.why_outdated():
            return {"error": problem}
        response = sandbox.handle(request)
        if not notice or "line" in response:  # An error with a line is the scenario's own.
            return response
        if "error" in response:
            return {"error": f"{response['error']}\n{notice}"}
        return {**response, "edits": notice}

    return handle


def _listen(sandbox: Sandbox, port: int | None) -> WebServer:
    """Return a server on ``port``; by default on the usual or a free one. Raises LabError."""
    from pyredis.lab.web.server import WebServer

    create = partial(WebServer, _watching_edits(sandbox), "app/serve.js")
    if port is None:
        with suppress(OSError):
            return create(port=_USUAL_PORT)
        print(f"Port {_USUAL_PORT} is in use, so earlier answers are not shown.", file=sys.stderr)
    try:
        return create(port=port or 0)
    except OSError as error:
        raise LabError(f"cannot listen on port {port or 0}: {error.strerror}") from error


def _serve(options: argparse.Namespace) -> int:
    """Implement ``serve``."""
    sandbox = _sandbox(options.files, options.seed, options.without)
    opens = not options.no_browser and sys.stdout.isatty()
    return _answer_requests(sandbox, options.port, opens=opens)


def serve_course(item: str) -> int:
    """Serve the course, and open an item such as ``lesson/6``. Return the exit status."""
    return _answer_requests(_sandbox(), None, opens=True, fragment=f"#{item}")


def _answer_requests(sandbox: Sandbox, port: int | None, *, opens: bool, fragment: str = "") -> int:
    """Answer the page's requests until the user interrupts. ``opens`` starts a browser."""
    import webbrowser

    with _listen(sandbox, port) as server, Worker(sandbox):
        try:
            print(f"The sandbox is at {server.url}")
            print(f"The course is at  {server.url}{fragment or '#course'}")
            print("Press Ctrl-C to stop it.", flush=True)
            if opens:
                # The call blocks if the browser runs in the terminal.
                url = server.single_use_url() + fragment
                threading.Thread(target=webbrowser.open, args=(url,), daemon=True).start()
            server.serve_forever()
        except KeyboardInterrupt:
            edits = find_edits()
            for frame in sys._current_frames().values():  # Each request has a thread.
                report_interruption(traceback.extract_stack(frame), edits)
    return 0


def _site(options: argparse.Namespace) -> int:
    """Implement ``site``: write the files into a new or empty directory, or over an older site."""
    from pyredis.course.web.site import NUMPY, PYODIDE, SiteError, numpy_files, site_files

    directory: Path = options.directory
    sandbox = _sandbox(options.files, options.seed, options.without)
    try:
        if (
            directory.exists()
            and any(directory.iterdir())
            and not (directory / "pyredis.zip").exists()
        ):
            raise LabError(f"{directory} is neither empty nor an earlier site")
        archive = options.pyodide.read_bytes() if options.pyodide else _npm_pack(PYODIDE)
        files = site_files(sandbox, archive)
        if (wheel := _pip_download(NUMPY)) is not None:
            files |= numpy_files(wheel)
        else:
            print("pip could not fetch numpy, so this site refuses vector sets.", file=sys.stderr)
        for name, data in files.items():
            (directory / name).parent.mkdir(parents=True, exist_ok=True)
            write_file(directory / name, data)
    except (SiteError, RequestError) as error:
        raise LabError(str(error)) from error
    except OSError as error:
        raise LabError(f"{error.filename}: {error.strerror}") from error
    megabytes = sum(map(len, files.values())) / 1e6
    print(f"Wrote {len(files)} files, {megabytes:.0f} MB. Put them on any web server, or try them:")
    print(f"  python -m http.server --bind 127.0.0.1 --directory {shlex.quote(str(directory))}")
    return 0


def _npm_pack(package: str) -> bytes:
    """Return the archive of an npm package. npm applies the user's registry, proxy and cache."""
    advice = f"run 'npm pack {package}' on another machine, and pass its file with --pyodide"
    npm = shutil.which("npm")
    if npm is None:
        raise LabError(f"npm is not installed; install it, or {advice}")
    with tempfile.TemporaryDirectory() as folder:
        command = [npm, "pack", package, "--prefer-offline", "--ignore-scripts", "--silent"]
        subprocess.run(command, cwd=folder, capture_output=True, check=False)
        for path in Path(folder).glob("*.tgz"):
            return path.read_bytes()
    raise LabError(f"npm could not fetch Pyodide; {advice}")


def _pip_download(arguments: Sequence[str]) -> bytes | None:
    """Return a wheel, or None if pip is missing or fails. pip applies the user's settings."""
    with tempfile.TemporaryDirectory() as folder:
        options = ("--no-deps", "--only-binary=:all:", "--no-input", "--retries=1")
        command = python_command("-m", "pip", "download", *options, f"--dest={folder}", *arguments)
        subprocess.run(command, cwd=folder, capture_output=True, check=False)
        for path in Path(folder).glob("*.whl"):
            return path.read_bytes()
    return None
