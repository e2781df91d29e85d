"""Whole tests whose verdict is wrong if a group skips time.

A script gets a ``Site``, and raises AssertionError if it fails. Each needs a process of its own,
since gevent, Django and Celery keep global state.
"""

import contextlib
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final

import redis
from redis.exceptions import ClusterDownError, LockNotOwnedError

from compat.bugs.failovers.groups import FAILS, SITES, Site
from compat.environments import ROOT

PACKAGES: Final = ["redis", "time-machine", "gevent", "celery", "packaging", "django-redis"]
"""What the environment of the scripts needs besides the requirements of pyredis."""

_OF_ANOTHER_SHARD: Final = "{a}"


def _client(site: Site) -> Any:
    if site.target.kind == "sentinel":
        return redis.Sentinel(site.target.addresses).master_for("mymaster")
    nodes = [redis.cluster.ClusterNode(*address) for address in site.target.addresses]
    return redis.RedisCluster(startup_nodes=nodes)


def _renew_a_lock_during(site: Site, action: Callable[[], object]) -> None:
    lock = _client(site).lock(_OF_ANOTHER_SHARD, timeout=5, thread_local=False)
    lock.acquire()
    lock.reacquire()  # The first renewal loads a script into all primaries, so they must be up.
    over = threading.Event()

    def renew() -> None:
        while not over.wait(1):
            with contextlib.suppress(ClusterDownError, LockNotOwnedError):
                lock.reacquire()

    with ThreadPoolExecutor() as threads:
        renewer = threads.submit(renew)
        try:
            action()
        finally:
            over.set()
    renewer.result()
    assert lock.owned()


def lock_on_a_healthy_shard(site: Site) -> None:
    """A thread renews a lock every second, while another shard fails over."""
    _renew_a_lock_during(site, site.failover)


def lock_during_a_rejoin(site: Site) -> None:
    """A thread renews a lock every second, while the old primary becomes a replica."""
    site.failover()
    _renew_a_lock_during(site, site.rejoin)


def celery_countdown(site: Site) -> None:
    """A worker process that starts after a failover runs a task one second after it was sent."""
    import celery

    site.failover()
    url = f"redis://{site.primary.host}:{site.primary.port}"
    app = celery.Celery(broker=url, backend=url)
    command = [sys.executable, "-m", "celery", "--broker", url, "--result-backend", url, "worker"]
    with subprocess.Popen([*command, "--pool=solo"], stdout=subprocess.DEVNULL) as worker:
        try:
            app.send_task("celery.accumulate").get(timeout=60)  # The worker has started.
            delayed = app.send_task("celery.accumulate", countdown=1)
            with contextlib.suppress(celery.exceptions.TimeoutError):
                delayed.get(timeout=4)
            assert delayed.ready()
        finally:
            worker.kill()


def django_writes_during_an_outage(site: Site) -> None:
    """No write of django-redis succeeds before the Sentinels can have replaced the primary."""
    from django.conf import settings
    from django_redis.cache import RedisCache

    settings.configure(
        DJANGO_REDIS_CONNECTION_FACTORY="django_redis.pool.SentinelConnectionFactory"
    )
    options = {
        "CLIENT_CLASS": "django_redis.client.SentinelClient",
        "SENTINELS": site.target.addresses,
    }
    cache = RedisCache("redis://mymaster/0", {"OPTIONS": options})
    cache.set("key", "old")
    end_s = time.monotonic() + 3.5
    site.primary.kill()
    while time.monotonic() < end_s:
        with contextlib.suppress(redis.ConnectionError):
            assert not cache.set("key", "new")
        time.sleep(0.05)


def greenlet_without_retries(site: Site) -> None:
    """A greenlet writes every 50 ms, and handles no error. This test should fail."""
    import gevent

    client = _client(site)
    client.ping()

    def write() -> None:
        while True:
            client.incr("count")
            gevent.sleep(0.05)

    writer = gevent.spawn(write)
    site.failover()
    has_survived = not writer.dead
    writer.kill()
    assert has_survived


SCRIPTS: Final = {
    script.__name__: (kind, script)
    for kind, script in [
        ("cluster", lock_on_a_healthy_shard),
        ("sentinel", lock_during_a_rejoin),
        ("sentinel", celery_countdown),
        ("sentinel", django_writes_during_an_outage),
        ("sentinel", greenlet_without_retries),
    ]
}
"""The kind of group and the function of each script, by its name."""


def run_script(python: str, name: str, side: str) -> set[str]:
    """Run a script on one of ``SITES``, in a new process of an interpreter. Return its facts.

    Raises RuntimeError if the script has ended without a verdict.
    """
    source = f"import {__name__} as m; m.print_verdict({name!r}, {side!r})"
    if name == greenlet_without_retries.__name__:
        source = f"from gevent import monkey; monkey.patch_all(); {source}"
    ended = subprocess.run([python, "-c", source], cwd=ROOT, capture_output=True, text=True)
    if ended.returncode:
        raise RuntimeError(f"{name} has no verdict on the side {side!r}:\n{ended.stderr}")
    return set(ended.stdout.splitlines())


def print_verdict(name: str, side: str) -> None:
    """Run a script in this process, and print ``FAILS`` if its assertion fails."""
    kind, script = SCRIPTS[name]
    site = SITES[side](kind)
    with site.group:
        try:
            script(site)
        except AssertionError:
            print(FAILS)
