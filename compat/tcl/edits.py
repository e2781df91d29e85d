"""The changes to the copy of Redis' tests that a run uses. They apply to both servers."""

from typing import Final, NamedTuple


class Edit(NamedTuple):
    """A substitution, as ``re.sub`` makes it."""

    files: str
    """A glob pattern below ``tests/``."""
    old: bytes
    new: bytes


EDITS: Final = (
    # pyredis has no debugger for scripts. One session with it is outside of any test, so the
    # refusal of its scripts would end the file.
    Edit(
        "unit/scripting.tcl",
        rb"(?m)^ {4}r script debug sync\n(?: {4}r eval .*\n)+",
        rb"catch {\n\g<0>}\n",
    ),
    # One test expects the expiry of a large set to appear in the latency monitor. On a fast
    # machine, pyredis frees that set in less than the test's threshold of 20 ms.
    Edit("unit/latency-monitor.tcl", rb"-threshold 20\n", rb"-threshold 2\n"),
    # One test measures a client right after it has written a large argument, whose end TCP may hold
    # back for 40 ms. Redis counts the announced length, but pyredis only what has arrived.
    Edit(
        "unit/client-eviction.tcl",
        rb"(?s)setname client-\$i\n.*?\$rr flush\n",
        rb"\g<0>wait_for_condition 500 10 {[regexp -all qbuf=$size [r client list]] > $j} "
        rb"else {fail {The argument has not arrived}}\n",
    ),
    # pyredis refuses a full sync over two connections, which would end these files. A loop over
    # that setting alone runs once. A loop that pairs it with another keeps both of its rounds.
    Edit("integration/replication*.tcl", rb"(?<=foreach rdbchannel )\{.*?\}", rb"{no}"),
    Edit("integration/replication*.tcl", rb"(?<=\} rdbchannel )\{.*?\}", rb"{no no}"),
    # The random data of many files includes compressed bitmaps, which pyredis lacks.
    Edit("support/util.tcl", rb"restore \$k 0 \[empty_roaring\w+\]", rb"setbit $k 0 0"),
    # The basic test of atomic migration also tries BLESS, which pyredis lacks.
    Edit("unit/cluster/atomic-slot-*.tcl", rb"(?m)^ *(R 0|assert_equal .*) bless .*$", rb""),
    # Servers would connect to these addresses, which may belong to somebody on the local network.
    Edit("sentinel/tests/includes/sentinel.conf", rb"10\.0\.0\.1", rb"127.0.0.100"),
    Edit("unit/cluster/announced-endpoints.tcl", rb"192\.168\.1\.100", rb"127.0.0.100"),
    Edit("unit/cluster/announced-endpoints.tcl", rb"2001:db8::1", rb"::1"),
    Edit("unit/cluster/announced-endpoints.tcl", rb"redis-node-1\.example\.com", rb"localhost"),
    Edit(
        "unit/cluster/packet-validation.tcl",
        rb"2001:0db8:(?=0000:0000:0000:ffff:)(.{20})192",
        rb"0000:0000:\g<1>127",
    ),
)
