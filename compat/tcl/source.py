"""Downloads the ``tests`` folder of Debian's source package of Redis into the cache.

apt runs with a source list, package lists and a cache of its own in a temporary folder. So the
download needs no root and changes nothing on the machine, and apt still verifies the signatures.
"""

from __future__ import annotations

import re
import shutil
import tempfile
from pathlib import Path
from typing import Final

from compat.environments import cache, run

APT_CONFIG: Final = Path("/etc/apt")


def source_entries(text: str) -> str:
    """Turn the ``deb`` entries of a source list into ``deb-src`` entries.

    Handles both formats of sources.list(5): one line per entry, and deb822.
    """
    text = re.sub(r"(?m)^[ \t]*deb(?=\s)", "deb-src", text)
    return re.sub(r"(?mi)^Types:.*$", "Types: deb-src", text)


def tests_folder(version: str) -> Path:
    """Return the folder with the tests of Redis ``version``, such as "7.0.15".

    The first call downloads them. Raises FileNotFoundError if apt is missing or offers another
    version, and subprocess.SubprocessError if the download fails.
    """
    folder = cache() / f"redis-tests-{version}"
    if not folder.exists():
        # On the same file system as the cache, so that the folder appears complete or not at all.
        with tempfile.TemporaryDirectory(dir=cache()) as name:
            work = Path(name)
            _download(work)
            archives = sorted(work.glob("redis_*.orig.tar.*"))
            if not archives or not archives[0].name.startswith(f"redis_{version}.orig"):
                offered = ", ".join(archive.name for archive in archives)
                raise FileNotFoundError(f"redis-server is {version}, but apt offers {offered}")
            run(["tar", "--extract", "--no-same-owner", "--file", archives[0].name], work)
            (work / f"redis-{version}" / "tests").rename(folder)
    return folder


def _download(work: Path) -> None:
    """Download the source package into ``work``."""
    if shutil.which("apt-get") is None:
        raise FileNotFoundError("apt-get is not installed; Redis' tests come from a Debian package")
    for name in ("sources", "lists/partial", "cache/archives/partial"):
        (work / name).mkdir(parents=True)
    for path in [APT_CONFIG / "sources.list", *APT_CONFIG.glob("sources.list.d/*")]:
        text = path.read_text() if path.is_file() else ""
        # Only the distribution's own archive has a redis package; other vendors may be offline.
        if re.search(r"/(debian|ubuntu)", text):
            (work / "sources" / path.name).write_text(source_entries(text))
    settings = {
        "Dir::Etc::SourceList": "/dev/null",
        "Dir::Etc::SourceParts": work / "sources",
        "Dir::State::Lists": work / "lists",
        "Dir::Cache": work / "cache",
    }
    # The hooks of "update" maintain caches of the system, such as that of PackageKit.
    (work / "apt.conf").write_text(
        "#clear APT::Update::Post-Invoke;\n#clear APT::Update::Post-Invoke-Success;\n"
        + "".join(f'{name} "{value}";\n' for name, value in settings.items())
    )
    apt = ["apt-get", "-qq", "--config-file", str(work / "apt.conf")]
    run([*apt, "update"], work)
    run([*apt, "source", "--download-only", "redis"], work)
