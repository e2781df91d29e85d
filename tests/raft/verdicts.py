"""The verdict of ``pyredis doctor`` on a Raft group, compared with what a crash then does.

    python -m tests.raft.verdicts

Each case starts a group of real processes with TLS and users, and makes a mistake in it. The doctor
is asked, and the leader is killed. The group *survives* if another member then has the last write
and accepts a new one, and if the old leader, once it is back, and all other running members get it.

The outcome can depend on who has the last write. So each case runs twice: that write misses the
first or the last followers. The doctor must say yes exactly if the group survives both times.
"""

import contextlib
import sys
import tempfile
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

import trustme

from pyredis import local
from pyredis.local import Member
from pyredis.protocol.client.blocking import ClientError, Target
from pyredis.tools.doctor.command import diagnose

TIMEOUT_MS: Final = 1000
LIMIT_S: Final = 12  # enough for several split votes


class Case(NamedTuple):
    """The size of a group, and a mistake on some members."""

    size: int
    who: tuple[int, ...] = ()  # 0 is the leader
    what: str = ""  # a command, or "kill"
    reconnects: bool = True  # the followers' idle connections end, as a restart would end them


CASES: Final = (
    Case(1),
    Case(3),
    Case(5),
    Case(3, (1,), "kill"),
    Case(5, (1,), "kill"),
    Case(5, (1, 2), "kill"),
    Case(3, (1,), "CONFIG SET masterauth wrong"),
    Case(3, (1,), "CONFIG SET masterauth wrong", reconnects=False),
    Case(3, (0,), "CONFIG SET masterauth wrong"),
    Case(5, (1,), "CONFIG SET masterauth wrong"),
    Case(5, (1, 2), "CONFIG SET masterauth wrong"),
    Case(3, (1,), "CONFIG SET tls-replication no"),
    Case(3, (1,), "ACL SETUSER member off"),
    Case(3, (1,), "ACL SETUSER member off", reconnects=False),
    Case(3, (1, 2), "ACL SETUSER member -raft|hello"),  # With -raft, the leader falls at once.
    Case(3, (0,), "ACL SETUSER member -raft"),
    Case(3, (0,), "ACL SETUSER member resetpass >other", reconnects=False),
)


def _group(size: int, folder: Path) -> local.LocalRaftGroup:
    authority = trustme.CA()
    authority.cert_pem.write_to_path(folder / "ca.pem")
    authority.issue_cert(local.HOST).private_key_and_cert_chain_pem.write_to_path(
        folder / "own.pem"
    )
    login = Target(password="secret", tls=True, ca_file=str(folder / "ca.pem"))
    ports = [local.free_port() for _ in range(size)]
    members = [
        local.NodeSpec(local.PYREDIS, port, directives=("port 0", f"tls-port {port}"), login=login)
        for port in ports
    ]
    directives = [
        *(f"tls-{kind}-file {folder / 'own.pem'}" for kind in ("cert", "key")),
        f"tls-ca-cert-file {login.ca_file}",
        "tls-auth-clients no",
        "tls-replication yes",
        "requirepass secret",
        "user member on >peer +raft",
        "masteruser member",
        "masterauth peer",
    ]
    return local.LocalRaftGroup(members, election_timeout_ms=TIMEOUT_MS, directives=directives)


def _make_mistake(case: Case, members: list[Member]) -> None:
    for member in (members[at] for at in case.who):
        if case.what == "kill":
            member.kill()
            noticed = f"id={member.node.endpoint},state=offline"
            local.wait_until(partial(_reports, members[0], noticed), LIMIT_S, "the leader knows")
        else:
            member.call(*case.what.split())
            member.call("CONFIG", "REWRITE")
    for member in (each for each in members if each.is_up and case.reconnects):
        for line in member.call("CLIENT", "LIST").decode().splitlines():
            if " name=raft-" in line and f" name=raft-{members[0].node.endpoint} " not in line:
                member.call("CLIENT", "KILL", "ID", line.split()[0].removeprefix("id="))


def _reports(member: Member, text: str) -> bool:
    return any(text in value for value in member.info("raft").values())


def run(case: Case, spares_first: bool) -> tuple[str, bool]:
    """Return the doctor's verdict, and whether the group has survived."""
    with tempfile.TemporaryDirectory() as folder, _group(case.size, Path(folder)) as group:
        old = group.primary()
        members = [old, *(each for each in group.servers if each is not old)]
        _make_mistake(case, members)
        followers = [each for each in members[1:] if each.is_up]
        verdict = diagnose((followers or members)[-1].target).verdict
        ordered = followers if spares_first else followers[::-1]
        spared = ordered[: len(followers) - case.size // 2]
        for each in spared:
            each.pause()
        for value in "in flight", "last":  # The first one waits in the sockets of the paused.
            old.call("SET", "key", value)
        old.kill()
        for each in spared:
            each.resume()
        return verdict, _survives(old, followers)


def _survives(old: Member, followers: list[Member]) -> bool:
    if not _soon(lambda: any(_accepts_a_write(each) for each in followers)):
        return False
    old.start()
    return _soon(lambda: all(_value(each) == b"last, and one more" for each in (old, *followers)))


def _accepts_a_write(member: Member) -> bool:
    return member.call("ROLE")[0] == b"master" and bool(
        member.call("APPEND", "key", ", and one more")
    )


def _value(member: Member) -> object:
    with member.connect() as client:
        return client.pipeline([("READONLY",), ("GET", "key")])[1]


def _soon(condition: Callable[[], bool]) -> bool:
    def holds() -> bool:
        with contextlib.suppress(ClientError):
            return condition()
        return False

    try:
        local.wait_until(holds, LIMIT_S, "")
    except local.WaitTimeoutError:
        return False
    return True


def is_right(case: Case) -> bool:
    """Run a case twice, print the results, and return whether the doctor has foreseen them."""
    verdicts, outcomes = zip(*(run(case, each) for each in (True, False)), strict=True)
    print(f"{case}: the doctor says {verdicts}; survived: {outcomes}", flush=True)
    return set(verdicts) == {"yes" if all(outcomes) else "no"}


if __name__ == "__main__":
    wrong = [case for case in CASES if not is_right(case)]
    print(f"{len(CASES)} cases, wrong: {wrong or 'none'}")
    sys.exit(bool(wrong))
