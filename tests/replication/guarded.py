"""Groups, crashes and checks for the tests of the startup guard."""

from typing import Any

from tests.support.group import Group, Member

RECORD = "replication-6379.json.rdb"
RECOVERY_MS = 4500  # a reconnection, the wait for other offers, the request, and a reconnection
LIKE_REDIS = {"startup_guard": "no"}  # Such a replica neither offers nor sends its data.
SAVES = {"save": "3600 1"}
LOSSES = ("empty", "old snapshot")


def group_of(replicas: int, of_primary=None, **settings: Any) -> tuple[Group, Member, list[Member]]:
    """Return a group, its primary, and its synchronized replicas, which have the ``settings``."""
    group = Group()
    primary = group.add("primary", **of_primary or {})
    address = primary.host, primary.port
    others = [group.add(f"r{n}", replicaof=address, **settings) for n in range(replicas)]
    group.wait_for_links()
    return group, primary, others


def fill(primary: Member, loss: str = "empty") -> bytes:
    """Write keys that a crash loses, and return the digest of the data."""
    primary("SET", "deleted", 1)
    if loss == "old snapshot":
        primary("SAVE")
    primary.client.pipeline("DEL deleted", "SET k 1", "SELECT 3", "RPUSH list a b", "SELECT 0")
    return primary.digest()


def crash(member: Member, loss: str = "empty") -> None:
    member.kill()
    if loss == "power":  # The machine boots, and the journal has lost its writes.
        member.boot_id += "+"
        journal = member.disk.files()["dump.rdb.journal.rdb"]
        member.disk.overwrite("dump.rdb.journal.rdb", journal.partition(b"*")[0])
    if loss == "folder":
        member.disk.restore({})
    member.log.clear()
    member.boot()


def stall_the_copy(primary: Member, replica: Member) -> None:
    """Crash the primary, and wait until it asks the replica for a snapshot that never comes."""
    replica.children.read_stream = lambda size: None
    replica.children.watch_stream = lambda on_readable: None
    crash(primary)
    primary.group.wait_until(lambda: state(primary) == "copying", 2000)


def state(member: Member) -> str:
    return member.info().get("startup_guard", "")


def is_loading(reply: object) -> bool:
    return isinstance(reply, bytes) and reply.startswith(b"LOADING startup-guard")


def recover(group: Group, digest: bytes, limit_ms: int = RECOVERY_MS) -> None:
    group.wait_for_links(limit_ms)
    assert {each.digest() for each in group.members if each.up} == {digest}


def kept(member: Member) -> bytes | None:
    """Return the digest of the data that a server has kept, or None if there is no copy."""
    if not (copies := member.node.saver.kept.copies()):
        return None
    ((name,),) = copies
    reader = Group().add("reader")
    reader.kill()
    reader.disk.restore({"dump.rdb": member.disk.files()[f"kept/{name}"]})
    reader.boot()
    return reader.digest()
