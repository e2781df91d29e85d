"""For each "write" exercise, correct functions of other forms and slightly wrong ones.

``possible`` yields arguments that a server can pass. It is written apart from the grader's lists,
and yields many more, so that it can judge whether a mutant differs from a solution.
"""

from collections.abc import Iterator
from itertools import product
from random import Random
from typing import Any

SORT_KEY = """sort_key(replica):
    priority, offset = replica.report.priority, replica.report.replica_offset
    host, run_id = replica.host, replica.run_id"""
HEADS = {
    "partial-resync": "why_no_partial_resync(self, backlog, replid, offset):",
    "quorum-arithmetic": "votes_needed(voters, quorum):",
    "vote-rule": "why_refused(last, current_epoch, epoch):",
    "replica-choice": SORT_KEY,
    "replica-choice-zones": SORT_KEY,
    "hash-slots": "slot_of(key):",
    "hash-slots-entities": "slot_of(key):",
    "ask-or-moved": "route(is_owner, is_migrating, is_importing, is_asking, keys, missing):",
    "pfail-to-fail": "has_failed(is_pfail, is_primary, report_ages_ms, voters, node_timeout_ms):",
    "slot-claims": "judge(config_epoch, owner_epoch, is_released):",
}
CRC = """
    crc = 0
    for byte in key:
        crc ^= byte << 8
        for _ in range(8):
            crc = (crc << 1 ^ 0x1021 if crc & 0x8000 else crc << 1) & 0xFFFF
    return crc & 16383"""
LIBRARY_CRC = "\n    import binascii\n    return binascii.crc_hqx(key, 0) % 2**14"
TAG = """import re
    tag = re.match(rb"[^{]*\\{([^}]+)\\}", key)
    """
SCAN = """tag, inside = None, None
    for byte in key:
        if inside is None and byte == ord("{"):
            inside = bytearray()
        elif inside is not None and byte == ord("}"):
            tag = bytes(inside)
            break
        elif inside is not None:
            inside.append(byte)
    """
SPLIT = """parts = key.split(b"{", 1)
    tag = parts[1].split(b"}")[0] if len(parts) == 2 and b"}" in parts[1] else b""
    """
# The bodies of functions
CORRECT = {
    "partial-resync": [
        """limits = {self.replid: float("inf"), self.replid2: self.second_offset}
    if replid not in limits:
        return "FULL_SYNC_REQUESTED" if replid == "?" else "UNKNOWN_REPLID"
    if offset > limits[replid]:
        return "PAST_THE_FORK"
    if backlog is None or offset not in range(backlog.first, backlog.end + 1):
        return "NOT_IN_BACKLOG\"""",
    ],
    "quorum-arithmetic": [
        "return max(quorum, (voters - voters % 2) / 2 + 1)",
        "votes = quorum\n    while 2 * votes <= voters:\n        votes += 1\n    return votes",
        "import math\n    return sorted([math.ceil((voters + 1) / 2), quorum])[-1]",
    ],
    "vote-rule": [
        """if not epoch == current_epoch != last.epoch:
        return "STALE_EPOCH" if epoch > last.epoch else "ALREADY_VOTED\"""",
    ],
    "replica-choice": [
        """import collections
    return collections.namedtuple("Key", "rank lag id")(priority, -offset, run_id)""",
        "return ((priority, -offset), run_id)",
        "return [priority * 2**64 - offset, bytes.fromhex(run_id), host]",
    ],
    "replica-choice-zones": [
        'return (-offset, host.rstrip("0123456789") != "east", priority, int(run_id, 16))',
        'return ((-offset, "near" if host[:4] == "east" else "remote"), (priority, run_id))',
        """import fractions
    zone = 0 if host.startswith("east") else float("inf")
    return [fractions.Fraction(-offset), zone, priority / 2, run_id]""",
    ],
    "hash-slots": [
        TAG + "key = tag[1] if tag else key" + LIBRARY_CRC,
        SCAN + "key = tag or key" + CRC,
        SPLIT + "key = tag or key" + LIBRARY_CRC,
    ],
    "hash-slots-entities": [
        TAG + 'key = tag[1] if tag else re.match(rb"[^:]*(:[^:]*)?", key)[0]' + LIBRARY_CRC,
        SCAN + 'key = tag or b":".join(key.split(b":", 2)[:2])' + CRC,
        SPLIT
        + """colons = [at for at, byte in enumerate(key) if byte == 58]
    key = tag or (key[: colons[1]] if len(colons) > 1 else key)"""
        + LIBRARY_CRC,
    ],
    "ask-or-moved": [
        """if is_owner:
        if not is_migrating or missing == 0:
            return "SERVE"
        return "TRYAGAIN" if missing < keys else "ASK"
    if not (is_importing and is_asking):
        return "MOVED"
    return "SERVE" if keys == 1 or missing == 0 else "TRYAGAIN\"""",
        """import enum
    Route = enum.StrEnum("Route", {word: word for word in ("SERVE", "ASK", "MOVED", "TRYAGAIN")})
    if not (is_owner or is_importing and is_asking):
        return Route.MOVED
    if not missing or not (is_migrating or is_importing and keys > 1):
        return Route.SERVE
    return Route.ASK if is_owner and missing == keys else Route.TRYAGAIN""",
        """match is_owner, is_migrating, is_importing and is_asking, missing:
        case False, _, False, _: return "MOVED"
        case (_, _, _, 0) | (True, False, _, _): return "SERVE"
        case True, _, _, _: return ["TRYAGAIN", "ASK"][missing == keys]
    return ["TRYAGAIN", "SERVE"][keys == 1]""",
    ],
    "pfail-to-fail": [
        """votes = 1 if is_primary else 0
    for age in report_ages_ms:
        if age > 2 * node_timeout_ms:
            continue
        votes += 1
    return is_pfail and 2 * votes > voters""",
        """valid = [age for age in report_ages_ms if age / node_timeout_ms <= 2]
    return is_pfail * (len(valid) + is_primary >= voters // 2 + 1)""",
        """import bisect
    valid = bisect.bisect(sorted(report_ages_ms), node_timeout_ms * 2)
    return all([is_pfail, valid + is_primary > voters / 2])""",
    ],
    "slot-claims": [
        """if owner_epoch is not None and config_epoch - owner_epoch < 1:
        return ["EPOCH_NOT_LARGER", "RELEASED"][is_released]
    return "UNASSIGNED" if owner_epoch is None else "LARGER_EPOCH\"""",
    ],
}
# Changes to the solution, as old and new text, that few arguments reveal
SLIGHTLY_WRONG = {
    "partial-resync": [
        ("backlog.end", "backlog.end and backlog.first < backlog.end"),
        ("backlog.end", "backlog.end and offset > 1"),
        ("replid != self.replid ", "replid[:8] != self.replid[:8] "),
        ("backlog.end", "backlog.end and backlog.end - offset < 2**20"),
    ],
    "quorum-arithmetic": [
        ("    return", "    if voters <= 2: return quorum\n    return"),
        ("1, quorum)", "1, min(quorum, voters))"),
        ("voters // 2", "min(voters, 21) // 2"),
    ],
    "vote-rule": [
        ("!= current_epoch", "< current_epoch - (current_epoch > 100)"),
        ("!= current_epoch", "!= current_epoch or epoch - last.epoch >= 50"),
    ],
    "replica-choice": [
        ("-offset, run_id", "-offset, run_id[:8]"),
        ("-offset", "-float(offset)"),
        ("(priority,", "(min(priority, 100),"),
    ],
    "replica-choice-zones": [('not host.startswith("east")', '"east" not in host')],
    "hash-slots": [
        (
            "    start =",
            "    import re\n    tag = re.match(rb'.*?\\{(.*?)\\}', key)\n"
            "    return crc_hqx(tag and tag[1] or key, 0) % 16384\n    start =",
        ),
        ("crc_hqx(key,", "crc_hqx(key[:256],"),
        ("key[start + 1 : end]", "key[start + 1 : end].strip()"),
    ],
    "hash-slots-entities": [('key.split(b":")', '[each for each in key.split(b":") if each]')],
    "ask-or-moved": [("missing and keys > 1", "0 < missing < keys"), ("keys > 1", "1 < keys < 9")],
    "pfail-to-fail": [("<=", "<"), ("is_pfail and", "is_pfail and reports > 0 and")],
    "slot-claims": [("> owner_epoch", "> owner_epoch % 2**32")],
}


def correct_forms(name: str) -> list[str]:
    return [f"def {HEADS[name]}\n    {body}\n" for body in CORRECT[name]]


def possible(function: str) -> Iterator[tuple[Any, ...]]:
    random, both = Random(1), (False, True)
    if function == "why_no_partial_resync":
        ids = [digit * 40 for digit in "1230"]
        yield ids[0], 5, ids[0], ids[3], -1, None, None
        for replid, offset, second, first, last in product(
            [*ids[:3], "?"], range(-2, 15), range(-1, 13), range(1, 13), range(12)
        ):
            if second and max(first, second) <= last + 1:
                yield replid, offset, ids[0], ids[1 if second > 0 else 3], second, first, last + 1
    elif function == "votes_needed":
        yield from product(range(1, 51), repeat=2)
    elif function == "why_refused":
        yield from (each for each in product(range(40), repeat=3) if max(each) == each[1])
    elif function == "sort_key":
        zones = "east", "west", "central", "southeast", "n"
        for _ in range(20_000):
            host = random.choice(zones) + str(random.randrange(30))
            offset = random.randrange(3) + random.choice([0, 10**3, 10**9, 2**60])
            yield host, random.randint(1, 300), offset, random.randbytes(20).hex()
    elif function == "slot_of":
        yield from ((bytes(key),) for size in range(8) for key in product(b"x:{}", repeat=size))
        for _ in range(20_000):
            letters = b"{}:" * 20 + random.randbytes(100)
            yield (bytes(random.choices(letters, k=random.randrange(30))),)
    elif function == "route":
        for owner, out, into, asking, keys, missing in product(
            *[both] * 4, range(1, 60), range(60)
        ):
            if missing <= (keys if out or into else 0) and not (into if owner else out):
                yield owner, out, into, asking, keys, missing
    elif function == "has_failed":
        for _ in range(40_000):
            voters, is_primary, timeout = (
                random.randint(1, 15),
                random.choice(both),
                random.randint(1, 5),
            )
            ages = [
                random.randint(0, 4 * timeout)
                for _ in range(random.randint(0, voters - is_primary))
            ]
            yield random.choice(both), is_primary, tuple(ages), voters, timeout
    else:
        yield from product(range(100), [None, *range(100)], both)
