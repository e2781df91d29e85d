"""The list of packages, and the optional compiled build: ``PYREDIS_COMPILE=1 pip install .``

Without that variable the package is pure Python. With it, mypyc translates the modules on the path
of every request into C. CONTRIBUTING.md lists the restrictions on their code.
"""

import os
import shlex
import shutil
import sys
import sysconfig
from pathlib import Path

from setuptools import Distribution, find_packages, setup
from setuptools.command.build import build

if sys.version_info < (3, 11):
    sys.exit(
        f"pyredis needs Python 3.11 or newer; this is Python {sysconfig.get_python_version()}."
    )

# The folders sentinel/ and cluster/ are installed inside pyredis (package-dir in pyproject.toml).
PACKAGES = sorted(
    {
        name if name.startswith("pyredis") else f"pyredis.{name}"
        for name in find_packages(include=["pyredis*", "sentinel*", "cluster*"])
    }
)
if Path("deploy").is_dir():  # for `pyredis up --production`; the container image does without
    PACKAGES.append("pyredis.deploy")

# Compiling a class only pays off if the functions that use it are compiled too.
COMPILED = {
    "protocol": "resp pipelines doubles",
    "protocol/specs": "registry keys",
    "data/structures": """weight strings index keyed lists sets hashes zset blocks streams
        stream_ids""",
    "data/keyspace": "access database keyspace unit",
    "engine/sessions": "session",
    "engine": "hotpath general engine gates hooks context limits stats",
    "engine/memory": "ledger eviction sampling",
    "data/codec": "lzf",
    "commands": "args",
    "commands/data": "strings counters lists sets hashes zsets zset_pops zset_ranges streams",
    "server/net": "connection poller server",
}


class CompiledDistribution(Distribution):
    """A distribution whose extension modules are known only at build time."""

    def has_ext_modules(self) -> bool:
        return True


class CompilingBuild(build):
    """A build command that runs mypyc first; setup.py itself is executed several times."""

    def run(self) -> None:
        from mypyc.build import mypycify

        paths = [
            f"pyredis/{folder}/{name}.py"
            for folder, names in COMPILED.items()
            for name in names.split()
        ]
        level = os.environ.get("MYPYC_OPT_LEVEL", "2")  # 0 compiles several times as fast
        self.distribution.ext_modules = mypycify(
            paths, opt_level=level, debug_level="0", group_name="pyredis.compiled"
        )
        super().run()


def missing() -> str:
    """Return the first missing requirement of the compiled build, or an empty string."""
    compiler = shlex.split(os.environ.get("CC") or sysconfig.get_config_var("CC") or "cc")[0]
    if shutil.which(compiler) is None:
        return f"a C compiler ({compiler} was not found)"
    if not Path(sysconfig.get_path("include"), "Python.h").exists():
        return "the C headers of Python (python3-dev on Debian)"
    if "editable_wheel" in sys.argv:  # compiled modules would hide the edits
        return "an installation without -e"
    return ""


if os.environ.get("PYREDIS_COMPILE", "") in ("", "0"):
    setup(packages=PACKAGES)
elif what := missing():
    sys.exit(f"PYREDIS_COMPILE needs {what}; without it, pyredis is installed as pure Python.")
else:
    import tomllib

    extras = tomllib.loads(Path("pyproject.toml").read_text())["project"]["optional-dependencies"]
    setup(
        packages=PACKAGES,
        setup_requires=[each for each in extras["style"] if each.startswith("mypy==")],
        distclass=CompiledDistribution,
        cmdclass={"build": CompilingBuild},
    )
