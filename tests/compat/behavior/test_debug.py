"""The subcommands and digests of DEBUG, compared with Redis and Valkey."""

from contextlib import ExitStack
from random import Random

import pytest

from compat import omissions
from compat.omissions import MISSING_DEBUG
from tests.compat.behavior.servers import connect
from tests.support import DifferentialClient, new_client

pytestmark = pytest.mark.needs("micromamba")


def test_missing_debug_subcommands_are_listed(both: DifferentialClient) -> None:
    both.ours.engine.config.enable_debug_command = "yes"
    theirs, ours = (
        {line.split()[0].decode() for line in each("DEBUG", "HELP")[1:] if line[:1] != b" "}
        for each in (both.real, both.ours)
    )
    assert theirs - ours == {name for names in MISSING_DEBUG.values() for name in names.split()}


@pytest.mark.parametrize("release", ["8.8", "7.0", "valkey-9.1"])
def test_digest_and_keyspace_follow_the_release(stack: ExitStack, release: str) -> None:
    programs = dict(zip(("8.8", "valkey-9.1"), omissions.references(), strict=True))
    theirs = connect(stack, (programs.get(release, "redis-server"),))
    if release == "7.0" and b"redis_version:7.0." not in theirs("INFO"):
        pytest.skip("the system's Redis is not 7.0")
    ours = new_client(announced_version=release)
    ours.engine.config.enable_debug_command = "yes"
    both, rng = DifferentialClient(theirs, ours), Random(1)
    scores = [rng.random() * 10.0 ** rng.randint(-300, 300) for _ in range(5000)]
    scores += [sign * 2.0**bits for bits in range(-1074, 1024) for sign in (1, -1)]
    scores += [0.1, 1e8, 1e23, 0, float("inf")]
    both("ZADD", "z", *[word for at, score in enumerate(scores) for word in (repr(score), at)])
    both("HSET", "h", "a", 1, "b", 2)
    if release != "7.0":
        both("HEXPIRE", "h", 999, "FIELDS", 1, "a")
    both("INFO", "keyspace")
    both("DEBUG", "SET-ACTIVE-EXPIRE", 0)
    both("SET", "expired", 1, "PX", 1)
    theirs("DEBUG", "SLEEP", 0.002)
    ours.tick(2)
    both("DEBUG", "DIGEST-VALUE", "z", "h", "expired")
    both("DEBUG", "DIGEST")
