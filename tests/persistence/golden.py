"""A value of every RDB type and encoding, written by hand in hex, with its meaning."""

from typing import Any

X65 = "78" * 65
ZIPLIST = "10" + "10000000" + "0d000000" + "0200" + "000161" + "03f2" + "ff"
# A stream with one live and one deleted entry, a group, and a consumer with the entry pending.
ID = "0000000000000005" + "0000000000000000"
TIME = "5f875d00a2010000"
TIME_MS = int.from_bytes(bytes.fromhex(TIME), "little")
NODE = (
    "28280000000f00"
    + "0101" + "0101" + "0101" + "816602" + "0001"
    + "0201" + "0001" + "0001" + "817602" + "0401"
    + "0301" + "0101" + "0001" + "817702" + "0401"
    + "ff"
)  # fmt: skip
HEAD = "01" + "10" + ID + NODE + "01" + "0600"
PENDING = "01" + ID + TIME + "01"


def stream(version: int) -> str:
    """Return the RDB encoding of a sample stream, in one of the format versions 1 to 5."""
    entry_ids = "0500" + "0600" + "02" if version > 1 else ""
    entries_read = "01" if version > 1 else ""
    active = TIME if version > 2 else ""
    given_back = "00" if version > 4 else ""
    producer = "0170" + "01" + "0169" + "0500"  # producer p, with ID i for entry 5-0
    producers = "4064" + "4064" + "01" + producer + "01" + "00" if version > 3 else ""
    group = "0167" + "0500" + entries_read + PENDING
    consumer = "0163" + TIME + active + "01" + ID
    return HEAD + entry_ids + "01" + group + "01" + consumer + given_back + producers


def stream_value(max_deleted_id: str, entries_added: int) -> dict[str, Any]:
    return {
        "entries": [["5-0", [["f", "v"]]]],
        "last_id": "6-0",
        "max_deleted_id": max_deleted_id,
        "entries_added": entries_added,
        "groups": [
            {
                "name": "g",
                "last_id": "5-0",
                "entries_read": 1,
                "pending": [["5-0", "c", TIME_MS, 1]],
                "consumers": [["c", TIME_MS, TIME_MS]],
            }
        ],
    }


# name, first version of the format that has it, type, body, value
GOLDEN: list[tuple[str, int, int, str, Any]] = [
    ("string", 1, 0, "026869", "hi"),
    ("string of 8 bits", 1, 0, "c0fb", "-5"),
    ("string of 16 bits", 1, 0, "c13930", "12345"),
    ("string of 32 bits", 1, 0, "c2ffffff7f", "2147483647"),
    ("string compressed", 1, 0, "c3" + "05" + "14" + "0061" + "e00a00", "a" * 20),
    ("string with 14 bits of length", 1, 0, "4041" + X65, "x" * 65),
    ("string with 32 bits of length", 1, 0, "80000000026869", "hi"),
    ("string with 64 bits of length", 8, 0, "8100000000000000026869", "hi"),
    ("list", 1, 1, "020161c0fb", ["a", "-5"]),
    ("set", 1, 2, "0201610162", ["a", "b"]),
    ("zset with texts", 1, 3, "03" + "016103312e35" + "0162fe" + "0163ff",
     [["c", "-inf"], ["a", 1.5], ["b", "inf"]]),
    ("hash", 2, 4, "0101660176", {"f": "v"}),
    ("zset", 8, 5, "01" + "4041" + X65 + "9a9999999999b93f", [["x" * 65, 0.1]]),
    ("zipmap", 2, 9, "0b" + "01" + "03666f6f" + "0300626172" + "ff", {"foo": "bar"}),
    ("list as ziplist", 4, 10, ZIPLIST, ["a", "1"]),
    ("intset of 16 bits", 4, 11, "0c" + "02000000" + "02000000" + "ffff0100", ["-1", "1"]),
    ("intset of 32 bits", 4, 11, "10" + "04000000" + "02000000" + "ffffffff" + "70110100",
     ["-1", "70000"]),
    ("intset of 64 bits", 4, 11, "10" + "08000000" + "01000000" + "0000000000010000",
     ["1099511627776"]),
    ("zset as ziplist", 4, 12, ZIPLIST, [["a", 1.0]]),
    ("hash as ziplist", 4, 13, ZIPLIST, {"a": "1"}),
    ("quicklist of ziplists", 7, 14, "01" + ZIPLIST, ["a", "1"]),
    ("stream", 9, 15, stream(1), stream_value("0-0", 1)),
    ("hash as listpack", 10, 16, "12120000000400816602817602816e020c01ff", {"f": "v", "n": "12"}),
    ("zset as listpack", 10, 17, "15150000000400816202dffd0281610283312e3504ff",
     [["b", -3.0], ["a", 1.5]]),
    ("quicklist", 10, 18, "01" + "02" + "0d0d0000000200816102c12c02ff", ["a", "300"]),
    ("quicklist, one node plain", 10, 18, "02" + "01026869" + "020d0d0000000200816102c12c02ff",
     ["hi", "a", "300"]),
    ("stream of 7.0", 10, 19, stream(2), stream_value("6-0", 2)),
    ("set as listpack", 11, 20, "0c" + "0c0000000200" + "816102" + "0101" + "ff", ["a", "1"]),
    ("stream of 7.2", 11, 21, stream(3), stream_value("6-0", 2)),
    ("hash with TTLs of a release candidate", 12, 22, "02" + "0001660176"
     + "810000082f79cd9000" + "01670177", {"f": "v", "g": "w"}),
    ("hash with TTLs as listpack of a release candidate", 12, 23, "1f" + "1f0000000600"
     + "816702" + "817702" + "f40090cd792f08000009" + "816602" + "817602" + "0001" + "ff",
     {"g": "w", "f": "v"}),
    ("hash with TTLs", 12, 24, "0090cd792f080000" + "02" + "0001660176" + "0101670177",
     {"f": "v", "g": "w"}),
    ("hash with TTLs as listpack", 12, 25, "0090cd792f080000" + "1f" + "1f0000000600"
     + "816702" + "817702" + "f40090cd792f08000009" + "816602" + "817602" + "0001" + "ff",
     {"g": "w", "f": "v"}),
    ("stream of 8.6", 13, 26, stream(4), stream_value("6-0", 2)),
    ("stream of 8.8", 14, 27, stream(5), stream_value("6-0", 2)),
]  # fmt: skip
