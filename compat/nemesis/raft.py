"""A Raft group of three, whose clients find the leader with Sentinel's commands."""

from pathlib import Path

from compat.nemesis.deployment import Server
from compat.nemesis.sentinel import SentinelDeployment
from pyredis import local
from pyredis.protocol.client.info import parse_info


class RaftDeployment(SentinelDeployment):
    """A group whose logs are short, so that a member that was away needs a snapshot."""

    data_directives = ("raft-log-max-size 200kb",)
    is_linearizable = True

    def create(self, folder: Path, timeout_ms: int, seed: int) -> None:
        """Write the files. A follower waits for up to twice the election timeout."""
        self.group = self._hosted(local.LocalRaftGroup)(
            self._nodes(1 + self.replicas), election_timeout_ms=timeout_ms // 2, folder=folder
        )

    @property
    def monitors(self) -> list[Server]:
        return self.servers

    def primary(self, tag: str) -> Server:
        states = map(parse_info, self._answers(self.servers, "INFO", "raft"))
        named = [(int(e["raft_term"]), e["raft_leader"]) for e in states if e["raft_leader"]]
        return self._server_at(max(named)[1].rpartition(":")[0]) if named else self.servers[0]

    def may_erase(self, server: Server) -> bool:
        """Only a minority may be without its files."""
        others = [each for each in self.servers if each is not server]
        states = map(parse_info, self._answers(others, "INFO", "raft"))
        return [state["raft_may_vote"] for state in states] == ["1"] * len(others)

    def disorder(self) -> str:
        states = [parse_info(each.ask("INFO", "raft")) for each in self.servers]
        views = {(state["raft_leader"], state["raft_may_vote"]) for state in states}
        if not any(views == {(state["raft_id"], "1")} for state in states):
            return f"the members' leaders, and whether they may vote: {sorted(views)}"
        return ""
