"""A primary, two replicas and three Sentinels."""

import contextlib
from collections.abc import Sequence
from pathlib import Path
from random import Random

import redis

from compat.nemesis.deployment import CLIENT_OPTIONS, TAGS, Deployment, Roles, Server
from pyredis import local
from pyredis.protocol.client.blocking import ClientError
from pyredis.protocol.client.info import parse_info, parse_pairs
from pyredis.tools.service.primary import ask_primary

_FAILOVER_TIMEOUT_MS = 10_000
_BEFORE_SELECTION = ("wait_start", "select_slave")


class SentinelDeployment(Deployment):
    """A group under Sentinels, with a quorum of two."""

    replicas = 2
    switch_options: tuple[str, ...] = ()
    """The options of SENTINEL FAILOVER in a planned switch. Redis has none."""

    def create(self, folder: Path, timeout_ms: int, seed: int) -> None:
        """Write the files. In a mixed group, the seed decides which program has two Sentinels."""
        self.group = self._hosted(local.LocalSentinelGroup)(
            self._nodes(1 + self.replicas),
            self._nodes(3, first=seed, is_sentinel=True),
            down_after_ms=timeout_ms,
            failover_timeout_ms=_FAILOVER_TIMEOUT_MS,
            folder=folder,
        )

    @property
    def monitors(self) -> list[Server]:
        """The processes that tell clients where the primary is."""
        return self.group.sentinels

    def primary(self, tag: str) -> Server:
        named = []
        for sentinel in self.monitors:
            with contextlib.suppress(ClientError):
                if sentinel.can_answer:
                    with sentinel.connect(5) as client:
                        epoch, (host, _), _ = ask_primary(client, local.GROUP_NAME)
                    named.append((epoch, host))
        return self._server_at(max(named, default=(0, self.servers[0].host))[1])

    def copies(self, tag: str) -> list[Server]:
        return self.servers

    def draw_roles(self, rng: Random) -> Roles:
        primary = self.primary(TAGS[0])
        replica = rng.choice([each for each in self.servers if each is not primary])
        return Roles(primary, replica, TAGS[0])

    def disorder(self) -> str:
        question = "SENTINEL", "GET-MASTER-ADDR-BY-NAME", local.GROUP_NAME
        named = {each.ask(*question)[0].decode() for each in self.monitors}
        states = {each.host: parse_info(each.ask("INFO", "replication")) for each in self.servers}
        primaries = {host for host, state in states.items() if state["role"] == "master"}
        if len(named) != 1 or named != primaries:
            return f"the Sentinels name {sorted(named)}, and the primaries are {sorted(primaries)}"
        for host in states.keys() - primaries:
            if states[host]["master_host"] not in named:
                return f"{host} follows {states[host]['master_host']}"
            if states[host]["master_link_status"] != "up":
                return f"{host} is not connected to its primary"
        return ""

    def may_erase(self, server: Server) -> bool:
        """A replica that a failover is promoting, or is about to choose, counts as a primary."""
        # The questions follow the order of a failover's states, so none can slip between them.
        for reply in self._answers(self.monitors, "SENTINEL", "MASTER", local.GROUP_NAME):
            group = parse_pairs(reply)
            if group.get("failover-state") in _BEFORE_SELECTION and group["ip"] != server.host:
                return False
        for reply in self._answers(self.monitors, "SENTINEL", "REPLICAS", local.GROUP_NAME):
            for replica in map(parse_pairs, reply):
                if replica["ip"] == server.host and "promoted" in replica["flags"]:
                    return False
        return super().may_erase(server)

    def connect(self) -> redis.Redis:
        addresses = [each.address for each in self.monitors]
        sentinels = redis.Sentinel(
            addresses, sentinel_kwargs=CLIENT_OPTIONS | {"socket_timeout": 0.3}
        )
        return sentinels.master_for(local.GROUP_NAME, **CLIENT_OPTIONS)

    def route(self, client: redis.Redis, key: str) -> redis.Redis:
        return client

    def send(self, client: redis.Redis, command: Sequence[object]) -> object:
        return client.execute_command(*command)

    def rediscover(self, client: redis.Redis) -> None:
        client.connection_pool.disconnect()


class CoordinatedDeployment(SentinelDeployment):
    """The same group, whose operator uses an option of pyredis for planned switches."""

    switch_options = ("COORDINATED",)
