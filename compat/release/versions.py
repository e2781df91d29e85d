"""Run the tests that are not slow, with another Python and the newest or oldest dependencies.

Each combination has a virtual environment in build/versions. Further arguments go to pytest.
"""

import argparse
import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Final

from compat.environments import ROOT, conda_environment, run
from compat.release import UV, requirements

EXTRAS: Final = "caching client json metrics production regex testing tls".split()


def install(folder: Path, python: str, is_oldest: bool, redis: str | None) -> Path:
    """Create the environment, and return its interpreter. Raises CalledProcessError."""
    # The extra ``dev`` pins redis-py; here, the ranges that users get are what counts.
    packages = [each for each in requirements("dev", *EXTRAS) if not each.startswith("redis==")]
    if re.fullmatch(r"[\d.]+", python):
        python = str(conda_environment(f"python-{python}", [f"python={python}"]) / "bin" / "python")
    interpreter = folder / "bin" / "python"
    pip = [*UV, "pip", "install", "--python", str(interpreter)]
    run([*UV, "venv", "--clear", "--python", python, str(folder)])
    resolution = "lowest-direct" if is_oldest else "highest"
    run([*pip, "--only-binary", ":all:", "--resolution", resolution, *packages])
    run([*pip, "--no-deps", "--editable", str(ROOT)])
    if redis:
        run([*pip, f"redis=={redis}"])
    run([*UV[:-1], "pip", "freeze", "--python", str(interpreter)])
    return interpreter


def main() -> int:
    parser = argparse.ArgumentParser("python -m compat.release.versions", description=__doc__)
    parser.add_argument(
        "--python", default=sys.executable, help="a path, or a version to install with micromamba"
    )
    parser.add_argument("--oldest", action="store_true", help="the lower bounds of pyproject.toml")
    parser.add_argument("--redis", metavar="VERSION", help="this version of redis-py")
    parser.add_argument("--like-macos", action="store_true", help="imitate macOS, on Linux")
    options, arguments = parser.parse_known_args()
    name = Path(options.python).name + ("-oldest" if options.oldest else "-newest")
    folder = ROOT / "build" / "versions" / name
    python = install(folder, options.python, options.oldest, options.redis)
    # macOS has a long path for temporary files, and a short limit on that of a Unix socket.
    with tempfile.TemporaryDirectory(prefix="T" * 43 if options.like_macos else "") as temporary:
        if options.like_macos:  # in every process of this environment
            (packages,) = folder.glob("lib/*/site-packages")
            source = Path(__file__).with_name("like_macos.py")
            (packages / source.name).write_bytes(source.read_bytes())
            (packages / "like_macos.pth").write_text("import like_macos\n")
        command = [str(python), "-m", "pytest", "-m", "not slow", *arguments]
        return subprocess.call(command, cwd=ROOT, env={**os.environ, "TMPDIR": temporary})


if __name__ == "__main__":
    sys.exit(main())
