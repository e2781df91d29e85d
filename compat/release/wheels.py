"""``python -m compat.release.wheels [EXTRA...]``: check that no common platform needs a compiler.

pip installs the newest version of a package, even if only an older one has a wheel. So the newest
versions are resolved first, and then exactly those must be available as wheels.
"""

import os
import subprocess
import sys
from collections.abc import Sequence
from typing import Final

from compat.release import PROJECT, UV, requirements

SYSTEMS: Final = ("manylinux_2_28", "unknown-linux-musl", "apple-darwin", "pc-windows-msvc")
PLATFORMS: Final = [f"{cpu}-{system}" for system in SYSTEMS for cpu in ("x86_64", "aarch64")]
PYTHONS: Final = [each.split()[-1] for each in PROJECT["classifiers"] if "Python :: 3." in each]


def without_wheel(packages: Sequence[str], platform: str, python: str) -> str:
    """Return uv's description of a package that has no wheel, or an empty string."""
    command = [*UV, "pip", "compile", "-", "--python-platform", platform]
    command += ["--python-version", python, "--python", sys.executable]
    command.remove("--quiet")  # it would suppress the result
    variables = {"MACOSX_DEPLOYMENT_TARGET": "13.0", **os.environ}
    text = "\n".join(packages)
    for options in ([], ["--only-binary", ":all:"]):
        done = subprocess.run(
            command + options, input=text, env=variables, capture_output=True, text=True
        )
        if done.returncode:
            return " ".join(done.stderr.split())
        text = done.stdout
    return ""


def main(extras: Sequence[str]) -> int:
    status = 0
    for platform in PLATFORMS:
        problems = {each: without_wheel(requirements(*extras), platform, each) for each in PYTHONS}
        print(
            f"{platform}: wheels for", *[each for each in PYTHONS if not problems[each]] or ["none"]
        )
        for problem in sorted(set(problems.values()) - {""}):
            print(f"    {problem}")
            status = 1
    return status


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
