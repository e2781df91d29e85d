"""Three servers, each with a small disk of its own, and the verbs of a script.

``a`` is the primary, and ``b`` and ``c`` are its replicas. They are configured on the command line
alone, so a restart forgets a failover, as under Compose. In a cluster they are the only shard.
In the deployment ``alone``, the steps that name ``b`` are left out.
"""

import contextlib
import os
import random
import re
import shutil
import subprocess
import threading
import time
from collections import Counter
from collections.abc import Iterable
from pathlib import Path

import trustme

from compat.environments import redis_server
from compat.restarts import disks, tools
from pyredis import local
from pyredis.local import layout
from pyredis.protocol.client.blocking import ResponseError, Target
from pyredis.protocol.client.replies import Failure, Reply, text

_SETTLE_S = 30
_BUSY = ("loading", "rdb_bgsave_in_progress", "aof_rewrite_in_progress")
_PASSWORD = "secret"
_KEY = re.compile(rb"(old|new|big):\d{5}")
_OPTIONS = {
    "aof": ("--appendonly", "yes"),
    # With everysec, Redis postpones writing its AOF while a busy disk is still syncing it.
    "always": ("--appendfsync", "always"),
    "no-save": ("--save", ""),
    "no-journal": ("--journal", "no"),  # as after a power cut, the files lack writes
    "short-backlog": ("--repl-backlog-ttl", "1"),
    "password": ("--requirepass", _PASSWORD),
    "masterauth": ("--masterauth", _PASSWORD),
    "protected": ("--enable-protected-configs", "yes"),
    "redis": (),
    "unprivileged": (),
    "little-memory": (),
}
_NOBODY = 65534
_WRAPPERS = {
    "unprivileged": ("setpriv", f"--reuid={_NOBODY}", f"--regid={_NOBODY}", "--clear-groups"),
    "little-memory": ("prlimit", f"--as={250 << 20}"),
}
"""The options that are programs, through which the server is started."""


class Stage:
    """The servers of one case. Each public method but ``play`` and ``close`` is a verb."""

    def __init__(self, root: Path, deployment: str, disk: str, *, is_redis: bool) -> None:
        self._root, self._deployment, self._is_redis = root, deployment, is_redis
        self._observed: list[str] = []
        self._peak_kb = 0  # the last result of ``weigh``
        self._timers: list[threading.Timer] = []
        self._sentinel: local.Member | None = None
        self._login = self._make_certificates() if deployment == "secure" else Target()
        self._specs = [local.NodeSpec((), local.free_cluster_port(), name=name) for name in "abc"]
        self._disks = contextlib.ExitStack()
        self._folders: dict[str, Path] = {}
        self.servers: dict[str, local.Process] = {}
        for spec in self._specs:
            target = self._login._replace(port=spec.port)
            self.servers[spec.name] = local.Process((), target, root / spec.name, spec.name)
            self._folders[spec.name] = self._disks.enter_context(
                disks.small_disk(root / spec.name / "disk", disk)
            )
            if deployment == "unprivileged":
                self.chown(spec.name)
        root.chmod(0o755)
        if deployment == "cluster":
            for name, node in zip("ab", layout.clustered([self._specs[:2]], 0), strict=True):
                (self._folders[name] / f"nodes-{name}.conf").write_text(node.nodes_conf)

    def play(self, script: str) -> str:
        """Run a script, and return its observations."""
        for verb, *words in map(str.split, script.split(";")):
            if self._deployment != "alone" or words[:1] != ["b"]:
                getattr(self, verb)(*words)
        return ", ".join(self._observed)

    def close(self) -> None:
        """Kill the processes, and remove their disks."""
        for timer in self._timers:
            timer.cancel()
        self.forget()
        for server in self.servers.values():
            server.close()
        self._disks.close()

    def _make_certificates(self) -> Target:
        authority, path = trustme.CA(), str(self._root / "server.pem")
        authority.issue_cert(local.HOST).private_key_and_cert_chain_pem.write_to_path(path)
        authority.cert_pem.write_to_path(ca_file := str(self._root / "ca.pem"))
        login = Target(user="operator", password=_PASSWORD, tls=True, ca_file=ca_file)
        return login._replace(cert_file=path, key_file=path)

    def _deployment_options(self, name: str, *, is_alone: bool) -> list[str]:
        port, login = self.servers[name].port, self._login
        lines = [f"port {port}"]
        if login.tls:
            lines = [
                *("port 0", f"tls-port {port}", "tls-replication yes"),
                *(f"tls-cert-file {login.cert_file}", f"tls-key-file {login.key_file}"),
                *(f"tls-ca-cert-file {login.ca_file}", "user default off"),
                f"user {login.user} on >{_PASSWORD} ~* &* +@all",
                f"user replica on >{_PASSWORD} +psync +replconf +ping",
                *("masteruser replica", f"masterauth {_PASSWORD}"),
            ]
        if self._deployment == "cluster":
            lines += ["cluster-enabled yes", f"cluster-config-file nodes-{name}.conf"]
        elif name != "a" and not is_alone:
            lines.append(f"replicaof {local.HOST} {self.servers['a'].port}")
        lines += [f"bind {local.HOST}", "repl-diskless-sync-delay 0"]
        return [word for line in lines for word in f"--{line}".split()]

    def _redis(self, *, is_public: bool) -> str:
        """Return Redis' program, or a copy outside the home folder, which every user can run."""
        program, copy = Path(redis_server()), self._root / "redis"
        if not is_public:
            return str(program)
        if not copy.exists():
            shutil.copytree(program.parents[1], copy, symlinks=True)
        return str(copy / "bin" / program.name)

    # Processes

    def launch(self, name: str, *words: str, is_alone: bool = False) -> None:
        """Start a server with these ``_OPTIONS``, and wait only until it answers."""
        server = self.servers[name]
        is_redis = self._is_redis or "redis" in words or (self._deployment, name) == ("mixed", "b")
        if self._deployment == "unprivileged":
            words += ("unprivileged",)
        server.command = [
            *(argument for word in words for argument in _WRAPPERS.get(word, ())),
            *([self._redis(is_public="unprivileged" in words)] if is_redis else local.PYREDIS),
            *("--dir", str(self._folders[name])),
            *self._deployment_options(name, is_alone=is_alone),
            *(each for w in words if not (is_redis and w == "no-journal") for each in _OPTIONS[w]),
        ]
        if "password" in words:
            server.target = server.target._replace(password=_PASSWORD)
        server.launch()
        local.wait_until(lambda: server.is_ready(may_be_loading=True), 60, f"{name} answers")

    def start(self, name: str, *words: str) -> None:
        """Start a server, and the Sentinel if there is to be one, and wait until all is calm."""
        self.launch(name, *words)
        self._settle()
        if self._deployment == "sentinel" and name == "a" and self._sentinel is None:
            self._start_sentinel()

    def alone(self, name: str) -> None:
        """Start a server outside the group."""
        self.launch(name, is_alone=True)
        self._settle()

    def refuse(self, name: str, *words: str) -> None:
        """Observe whether a start fails, and leaves the folder as it was."""
        before = self._contents(name)
        with contextlib.suppress(local.StartError, local.ClientError):
            self.start(name, *words)
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.servers[name].popen.wait(2)
        is_refused, is_same = not self.servers[name].is_up, self._contents(name) == before
        self._observed.append(("unchanged" if is_same else "changed") if is_refused else "started")

    def stop(self, name: str) -> None:
        """Send SIGTERM, and wait for the exit."""
        if status := self.servers[name].stop():
            self._observed.append(f"{name} exits with {status}")

    def nosave(self, name: str) -> None:
        """Send SHUTDOWN NOSAVE, and wait for the exit."""
        with contextlib.suppress(local.ClientError):
            self.servers[name].call("SHUTDOWN", "NOSAVE")
        self.servers[name].wait()

    def kill(self, name: str) -> None:
        """Send SIGKILL."""
        self.servers[name].kill()

    def pause(self, name: str) -> None:
        """Send SIGSTOP."""
        self.servers[name].pause()

    def resume(self, name: str, after_s: str = "") -> None:
        """Send SIGCONT, now or while the script goes on."""
        if after_s:
            self._timers.append(threading.Timer(float(after_s), self.servers[name].resume))
            self._timers[-1].start()
        else:
            self.servers[name].resume()
            self._settle()

    def weigh(self, name: str) -> None:
        """Note a server's peak memory. The second time, observe whether that is higher."""
        status = Path(f"/proc/{self.servers[name].popen.pid}/status").read_text()
        before_kb, self._peak_kb = self._peak_kb, int(re.findall(r"VmHWM:\s*(\d+)", status)[0])
        if before_kb:
            verdict = "more" if self._peak_kb > before_kb else "no more"
            self._observed.append(f"{verdict} ({self._peak_kb >> 10} of {before_kb >> 10} MB)")

    def sleep(self, duration_s: str) -> None:
        """Let the servers' timers run out."""
        time.sleep(float(duration_s))

    def _settle(self) -> None:
        local.wait_until(self._is_calm, _SETTLE_S, "the servers have loaded and are in sync", 0.05)

    def _is_calm(self) -> bool:
        running = [server for server in self.servers.values() if server.can_answer]
        infos = {str(each.port): each.info("persistence", "replication") for each in running}
        for info in infos.values():
            if any(info[f] != "0" for f in _BUSY) or info.get("journal_status") == "rewriting":
                return False
            if (primary := infos.get(info.get("master_port", ""))) and not _follows(info, primary):
                return False
        # After a failover, the Sentinel needs some seconds to demote the old primary.
        return not self._sentinel or sum(each["role"] == "master" for each in infos.values()) <= 1

    # Roles

    def _start_sentinel(self) -> None:
        spec = local.NodeSpec(local.PYREDIS_SENTINEL, local.free_port())
        if self._is_redis:
            spec = spec._replace(program=(str(Path(redis_server()).with_name("redis-sentinel")),))
        (node,) = layout.monitoring([spec], self._specs, 1, 30_000, 5000)
        self._sentinel = local.Member(node)
        self._sentinel.start()

    def forget(self) -> None:
        """End the Sentinel, if there is one. The next has its first configuration again."""
        if self._sentinel:
            self._sentinel.close()
        self._sentinel = None

    def elect(self) -> None:
        """Let the Sentinel replace ``a``, and wait until the replicas follow the new primary."""
        if self._sentinel is None:
            self._start_sentinel()
        self._sentinel.call("SENTINEL", "SET", local.GROUP_NAME, "down-after-milliseconds", 1500)
        old = self.servers["a"].port
        running = [server for server in self.servers.values() if server.can_answer]
        local.wait_until(
            lambda: all(each.call("ROLE")[2] != old for each in running), 60, "a is replaced", 0.05
        )
        self._settle()

    def promote(self, name: str) -> None:
        """Make the only running replica a primary."""
        if self._sentinel:
            self.elect()
        else:
            self.on(name, "REPLICAOF", "NO", "ONE")

    def follow(self, name: str, primary: str) -> None:
        """Send REPLICAOF."""
        self.servers[name].call("REPLICAOF", *self.servers[primary].address)

    # Data

    def on(self, name: str, *command: object) -> Reply:
        """Send a command, again and again while the server is not ready, as client libraries do."""
        replies = []

        def is_accepted() -> bool:
            try:
                replies.append(self.servers[name].call(*command))
            except ResponseError as error:
                if not error.reply.startswith(("LOADING", "CLUSTERDOWN")):
                    raise
            return bool(replies)

        local.wait_until(is_accepted, _SETTLE_S, f"{name} accepts {command[0]}", 0.05)
        return replies[0]

    def add(self, name: str, batch: str, count: str, size: str = "") -> None:
        """Write keys, with random values if there is a size, and wait until replicas have them."""
        values = (random.randbytes(int(size)) if size else "v" for _ in range(int(count)))
        self._write(name, [("SET", _key(batch, n), value) for n, value in enumerate(values)])

    def add_set(self, name: str, count: str) -> None:
        """Write one set with this many random members."""
        members = (random.randbytes(40) for _ in range(int(count)))
        self._write(name, [("SADD", _key("big", 0), *members)])

    def overwrite(self, name: str, times: str, size: str) -> None:
        """Write one key again and again, at a pace at which the server's timers run too."""
        for _ in range(int(times)):
            self.add(name, "big", "1", size)
            time.sleep(0.1)

    def inflate(self, name: str, count: str, size: str) -> None:
        """Create large values by small commands."""
        self._write(name, [("SETRANGE", _key("big", n), size, "x") for n in range(int(count))])

    def drop(self, name: str, batch: str, count: str) -> None:
        """Delete keys, and wait until the replicas have done so too."""
        self._write(name, [("DEL", _key(batch, n)) for n in range(int(count))])

    def _write(self, name: str, commands: list[tuple[object, ...]]) -> None:
        self.on(name, *commands[0])
        with self.servers[name].connect() as client:
            errors = [each for each in client.pipeline(commands[1:]) if isinstance(each, Failure)]
        self._observed += errors[:1]
        self._settle()

    def define(self, name: str) -> None:
        """Load the function ``one``."""
        code = "#!lua name=ones\nredis.register_function('one', function() return 1 end)"
        self.on(name, "FUNCTION", "LOAD", code)

    def look(self, name: str) -> None:
        """Observe a server's keys, and whether another running server has other ones."""
        self._settle()
        running = [each for each, server in self.servers.items() if server.can_answer]
        found = {each: _count(self.on(each, "KEYS", "*")) for each in running}
        others = [f" but {each} has {keys}" for each, keys in found.items() if keys != found[name]]
        self._observed.append(found[name] + "".join(others))

    def ask(self, name: str, *command: str) -> None:
        """Observe the first word of a reply, without waiting or trying again."""
        with self.servers[name].connect() as client:
            self._observed.append(text(client.request(*command)).split()[0])

    def info(self, name: str, field: str) -> None:
        """Observe a field of INFO."""
        self._observed.append(f"{field}={self.servers[name].info().get(field, 'none')}")

    # Files

    def share(self, name: str, owner: str) -> None:
        """Let a server use another one's folder from now on."""
        for path in self._folders[name].iterdir():
            shutil.copy(path, self._folders[owner])
        self._folders[name] = self._folders[owner]

    def _contents(self, name: str) -> dict[Path, bytes]:
        return {
            path: path.read_bytes()
            for path in self._folders[name].rglob("*")
            if path.is_file() and ".lock" not in path.name
        }

    def files(self, name: str) -> None:
        """Observe the keys that are in any file of a folder."""
        contents = self._contents(name).values()
        self._observed.append(_count({m[0] for data in contents for m in _KEY.finditer(data)}))

    def backup(self, name: str) -> None:
        """Copy a folder with its times, as ``cp -a`` does."""
        shutil.rmtree(self._root / "backup", ignore_errors=True)
        shutil.copytree(self._folders[name], self._root / "backup")

    def restore(self, name: str, pattern: str, tool: str = "cp-a") -> None:
        """Put a part of the backup into a folder, in one of the ways of ``tools.py``."""
        backup = self._root / "backup"
        tools.bring(backup, (path.name for path in backup.glob(pattern)), self._folders[name], tool)
        if self._deployment == "unprivileged":  # That user would have made the copies.
            for path in backup.glob(pattern):
                self.chown(name, path.name)

    def move(self, name: str, tool: str) -> None:
        """Bring a whole folder to a new place."""
        tools.move(self._folders[name], tool)
        if self._deployment == "unprivileged":
            self.chown(name)

    def chown(self, name: str, entry: str = "") -> None:
        """Give a folder with all its files, or one entry of it, to the unprivileged user."""
        owner = f"{_NOBODY}:{_NOBODY}"
        subprocess.run(["chown", "-R", owner, self._folders[name] / entry], check=True)

    def chmod(self, name: str, mode: str, entry: str = "") -> None:
        """Change the mode of a folder, or of one entry of it."""
        (self._folders[name] / entry).chmod(int(mode, 8))

    def recreate(self, name: str) -> None:
        """Delete the folder of a running server, create it again, and tell the server."""
        shutil.rmtree(self._folders[name])
        self._folders[name].mkdir()
        self.on(name, "CONFIG", "SET", "dir", str(self._folders[name]))

    def unignored(self, name: str) -> None:
        """Observe what ``git add .`` would take, if the endings of Redis' files are ignored."""
        git = ["git", f"--git-dir={self._root / 'git'}", "--work-tree=."]
        subprocess.run([*git, "init", "--quiet"], cwd=self._folders[name], check=True)
        listing = [*git, "ls-files", "--others", "--exclude-standard", "-x*.rdb", "-x*.aof"]
        names = subprocess.check_output(listing, cwd=self._folders[name], text=True).split()
        self._observed.append(" ".join(names) or "nothing")

    def space(self, name: str) -> None:
        """Observe whether half of the disk is free."""
        usage = shutil.disk_usage(self._folders[name])
        self._observed.append("space" if usage.free > usage.total / 2 else "no space")

    def remove(self, name: str, pattern: str) -> None:
        """Delete files and folders."""
        subprocess.run(["rm", "-rf", "--", *self._folders[name].glob(pattern)], check=True)

    def touch(self, name: str, pattern: str) -> None:
        """Make files the newest ones, as ``cp -r`` may."""
        for path in self._folders[name].glob(pattern):
            os.utime(path, (time.time() + 1,) * 2)

    def fill(self, name: str) -> None:
        """Use up the disk."""
        disks.fill(self._folders[name])

    def _find(self, name: str, batch: str, number: str) -> tuple[Path, bytes, int]:
        """Return the AOF's last file, its content, and the offset of the command for a key."""
        path = max(self._folders[name].glob("appendonlydir/*.incr.aof"))
        content = path.read_bytes()
        return path, content, content.rindex(b"*", 0, content.index(_key(batch, int(number))))

    def damage(self, name: str, batch: str, number: str) -> None:
        """Overwrite the AOF's command for a key with zeros."""
        path, content, at = self._find(name, batch, number)
        path.write_bytes(content[:at] + bytes(64) + content[at + 64 :])

    def shorten(self, name: str, batch: str, number: str, extra: str) -> None:
        """Cut the AOF off, ``extra`` bytes into the command for a key."""
        path, content, at = self._find(name, batch, number)
        path.write_bytes(content[: at + int(extra)])

    def repair(self, name: str) -> None:
        """Run ``check-aof --fix``."""
        tool = [*local.PYREDIS, "check-aof"]
        if self._is_redis:
            tool = [str(Path(redis_server()).with_name("redis-check-aof"))]
        manifest = self._folders[name] / "appendonlydir" / "appendonly.aof.manifest"
        subprocess.run([*tool, "--fix", manifest], input=b"y\n", capture_output=True, check=True)


def _key(batch: str, number: int) -> bytes:
    return f"{batch}:{number:05}".encode()


def _count(keys: Iterable[bytes]) -> str:
    batches = Counter(key.partition(b":")[0].decode() for key in keys)
    return " ".join(f"{batch}={count}" for batch, count in sorted(batches.items())) or "empty"


def _follows(replica: dict[str, str], primary: dict[str, str]) -> bool:
    position = ("master_replid", "master_repl_offset")
    is_up = replica["master_link_status"] == "up" and "state=online" in str(primary)
    return is_up and all(replica[field] == primary[field] for field in position)
