"""Stub worlds whose Sentinels know the primary by different names."""

from tests.sentinel.world import StubNode, World

IP = "10.0.0.1"
NAMES = ("resolve-hostnames yes", "announce-hostnames yes")


def started(
    spellings: tuple[str, ...] = (IP, IP, IP),
    options: tuple[str, ...] = NAMES,
    lookup_ms: int = 0,
    extensions: str = "none",
) -> World:
    """Return a simulation of new Sentinels that each know the primary by a different name."""
    world = World(options=options, extensions=extensions)
    world.names = dict.fromkeys(("db0", "db0.svc", "db1", "s1"), (IP,))
    world.lookup_ms = lookup_ms
    for data in world.data:
        data.other_ips = ["10.0.0.2", "10.0.0.3", "::1"]
    for sentinel, host in zip(world.sentinels, spellings, strict=True):
        world.kill(sentinel)
        sentinel.file = [line.replace(f"{IP} 7000", f"{host} 7000") for line in sentinel.file]
    world.run(10)
    for sentinel in world.sentinels:
        world.start(sentinel)
    return world


def ready(
    spellings: tuple[str, ...] = (IP, IP, IP),
    options: tuple[str, ...] = NAMES,
    lookup_ms: int = 0,
    extensions: str = "none",
) -> World:
    world = started(spellings, options, lookup_ms, extensions)
    assert world.run(20_000, world.is_ready)
    world.run(3000 + lookup_ms)
    return world


def events(world: World, *names: str) -> list[str]:
    return [text for each in world.sentinels for _, name, text in each.events if name in names]


def assert_fails_over(world: World, within_ms: int = 4000) -> StubNode:
    """Kill the primary; another takes over in time, and is still the primary much later."""
    old = world.primary()
    world.kill(old)

    def is_replaced() -> bool:
        named = {world.find(each.primary_address) for each in world.sentinels if each.is_up}
        return len(named) == 1 and old not in named

    assert world.run(within_ms, is_replaced)
    new = world.primary()
    world.run(25_000)
    assert world.primary() is new
    assert new.primary is None
    assert all(new.is_at(each.primary) for each in world.data if each not in (old, new))
    return new
