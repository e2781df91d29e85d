"""The ways in which operators bring files somewhere. Each leaves other times on the files.

cp      the files are overwritten, and count as modified now
cp-a    the files are overwritten, and keep their modification times
mv      other files take their places, with their modification times
tar     the same, but the times are whole seconds
"""

import shutil
import subprocess
from collections.abc import Iterable
from pathlib import Path


def bring(source: Path, paths: Iterable[str], target: Path, tool: str) -> None:
    """Put copies of these relative paths, which may be folders, into another folder."""
    names = sorted(paths)
    if not names:
        return
    if tool == "tar":
        archive = subprocess.check_output(["tar", "-c", "--format=gnu", *names], cwd=source)
        subprocess.run(["tar", "-x"], input=archive, cwd=target, check=True)
    elif tool == "mv":
        for name in names:
            (target / name).parent.mkdir(exist_ok=True)
            subprocess.run(["cp", "-a", source / name, target.with_name("moving")], check=True)
            subprocess.run(["mv", "-T", target.with_name("moving"), target / name], check=True)
    else:
        option = {"cp": "-r", "cp-a": "-a"}[tool]
        subprocess.run(["cp", option, "--parents", *names, target], cwd=source, check=True)


def move(folder: Path, tool: str) -> None:
    """Bring a whole folder to a new place, which then gets the old name."""
    new = folder.with_name("moved")
    if tool == "mv":
        folder.rename(new)
    else:
        new.mkdir()
        bring(folder, (path.name for path in folder.iterdir()), new, tool)
        shutil.rmtree(folder)
    new.rename(folder)
