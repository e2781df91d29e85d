"""The optional compiled build: ``PYREDIS_COMPILE=1 pip install .``

Without that variable this file adds nothing to pyproject.toml, and the package is pure Python. With
it, mypyc translates the modules that every request passes into C. ARCHITECTURE.md lists what their
code has to take care of.
"""

import os
import shlex
import shutil
import sys
import sysconfig
import tomllib
from pathlib import Path

from setuptools import Distribution, setup
from setuptools.command.build import build

# A class gains only together with the functions that use it.
COMPILED = {
    "protocol": "resp doubles",
    "specs": "registry",
    "types": "weight index keyed lists sets hashes zset blocks",
    "keyspace": "database keyspace unit",
    "clients": "session",
    "engine": "batch hotpath engine moments context limits stats",
    "memory": "ledger eviction",
    "persistence/rdb": "lzf",
    "commands": "args",
    "commands/data": "strings counters lists sets hashes zsets zset_pops",
    "net": "connection poller server",
}


class CompiledDistribution(Distribution):
    """Has extension modules, though they are known only when it is built."""

    def has_ext_modules(self) -> bool:
        return True


class CompilingBuild(build):
    """Runs mypyc first. Here it runs once; this file is run several times."""

    def run(self) -> None:
        from mypyc.build import mypycify

        paths = [
            f"pyredis/{folder}/{name}.py"
            for folder, names in COMPILED.items()
            for name in names.split()
        ]
        self.distribution.ext_modules = mypycify(
            paths, opt_level="2", debug_level="0", group_name="pyredis.compiled"
        )
        super().run()


def missing() -> str:
    """What is needed for compiling and is not there; empty if nothing is."""
    compiler = shlex.split(os.environ.get("CC") or sysconfig.get_config_var("CC") or "cc")[0]
    if shutil.which(compiler) is None:
        return f"a C compiler ({compiler} was not found)"
    if not Path(sysconfig.get_path("include"), "Python.h").exists():
        return "the C headers of Python (python3-dev on Debian)"
    if "editable_wheel" in sys.argv:  # compiled modules would hide the edits
        return "an installation without -e"
    return ""


if os.environ.get("PYREDIS_COMPILE", "") in ("", "0"):
    setup()
elif what := missing():
    sys.exit(f"PYREDIS_COMPILE needs {what}; without it, pyredis is installed as pure Python.")
else:
    extras = tomllib.loads(Path("pyproject.toml").read_text())["project"]["optional-dependencies"]
    setup(
        setup_requires=[each for each in extras["dev"] if each.startswith("mypy==")],
        distclass=CompiledDistribution,
        cmdclass={"build": CompilingBuild},
    )
