"""Downloads the ``tests`` folder of Debian's source package of Redis into the cache.

apt runs with a source list, package lists and a cache of its own in a temporary folder. So the
download needs no root and changes nothing on the machine, and apt still verifies the signatures.
"""

import re
import shutil
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from compat.environments import cache, run

APT_CONFIG: Final = Path("/etc/apt")
KEYRING: Final = "/usr/share/keyrings/debian-archive-keyring.gpg"


def source_entries(text: str) -> str:
    """Turn the ``deb`` entries of a source list into ``deb-src`` entries.

    Handles both formats of sources.list(5): one line per entry, and deb822.
    """
    text = re.sub(r"(?m)^[ \t]*deb(?=\s)", "deb-src", text)
    return re.sub(r"(?mi)^Types:.*$", "Types: deb-src", text)


def tests_folder(version: str, release: str | None) -> Path:
    """Return the folder with the tests of Redis ``version``, such as "7.0.15".

    The first call downloads them from the release of Debian that has the code name ``release``,
    or with None from this machine's own.

    Raises FileNotFoundError if apt is missing or offers another version, and
    subprocess.SubprocessError if the download fails.
    """
    folder = cache() / f"redis-tests-{version}"
    if not folder.exists():
        # On the same file system as the cache, so that the folder appears complete or not at all.
        with tempfile.TemporaryDirectory(dir=cache()) as name:
            work = Path(name)
            _download(work, _sources_of(release) if release else _own_sources())
            archives = sorted(work.glob("redis_*.orig.tar.*"))
            if not archives or not archives[0].name.startswith(f"redis_{version}.orig"):
                offered = ", ".join(archive.name for archive in archives)
                raise FileNotFoundError(f"Redis {version} is needed, but apt offers {offered}")
            run(["tar", "--extract", "--no-same-owner", "--file", archives[0].name], work)
            (work / f"redis-{version}" / "tests").rename(folder)
    return folder


def recent_tests_folder() -> Path:
    """Return the folder with the tests of Redis 8.0, the newest in a stable release of Debian.

    Raises the errors of ``tests_folder``.
    """
    return tests_folder("8.0.2", "trixie")


def _own_sources() -> dict[str, str]:
    """Return the source lists for this machine's release, by the names of their files."""
    paths = [APT_CONFIG / "sources.list", *APT_CONFIG.glob("sources.list.d/*")]
    texts = {path.name: path.read_text() for path in paths if path.is_file()}
    # Only the distribution's own archive has a redis package; other vendors may be offline.
    return {
        name: source_entries(text)
        for name, text in texts.items()
        if re.search(r"/(debian|ubuntu)", text)
    }


def _sources_of(release: str) -> dict[str, str]:
    """Return the source list for a release of Debian, on the mirror that this machine uses."""
    mirror = re.search(r"(?m)^[^#\n]*?(\S+/debian)/?(?=\s)", "\n".join(_own_sources().values()))
    if mirror is None:
        raise FileNotFoundError("apt has no mirror of Debian, whose packages have Redis' tests")
    return {"debian.list": f"deb-src [signed-by={KEYRING}] {mirror[1]} {release} main\n"}


def _download(work: Path, sources: Mapping[str, str]) -> None:
    """Download the source package into ``work``."""
    if shutil.which("apt-get") is None:
        raise FileNotFoundError("apt-get is not installed; Redis' tests come from a Debian package")
    for name in ("sources", "lists/partial", "cache/archives/partial"):
        (work / name).mkdir(parents=True)
    for name, text in sources.items():
        (work / "sources" / name).write_text(text)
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
