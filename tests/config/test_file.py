"""Reading configuration files and command lines, and CONFIG REWRITE."""

import errno
import os
import subprocess
from pathlib import Path

import pytest

from pyredis.config.config import Config, ConfigError, SavePoint, SentinelLine
from pyredis.config.file import (
    CommandLine,
    DiskFiles,
    FatalConfigError,
    Loader,
    parse_command_line,
    resolve_dir,
    rewrite,
    rewrite_file,
)
from pyredis.config.kinds import decode, quoted
from tests.config.doubles import Disk
from tests.support import REDIS_SERVER, WireClient, free_port

TITLE = "*** FATAL CONFIG FILE ERROR (Redis 7.2.4) ***\n"


def loaded(text: str, *args: str, stdin: bytes = b"", disk: Disk | None = None) -> Config:
    """Return the configuration from /srv/redis.conf with the given text, and from arguments."""
    disk = Disk() if disk is None else disk
    disk["/srv/redis.conf"] = text
    config = Config("/srv")
    loader = Loader(config, disk, "Redis", "7.2.4")
    path = loader.load(parse_command_line(["redis.conf", *args]), lambda: stdin)
    assert path == "/srv/redis.conf"
    return config


def report(text: str, *args: str, disk: Disk | None = None) -> str:
    """Return what the server prints before it exits."""
    with pytest.raises(FatalConfigError) as caught:
        loaded(text, *args, disk=disk)
    return str(caught.value)


# Lines


def test_directives_are_parsed() -> None:
    config = loaded('# no\n\n  TimeOut 5\t\r\nrequirepass "a b\\x41#"\nmaxmemory 1gb\nhz 20\nhz 30')
    assert (config.timeout, config.requirepass, config.hz) == (5, "a bA#", 30)


def test_repeated_directives_accumulate() -> None:
    config = loaded(
        "save 900 1\nsave '300 2'\nbind 1.1.1.1\nbind 2.2.2.2 -::1\n"
        "client-output-buffer-limit normal 1 2 3\nclient-output-buffer-limit replica 1mb 0 0\n"
        "user alice on\nuser bob\nrename-command GET G\nrename-command SET ''\n"
        "loadmodule /m.so a b\n"
    )
    assert config.save == (SavePoint(900, 1), SavePoint(300, 2))
    assert config.bind == ("2.2.2.2", "-::1")
    assert config.show("client-output-buffer-limit").startswith("normal 1 2 3 slave 1048576 0 0 p")
    assert config.users == [("alice", "on"), ("bob",)]
    assert config.renamed_commands == [("GET", "G"), ("SET", "")]
    assert config.modules == [("/m.so", "a", "b")]


@pytest.mark.parametrize(
    ("text", "save"),
    [
        ("", "3600 1 300 100 60 10000"),
        ("save", ""),
        ("save ''", ""),
        ("save 1 1\nsave", "1 1"),
        ("save 1 1\nsave ''\nsave 2 2", "2 2"),
    ],
)
def test_save_directives_are_combined(text: str, save: str) -> None:
    assert loaded(text).show("save") == save


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("foo bar", "Bad directive or wrong number of arguments"),
        ("include", "Bad directive or wrong number of arguments"),
        ("maxmemory", "wrong number of arguments"),
        ("maxmemory 1 # no", "wrong number of arguments"),
        ("maxmemory zz", "argument must be a memory value"),
        ('maxmemory "1', "Unbalanced quotes in configuration line"),
        ("replicaof host 99999", "Invalid master port"),
        ("unixsocketperm 999", "argument couldn't be parsed as an octal number"),
        ("unixsocketperm 7777", "argument must be between 0 and 777 inclusive"),
        ("sentinel monitor x", "sentinel directive while not in sentinel mode"),
        ("m.x 1", "Bad directive or wrong number of arguments"),
        ("appendfilename a/b", "appendfilename can't be a path, just a filename"),
    ],
)
def test_bad_line_is_reported(line: str, reason: str) -> None:
    assert report(f"\nport 1\n{line} \n") == (
        f"{TITLE}Reading the configuration file, at line 3\n>>> '{line}'\n{reason}"
    )


def test_duplicate_user_is_rejected() -> None:
    assert report("user a\nuser a").endswith(
        "Error in user declaration 'a': Duplicate user found. Put all its rules on one line."
    )


def test_conflicting_settings_are_rejected() -> None:
    text = "replicaof host 1\ncluster-enabled yes"
    assert report(text) == f"{TITLE}replicaof directive not allowed in cluster mode"


def test_failover_on_shutdown_is_refused_without_a_cluster() -> None:
    reason = "auto-failover-on-shutdown is only supported in cluster mode"
    assert report("auto-failover-on-shutdown yes") == TITLE + reason
    with pytest.raises(ConfigError, match=reason):
        Config().set([("auto-failover-on-shutdown", "yes")])


def test_log_file_exists_from_the_start() -> None:
    disk = Disk()
    loaded("logfile a.log\ndir /var", disk=disk)
    assert "/var/a.log" in disk
    assert report("logfile /locked/log") == f"{TITLE}Can't open the log file: Permission denied"


def test_hooks_validate_at_the_position_of_the_line() -> None:
    def check(words: tuple[str, ...]) -> None:
        raise ConfigError(f"No such command in rename-command {words}")

    disk = Disk({"/a": "rename-command x y"})
    loader = Loader(Config(), disk, "Redis", "7.2.4", hooks={"rename-command": check})
    with pytest.raises(FatalConfigError) as caught:
        loader.load(CommandLine("/a"))
    assert (caught.value.path, caught.value.line_number) == ("/a", 1)


def test_sentinel_lines_are_collected() -> None:
    config = Config()
    disk = Disk({"/s.conf": "port 5\nsentinel monitor m 1.1.1.1 1 2"})
    Loader(config, disk, "Redis", "7.2.4").load(parse_command_line(["/s.conf", "--sentinel"]))
    assert config.sentinel_lines == [
        SentinelLine(2, "sentinel monitor m 1.1.1.1 1 2", ("monitor", "m", "1.1.1.1", "1", "2"))
    ]


# Includes


def test_included_files_are_read_in_place() -> None:
    disk = Disk({"/srv/a.conf": "hz 20\ntimeout 1", "/etc/d/1.conf": "hz 30", "/etc/d/2.conf": ""})
    config = loaded("include a.conf\ntimeout 2", disk=disk)
    assert (config.hz, config.timeout) == (20, 2)
    assert loaded("dir /etc\ninclude 'd/*.conf'\ninclude no*", disk=disk).hz == 30


def test_errors_in_includes_name_the_file() -> None:
    assert report("include a.conf", disk=Disk({"/srv/a.conf": "\nfoo"})) == (
        f"{TITLE}Reading the configuration file, at line 2\n"
        "(a line of the included file 'a.conf')\n>>> 'foo'\n"
        "Bad directive or wrong number of arguments"
    )
    missing = "Fatal error, can't open config file 'no.conf': No such file or directory"
    assert report("include no.conf") == missing
    assert "Too many nested includes" in report("include redis.conf")


# Command line


@pytest.mark.parametrize(
    ("args", "name", "value"),
    [
        (["--maxmemory 700mb"], "maxmemory", "734003200"),
        (["--Timeout", "3", "--timeout", "4"], "timeout", "4"),
        (["--save", ""], "save", ""),
        (["--save", "--hz", "3"], "save", ""),
        (["--hz", "3", "--save"], "save", ""),
        (["--save", "5 5", "--save", "6", "6"], "save", "5 5 6 6"),
        (["--bind", "1.1.1.1", "-::1"], "bind", "1.1.1.1 -::1"),
        (["--masterauth", "--x"], "masterauth", "--x"),
        (["--masterauth", 'a"b\n', "--hz", "3"], "masterauth", 'a"b\n'),
        (['--masterauth "a b"', "--hz", "3"], "masterauth", "a b"),
        (["--list-max-listpack-size", "-1"], "list-max-listpack-size", "-1"),
        (["hz", "5"], "hz", "5"),
        (["--", "hz", "5"], "hz", "5"),
    ],
)
def test_arguments_override_the_file(args: list[str], name: str, value: str) -> None:
    assert loaded("hz 99\n", *args).show(name) == value


def test_bad_arguments_are_numbered_after_the_file() -> None:
    assert report("hz 1\nhz 2\n", "--hz", "3", "--timeout", "--hz", "4") == (
        f"{TITLE}Reading the configuration file, at line 5\n"
        '>>> \'timeout "--hz" "4"\'\nwrong number of arguments'
    )


def test_standard_input_comes_after_the_file() -> None:
    config = loaded("hz 20\ntimeout 1", "--timeout", "3", "-", stdin=b"hz 44\ntimeout 2\n")
    assert (config.hz, config.timeout) == (44, 3)


def test_config_file_is_optional_but_must_exist_if_named() -> None:
    assert parse_command_line([]) == CommandLine()
    assert parse_command_line(["-"]) == CommandLine(from_stdin=True)
    assert parse_command_line(["--sentinel", "--port", "5"]).sentinel
    with pytest.raises(FatalConfigError, match="can't open config file '/srv/x'"):
        Loader(Config("/srv"), Disk(), "Redis", "7.2.4").load(parse_command_line(["x"]))


# Rewriting


def rewritten(text: str, *pairs: tuple[str, str], **owned: list[str]) -> str:
    """Load a file, apply CONFIG SET, and return the rewritten file without its constant lines."""
    config = loaded(text)
    config.set(pairs)
    always = ("dir ", "latency-tracking-info", "save 3600", "save 300", "save 60 ")
    lines = rewrite(text.split("\n"), config, owned=owned).splitlines(keepends=True)
    return "".join(line for line in lines if not line.startswith(always))


def test_rewrite_keeps_unchanged_lines() -> None:
    text = "# Top\n\n  # indented\nTIMEOUT 5\nhz 10\ninclude *.x\nrename-command GET G\nuser a on"
    signature = "\n# Generated by CONFIG REWRITE\n"
    assert (
        rewritten(text + "\n")
        == text.replace("TIMEOUT", "timeout").replace("  #", "#") + "\n" + signature
    )


@pytest.mark.parametrize("word", ["a b", "a\nloadmodule", 'a"', "'", "\0"])
def test_no_word_can_add_to_a_rewritten_file(word: str) -> None:
    config = loaded(f"replicaof {quoted(word)} 1\nbind a {quoted(word)}\nloadmodule {quoted(word)}")
    again = loaded(rewrite([], config))
    assert (again.replicaof, again.bind) == ((word, 1), ("a", word))
    assert again.modules == config.modules


def test_rewrite_replaces_in_place_and_appends() -> None:
    assert rewritten(
        "slave-priority 7\nsave 1 1\nsave 2 2\nhz 20\n\n\n\n# c\nhz 30\nmasterauth x\nlua-time-limit 6",  # noqa: E501
        ("save", "9 9"),
        ("masterauth", ""),
        ("maxmemory", "1500mb"),
        ("requirepass", decode(b'a"\xff')),
        ("client-output-buffer-limit", "pubsub 1kb 0 0"),
    ).split("\n") == [
        "replica-priority 7",
        "save 9 9",
        "",
        "hz 30",
        "",
        "# c",
        "",
        "busy-reply-threshold 6",
        "# Generated by CONFIG REWRITE",
        "client-output-buffer-limit pubsub 1kb 0 0",
        r'requirepass "a\"\xff"',
        "maxmemory 1500mb",
        "",
    ]


def test_rewrite_comments_out_unknown_directives() -> None:
    text = "list-max-ziplist-entries 5\n# Generated by CONFIG REWRITE\nhz 20"
    assert rewritten(text).startswith("# ??? list-max-ziplist-entries 5\n# Generated")
    assert rewritten(text).count("# Generated") == 1


def test_rewrite_replaces_lines_owned_by_other_components() -> None:
    text = "user a on\nuser b on\nhz 10"
    assert rewritten(text, user=["user c off"]) == "user c off\n\nhz 10\n" + (
        "# Generated by CONFIG REWRITE\n"
    )


def test_rewrite_replaces_sentinel_lines() -> None:
    """CONFIG REWRITE replaces each ``sentinel`` line in place, and removes surplus lines."""
    lines = ["sentinel monitor m 1.1.1.1 1 2", "sentinel auth-pass m x", "sentinel myid x", "foo"]
    own = [("sentinel myid", "sentinel myid y"), ("sentinel monitor", "sentinel monitor n 1 2 3")]
    own.append(("sentinel monitor", "sentinel monitor o 1 2 3"))
    text = rewrite(lines, Config(), sentinel=own)
    assert text.startswith("sentinel monitor n 1 2 3\n\nsentinel myid y\nfoo\n# Generated")
    assert text.endswith("sentinel monitor o 1 2 3\n")
    assert "save" not in text


def test_rewrite_twice_changes_nothing() -> None:
    config = Config("/srv")
    config.set([("maxmemory", "5"), ("notify-keyspace-events", "An"), ("bind", "")])
    once = rewrite([], config)
    assert rewrite(once.rstrip("\n").split("\n"), config) == once
    again = loaded(once)
    assert again.get(["*"]) == config.get(["*"])
    assert "n" in again.notify_keyspace_events


@pytest.mark.unix("file modes")
def test_rewrite_writes_the_file(tmp_path: Path) -> None:
    path, link = tmp_path / "a.conf", tmp_path / "link.conf"
    link.symlink_to(path)
    config = Config(str(tmp_path))
    rewrite_file(str(link), config, DiskFiles())
    assert path.read_text().startswith("# Generated by CONFIG REWRITE\n")
    path.chmod(0o640)
    config.set([("hz", "20")])
    rewrite_file(str(link), config, DiskFiles())
    assert "hz 20\n" in path.read_text()
    assert path.stat().st_mode & 0o777 == 0o640
    assert sorted(os.listdir(tmp_path)) == ["a.conf", "link.conf"]
    with pytest.raises(OSError, match="No such file"):
        DiskFiles().replace(str(tmp_path / "no" / "a.conf"), b"")


@pytest.mark.unix("the messages of the system")
def test_dir_is_resolved_and_validated(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    assert resolve_dir("/", str(tmp_path)) == tmp_path.resolve().as_posix()
    for path, reason in (("no", "No such file or directory"), ("file", "Not a directory")):
        with pytest.raises(ConfigError, match=reason):
            resolve_dir(str(tmp_path), path)


# Compared with redis-server

SETS = [("save", "9 9 8 8"), ("maxmemory", "1500mb"), ("masterauth", 'a b"c'), ("timeout", "0")]
ALIASES_AND_REPEATS = """\
# top



maxmemory 1gb
hash-max-ziplist-entries 5
slave-priority 7
save 1 1
save 2 2
 save 3 3
timeout 5
timeout 6
min-slaves-to-write 0
"""
SPECIAL_KINDS = """\
HZ 20
client-output-buffer-limit replica 1mb 1mb 1
client-output-buffer-limit normal 5 5 5
notify-keyspace-events "KE$"
unixsocketperm 700
list-max-ziplist-entries 5
shutdown-on-sigterm force now
maxmemory-clients 5%
# Generated by CONFIG REWRITE
"""


real = pytest.mark.needs("redis-server")


@real
@pytest.mark.parametrize("text", [ALIASES_AND_REPEATS, SPECIAL_KINDS])
def test_rewrite_matches_redis(text: str, tmp_path: Path) -> None:
    theirs, ours = tmp_path / "theirs.conf", tmp_path / "ours.conf"
    theirs.write_text(text)
    ours.write_text(text)
    port = free_port()
    options = ["--port", str(port), "--dir", str(tmp_path), "--bind", "127.0.0.1"]
    with subprocess.Popen(
        [str(REDIS_SERVER), str(theirs), *options], stdout=subprocess.PIPE, text=True
    ) as process:
        assert process.stdout is not None
        assert any("Ready to accept connections" in line for line in process.stdout)
        redis = WireClient(port)
        for name, value in SETS:
            assert redis("CONFIG", "SET", name, value) == b"OK"
        assert redis("CONFIG", "REWRITE") == b"OK"
        redis.close()
        process.kill()
    config = Config("/")
    loader = Loader(config, DiskFiles(), "Redis", "7.2.4")
    loader.load(parse_command_line([str(ours), *options]))
    config.set(SETS)
    users = [line for line in theirs.read_text().splitlines() if line.startswith("user ")]
    rewrite_file(str(ours), config, DiskFiles(), users=lambda elsewhere: users)
    expected, got = (path.read_text().split("# Generated") for path in (theirs, ours))
    assert got[0] == expected[0]
    assert sorted(got[1].splitlines()) == sorted(expected[1].splitlines())


@real
@pytest.mark.parametrize(
    "text",
    [
        "port 1\nfoo 1",
        'hz "1',
        "save 900",
        "replicaof a",
        "user",
        "rename-command GET",
        "loadmodule",
        "sentinel x y",
        "dir /nowhere",
        "logfile /nowhere/x",
        "replicaof a 6\ncluster-enabled yes",
        "client-output-buffer-limit normal 1",
        "shutdown-on-sigint",
        "io-threads 129",
        "syslog-facility x",
        "notify-keyspace-events K E",
    ],
)
def test_errors_match_redis(text: str, tmp_path: Path) -> None:
    path = tmp_path / "redis.conf"
    path.write_text(text)
    done = subprocess.run(
        [str(REDIS_SERVER), str(path)], capture_output=True, text=True, timeout=10, check=False
    )
    loader = Loader(Config("/", resolve_dir), DiskFiles(), "Redis", "")
    with pytest.raises(FatalConfigError) as caught:
        loader.load(CommandLine(str(path)))
    theirs = done.stderr.strip().splitlines()
    ours = str(caught.value).replace(", safe, failover", "")  # Valkey's options for a shutdown
    assert ours.splitlines()[1:] == theirs[1:]


@pytest.mark.unix("mounted files")
@pytest.mark.parametrize("content", [b"short\n", b"much longer than the old content\n"])
@pytest.mark.parametrize(("call", "code"), [("rename", errno.EBUSY), ("open", errno.EROFS)])
def test_a_mounted_file_is_written_in_place(
    content: bytes, call: str, code: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*args: object) -> None:
        raise OSError(code, os.strerror(code))

    path = tmp_path / "mounted.conf"
    path.write_bytes(b"the old content\n")
    inode = path.stat().st_ino
    with monkeypatch.context() as patch:
        patch.setattr(os, call, refuse)
        DiskFiles().replace(str(path), content)
    assert (path.read_bytes(), path.stat().st_ino) == (content, inode)
    assert list(tmp_path.iterdir()) == [path]
