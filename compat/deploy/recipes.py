"""The recipes of docs/containers.md, in which ``pyredis up`` serves containers or runs in one.

Each block runs as it is written. The image ``my-app`` has ``application.py``.
"""

import contextlib
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

import redis

from compat.deploy import application
from compat.deploy.checks import (
    LOG_LINES,
    documented,
    environment_after,
    passed,
    require,
    run,
    run_documented,
)
from compat.deploy.deployment import eventually
from pyredis.base.version import VERSION

_DOCKER0: Final = "172.17.0.1"
_CONTAINER: Final = "pyredis-group"
_EXEC: Final = ("docker", "exec", _CONTAINER)
_FIRST_ROUND: Final = "found 0 keys\n"
_LATER_ROUND: Final = f"found {len(application.KEYS)} keys\n"
_IMAGE: Final = f"""\
FROM pyredis:{VERSION}
COPY . /app
HEALTHCHECK NONE
CMD ["python", "/app/application.py"]
"""


def check(_inspect: object) -> None:
    """Run all recipes. These groups are not meant to satisfy the doctor, so none is inspected."""
    require(not run("docker", "images", "--quiet", "my-app"), "you have no image named my-app")
    found = run("docker", "ps", "--all", "--quiet", f"--filter=name=^{_CONTAINER}$")
    require(not found, f"you have no container named {_CONTAINER}")
    own = {
        "PATH": os.pathsep.join([str(Path(sys.executable).parent), *os.get_exec_path()]),
        "TMPDIR": os.getcwd(),  # so that the commands see no group of the user
        "COMPOSE_PROJECT_NAME": f"pyredis-check-{os.urandom(4).hex()}",
        "ADDRESS": _DOCKER0,
    }
    env = run_documented("choose a password", "build the image", env=os.environ | own)
    with _application_image():
        _check_group_on_host(env)
        _check_published_ports(env)
        _check_published_for_others(env)
        _check_compose(env)


def _shell(title: str, env: Mapping[str, str]) -> str:
    """Run a block, and return its output. Raises Failed."""
    return run("sh", "-ec", documented(title), env=env)


@contextlib.contextmanager
def _application_image() -> Iterator[None]:
    shutil.copytree(Path(redis.__file__).parent, "my-app/redis")
    shutil.copy(application.__file__, "my-app")
    Path("my-app/Dockerfile").write_text(_IMAGE)
    run("docker", "build", "--tag", "my-app", "my-app")
    try:
        yield
    finally:
        run("docker", "rmi", "my-app")


@contextlib.contextmanager
def _container(title: str, env: Mapping[str, str]) -> Iterator[dict[str, str]]:
    """Run a block that starts the group's container; yield the variables of its group."""
    try:
        _shell(title, env)
        yield environment_after(run(*_EXEC, "pyredis", "up", "env"), env)
    except Exception:
        subprocess.run(["docker", "logs", f"--tail={LOG_LINES}", _CONTAINER])
        raise
    finally:
        _shell("remove the container", env)


def _check_group_on_host(env: Mapping[str, str]) -> None:
    try:
        output = _shell("group on the host", env)
        require(output.endswith(_FIRST_ROUND), f"the application writes: {output}")
        run("pyredis", "up", "kill", "primary", env=env)
        _, *without_start = documented("group on the host").splitlines()
        output = run("sh", "-ec", "\n".join(without_start), env=env)
        require(output == _LATER_ROUND, f"the application finds the new primary: {output}")
    finally:
        subprocess.run(["pyredis", "up", "stop"], env=env, capture_output=True)
    passed("a container uses a Sentinel group on the host, before and after a failover")
    require(_shell("cluster by name", env) == _FIRST_ROUND, "the application writes to all shards")
    passed("a container uses a cluster on the host, by a name that only the container knows")


def _check_published_ports(env: Mapping[str, str]) -> None:
    command = sys.executable, "-m", application.__name__
    with _container("published ports", env) as variables:
        require(variables["REDIS_URL"].endswith("@127.0.0.1:7000"), "the address is as documented")
        require(run(*command, env=variables) == _FIRST_ROUND, "the application writes")
        _shell("fault in the container", env)
        require(run(*command, env=variables) == _LATER_ROUND, "it finds the new primary")
        eventually(lambda: "is elected" in run("docker", "logs", _CONTAINER), "events are logged")
        run("docker", "stop", _CONTAINER)
        status = run("docker", "inspect", "--format={{.State.ExitCode}}", _CONTAINER)
        require(status == "0\n", "the container exits with status 0 on SIGTERM")
    passed("the host uses a cluster through published ports, before and after a failover")


def _check_published_for_others(env: Mapping[str, str]) -> None:
    names = "-e REDIS_SENTINELS -e REDIS_MASTER_NAME -e REDIS_PASSWORD".split()
    command = "docker", "run", "--rm", *names, "my-app"
    with _container("published for others", env) as variables:
        require(run(*command, env=variables) == _FIRST_ROUND, "the application writes")
        run(*_EXEC, "pyredis", "up", "partition", "primary")
        events = *_EXEC, "pyredis", "up", "logs"
        eventually(lambda: "+switch-master" in run(*events), "the primary is replaced")
        run(*_EXEC, "pyredis", "up", "kill", "node-1")
        require(run(*command, env=variables) == _LATER_ROUND, "it finds the new primary")
    passed("Sentinels reach their servers through published ports, and a partition has its effect")


def _check_compose(env: Mapping[str, str]) -> None:
    Path("compose.yaml").write_text(documented("compose.yaml"))
    try:
        output = _shell("CI job", env)
    finally:
        run("docker", "compose", "down", "--volumes", env=env)
    expected = f"{_FIRST_ROUND}node-1 is killed\n{_LATER_ROUND}"
    require(output == expected, f"the application finds its keys after the failover: {output}")
    passed("a Compose service waits for the group, and uses it before and after a failover")
