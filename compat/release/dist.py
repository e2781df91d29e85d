"""``python -m compat.release.dist``: build the sdist and the wheel in ``dist/``, and check them.

The sdist is built from the files that git tracks, and the wheel from the sdist. Each must hold
exactly the files of the product, unchanged. The wheel is then installed as a user would, without
extras and without a compiler, and its programs are run away from the checkout.
"""

import os
import shutil
import subprocess
import sys
import tarfile
import tempfile
import zipfile
from pathlib import Path
from typing import Final

from packaging.metadata import Metadata

from compat.environments import ROOT
from compat.release import PROJECT, UV
from pyredis import local
from pyredis.base.version import VERSION

DIST: Final = ROOT / "dist"
PACKAGES: Final = ("pyredis/", "sentinel/", "cluster/")
DEPLOYED: Final = ("deploy/README.md", "deploy/monitoring/alerts.yml", "deploy/proxies/haproxy.cfg")
LICENSE_FILES: Final = ("LICENSE", "NOTICE")
FOR_THE_BUILD: Final = (*LICENSE_FILES, "MANIFEST.in", "README.md", "pyproject.toml", "setup.py")

Files = dict[str, bytes]


def require(is_true: object, problem: str) -> None:
    if not is_true:
        sys.exit(f"make dist: {problem}")


def export(folder: Path) -> Files:
    """Copy the tracked files to a folder, and return those of the product."""
    product = {}
    for name in subprocess.check_output(["git", "ls-files"], cwd=ROOT, text=True).splitlines():
        source, target = ROOT / name, folder / name
        target.parent.mkdir(parents=True, exist_ok=True)
        if source.is_symlink():  # as git checks a link out on Windows
            target.write_text(os.readlink(source))
        elif source.exists():
            shutil.copy(source, target)
            if name.startswith(PACKAGES) or name in DEPLOYED:
                product[name] = source.read_bytes()
    return product


def compare(archive: Path, found: Files, expected: Files) -> None:
    wrong = sorted(name for name in found | expected if found.get(name) != expected.get(name))
    require(not wrong, f"missing, unexpected or changed in {archive.name}: {' '.join(wrong)}")
    print(f"{archive.name}: {len(found)} files as in git, {archive.stat().st_size:,} bytes")


def check_sdist(sdist: Path, product: Files) -> None:
    found = {}
    with tarfile.open(sdist) as archive:
        for member in archive:
            name = member.name.partition("/")[2]
            is_generated = name in ("PKG-INFO", "setup.cfg") or ".egg-info/" in name
            if (file := archive.extractfile(member)) and not is_generated:
                found[name] = file.read()
    compare(sdist, found, product | {name: (ROOT / name).read_bytes() for name in FOR_THE_BUILD})


def check_wheel(wheel: Path, product: Files) -> None:
    info = f"pyredis_server-{VERSION}.dist-info/"
    require(wheel.name.endswith("-py3-none-any.whl"), f"{wheel.name} is not pure Python")
    with zipfile.ZipFile(wheel) as archive:
        found = {name: archive.read(name) for name in archive.namelist()}
    metadata = Metadata.from_email(found[f"{info}METADATA"], validate=True)
    for name in LICENSE_FILES:
        require(f"{info}licenses/{name}" in found, f"the wheel has no {name}")
    # Anybody could register the project's name, so it must not depend on that name.
    names = {each.name for each in metadata.requires_dist or ()}
    require(metadata.name not in names, f"an extra refers to {metadata.name}")
    compare(
        wheel,
        {name: data for name, data in found.items() if not name.startswith(info)},
        {f"pyredis/{name.removeprefix('pyredis/')}": data for name, data in product.items()},
    )


def check_installation(wheel: Path, folder: Path) -> None:
    programs, work = folder / "bin", folder / "work"
    work.mkdir()
    for name in ("sentinel", "cluster"):  # a user's modules must not take the place of ours
        (work / f"{name}.py").write_text("raise SystemExit('a module of the user was imported')")
    variables = {name: text for name, text in os.environ.items() if not name.startswith("PYTHON")}
    variables |= {"UV_TOOL_DIR": str(folder / "tools"), "UV_TOOL_BIN_DIR": str(programs)}
    variables |= {"PYTHONPATH": str(work)}

    def output(*command: object) -> str:
        words = list(map(str, command))
        return subprocess.check_output(words, cwd=work, env=variables, text=True, timeout=300)

    output(*UV, "tool", "install", "--no-build", "--python", sys.executable, wheel)
    for name in PROJECT["scripts"]:
        require(VERSION in output(programs / name, "--version"), f"{name} has another version")
    server_program = [str(programs / "pyredis-server")]
    with local.LocalServer("--save", "", program=server_program, cwd=work, env=variables) as server:
        cli = (programs / "pyredis", "cli", "-p", server.port)
        require(output(*cli, "PING") == "PONG\n", "the server does not answer PING")
        require(output(*cli, "EVAL", "return 6 * 7", 0) == "42\n", "the server runs no script")
    output(programs / "pyredis", "lab", "run", "first-failover", "--html", "failover.html")
    output(programs / "pyredis", "lab", "run", "cluster-failover")
    print("Installed by `uv tool`: a server answers PING and runs a script, and the lab runs.")


def main() -> None:
    shutil.rmtree(DIST, ignore_errors=True)
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary)
        product = export(folder / "source")
        # uv builds the sdist, and then the wheel from it.
        build = [*UV, "build", "--python", sys.executable, "--out-dir", str(DIST)]
        subprocess.run(build, cwd=folder / "source", check=True)
        (sdist,), (wheel,) = DIST.glob("*.tar.gz"), DIST.glob("*.whl")
        check_sdist(sdist, product)
        check_wheel(wheel, product)
        check_installation(wheel, folder)


if __name__ == "__main__":
    main()
