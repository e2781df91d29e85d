"""The shop in examples/shop survives the death of its Redis primary."""

import os
import re
import shutil
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest

from tests.support import ROOT

pytestmark = pytest.mark.needs("node", "npm")


@pytest.fixture(scope="module")
def shop(tmp_path_factory: pytest.TempPathFactory) -> Path:
    pytest.importorskip("flask")
    folder = tmp_path_factory.mktemp("examples") / "shop"
    return Path(shutil.copytree(ROOT / "examples" / "shop", folder))


def run(shop: Path, down_after_s: int) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, str(shop / "run.py"), "--down-after", str(down_after_s)]
    return subprocess.run(command, capture_output=True, text=True, timeout=110)


@pytest.mark.slow
def test_no_request_fails(shop: Path) -> None:
    result = run(shop, 3)
    assert result.returncode == 0, result.stdout + result.stderr
    assert re.search(r"\n\d{3,} requests, 0 failed\n", result.stdout)
    # The database takes over the reads during the outage, and only then.
    outage = result.stdout.partition("is killed")[2].partition("is primary")[0]
    assert " 0% " in outage
    assert re.search(r" (100|[789]\d)% #", result.stdout.partition("is primary")[2])


@pytest.mark.slow
def test_requests_fail_if_sessions_do_not_wait_for_the_failover(shop: Path, tmp_path: Path) -> None:
    service = shutil.copytree(shop, tmp_path / "examples" / "shop") / "checkout.js"
    service.write_text(service.read_text().replace("LIMIT_MS = 30000", "LIMIT_MS = 0"))
    result = run(service.parent, 1)  # each buyer sends a request at least once a second
    assert result.returncode == 1
    assert "buy: HTTP Error 503" in result.stdout


@pytest.mark.slow
def test_closing_the_terminal_leaves_nothing_behind(shop: Path, tmp_path: Path) -> None:
    command, env = [sys.executable, "-u", str(shop / "run.py")], {"TMPDIR": str(tmp_path)}
    with subprocess.Popen(
        command, env=os.environ | env, stdout=subprocess.PIPE, text=True, process_group=0
    ) as process:
        try:
            assert process.stdout is not None
            next(line for line in process.stdout if "catalog.py" in line)
            os.killpg(process.pid, signal.SIGHUP)
            assert process.wait(60) == 128 + signal.SIGHUP
            assert not [*tmp_path.glob("shop-*"), *tmp_path.glob("pyredis-up-*")]
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
