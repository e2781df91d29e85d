"""Whether the members of a Raft group have the same data; see ``raft/server/digests.py``."""

import secrets
from collections.abc import Iterator
from typing import Final

from pyredis.local import WaitTimeoutError, wait_until
from pyredis.protocol.client.blocking import ClientError, ResponseError
from pyredis.tools.doctor.facts import Finding, Server, error, names, unchecked
from pyredis.tools.doctor.survey import Survey

_QUESTION: Final = "Whether the members have the same data"
_WAIT_MIN_S: Final = 10
_SLOWEST_BYTES_PER_S: Final = 500_000  # of a member's memory that it hashes
_POLL_S: Final = 0.1


class _Comparison:
    """Collects the members' digests of one check. If a member has skipped it, another follows."""

    def __init__(self, survey: Survey, leader: Server, followers: list[Server]) -> None:
        self._clients = survey.clients
        self._leader = leader
        self._members = [leader, *followers]
        self._check_id = ""  # empty if no check is under way
        self._skipped: set[Server] = set()
        self.digests: dict[Server, bytes] = {}

    @property
    def missing(self) -> list[Server]:
        """The members without a digest of the latest check."""
        return [member for member in self._members if member not in self.digests]

    def advance(self) -> bool:
        """Ask for what is missing, and return whether all digests are known. Raises ClientError."""
        if not self._check_id:
            self._check_id = secrets.token_hex(8)
            self._skipped.clear()
            self.digests.clear()
            self._clients[self._leader].call("RAFT", "CHECK", self._check_id)
        for member in self.missing:
            try:
                if digest := self._clients[member].call("RAFT", "DIGEST", self._check_id):
                    self.digests[member] = digest
            except ResponseError as refusal:
                if not refusal.reply.startswith("TRYAGAIN"):
                    raise
                self._skipped.add(member)  # Its one child process was writing a snapshot.
        # A member that is still hashing would have to skip the next check.
        if self._skipped.issuperset(self.missing):
            self._check_id = ""
        return not self.missing


def examine(survey: Survey, leader: Server, followers: list[Server]) -> Iterator[Finding]:
    """Yield a finding unless these members are shown to have the same data at one index."""
    if not followers:
        return
    comparison = _Comparison(survey, leader, followers)
    limit_s = _WAIT_MIN_S + leader.number("used_memory") // _SLOWEST_BYTES_PER_S
    try:
        wait_until(comparison.advance, limit_s, "all digests are known", poll_s=_POLL_S)
    except WaitTimeoutError:
        why = f"No digest has come from {names(comparison.missing)} within {limit_s} s"
        yield unchecked(_QUESTION, why, "Try again when no member catches up or takes a snapshot.")
    except ClientError as failure:
        yield unchecked(_QUESTION, failure)
    holders: dict[bytes, list[Server]] = {}
    for member, digest in comparison.digests.items():
        holders.setdefault(digest, []).append(member)
    if len(holders) > 1:
        versions = "; another on ".join(map(names, holders.values()))
        yield error(
            f"The members' data differs at one index of the log: one version is on {versions}.",
            "A failover can change what clients read.",
            "SAVE on each member writes its version. If a majority has the right one, give the "
            "other members empty folders. Otherwise create a new group with pyredis restore.",
        )
