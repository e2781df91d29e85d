"""A sample of the inputs of ``tests.soak.costs``, with limits that slow machines also meet."""

import time
from contextlib import closing

import pytest

from pyredis.cluster.server.commands import command_table as cluster_table
from pyredis.protocol.specs.families import FAMILIES, UNSUPPORTED_SEARCH
from pyredis.protocol.specs.releases import RELEASES
from tests.modules.examples import EXAMPLES
from tests.soak.costs import Scale, Side, compare_servers
from tests.support import EngineClient, new_client
from tests.support.cluster_node import serving
from tests.support.hostile import Input, case, populate, targets

SEED = 1
LIMIT_S = 1.5
DESTRUCTIVE = "RESTORE JSON.DEL JSON.FORGET DELEX MSETEX SET BITOP GEOSEARCHSTORE".split()
DESTRUCTIVE += "FT.DEL FT.DROP FT.DROPINDEX FT._DROPIFX FT._DROPINDEXIFX".split()


def furnished() -> EngineClient:
    client = new_client(search_timeout=500)
    for request in populate():
        client.send(*request)
    client.take()
    return client


@pytest.mark.slow
def test_no_input_takes_long() -> None:
    entries = targets()
    for number in range(160):
        if number % 40 == 0:
            client = furnished()
        sender = client.another()
        argv = case(entries, SEED, number).argv
        # Only a running clock ends a query. Other requests must not be split into time slices.
        is_query = argv[0].upper().startswith(b"FT.")
        client.engine.clock_ns = time.process_time_ns if is_query else client.clock.monotonic_ns
        started_s = time.process_time()
        sender.send(*argv)
        client.engine.disconnect(sender.session)
        assert time.process_time() - started_s < LIMIT_S, f"case {number}"
        assert client.engine.stats.unexpected_errors == 0, f"case {number}"


def test_no_new_command_is_left_out() -> None:
    specs = [entry.spec for entry in cluster_table().all() if not entry.children]
    new = {spec.name for spec in specs if not spec.is_in(RELEASES["7.4"])}
    new |= {name for family in FAMILIES for name in family.commands()}
    new |= {"XADD", "BITOP", "SET", "XREADGROUP", "ZUNION"}  # for their new options
    assert new <= {entry.spec.name for entry in targets(new=True)}


@pytest.mark.slow
def test_every_new_command_gets_past_its_checks() -> None:
    """A request that is refused for its syntax says nothing about the cost of the command."""
    plain, (node, clock) = furnished(), serving()
    clustered, entries = EngineClient(node, clock), targets(new=True)
    missing = {entry.spec.name for entry in entries}
    missing |= {f"RESTORE {example.type_name.decode()}" for example in EXAMPLES.values()}
    missing |= {"RESTORE stream", "GEOSEARCH BYPOLYGON", "GEOSEARCHSTORE BYPOLYGON"}
    missing -= {"CLUSTER MIGRATION", "CLUSTER SYNCSLOTS", "TRIMSLOTS"}  # They need a second node.
    missing -= {f"FT.{name}" for name in UNSUPPORTED_SEARCH.split()}
    missing.remove("FT.CURSOR")  # Its IDs are random, and it runs the steps of FT.AGGREGATE.
    missing.remove("HIMPORT SET")  # It needs an earlier HIMPORT PREPARE on its connection.
    # Commands that delete keys or replace them come last, so that the others find their data.
    for entry in sorted(entries, key=lambda each: each.spec.name in DESTRUCTIVE):
        name = entry.spec.name
        for number in range(200):
            if not any(label == name or label.startswith(name + " ") for label in missing):
                break
            what = case([entry], SEED, number)
            if what.label not in missing or len(what.argv) > 100:
                continue
            sender = (clustered if what.needs_cluster else plain).another()
            sender("HELLO", what.protocol)
            sender.send(*what.argv)
            if not sender.take().startswith(b"-"):
                missing -= {name, what.label}
            sender.engine.disconnect(sender.session)
            plain("DEL", "new")
    assert not missing


@pytest.mark.slow
def test_a_request_that_is_read_in_many_batches_is_awaited() -> None:
    argv = [b"SADD", b"new", *(b"%d" % number for number in range(90_000))]
    with closing(Side("ours", Scale(is_large=True))) as side:
        assert side.run(Input(argv, 1, "SADD", True, 2)).is_executed
        assert side.other("SCARD", "new") == 90_000


@pytest.mark.needs("redis-server")
def test_both_servers_are_measured() -> None:
    found = compare_servers(targets(), SEED, iter(range(12)), Scale())
    assert len(found) == 12
    # The CPU clock of another process may not have advanced yet after a short request.
    for times_s in [each.real_s for each in found], [each.ours_s for each in found]:
        assert 0 < max(times_s) < LIMIT_S
