"""Copies of the stored folders, and the reads that show whether their data is whole."""

import functools
import shlex
import shutil
from pathlib import Path

from pyredis.server.inmemory.disk import SimDisk
from pyredis.server.process.disk import Directory
from tests.support.simserver import SimServer

STORED = Path(__file__).parent
READS = """
DBSIZE; GET string; PEXPIRETIME expiring; LRANGE list 0 -1; SMEMBERS set
ZRANGE zset 0 -1 WITHSCORES
HGETALL hash; HPEXPIRETIME hash FIELDS 2 f g; XRANGE stream - +; XPENDING stream group
JSON.GET json
TS.RANGE series - +; PFCOUNT counted; BF.EXISTS filter a; FCALL f 0
"""


def read_all(client):
    return [client(*read.split()) for read in READS.strip().replace("\n", ";").split(";")]


@functools.cache
def expected():
    server = SimServer(SimDisk(), appendonly="no")
    for line in (STORED / "writes.txt").read_text().splitlines():
        server(*(word.replace("\\n", "\n") for word in shlex.split(line)))
    replies = read_all(server)
    assert replies[:2] == [11, b"hello world"]
    assert replies[-1] == 42
    return replies


def copied(name, tmp_path):
    return Path(shutil.copytree(STORED / name, tmp_path / name, copy_function=shutil.copy))


def assert_whole(folder, **settings):
    server = SimServer(Directory(str(folder)), **settings)
    server.node.aof.feed.drop()
    assert read_all(server) == expected()
