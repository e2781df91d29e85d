"""A solution and typical mistakes for each built-in exercise. This file is not installed.

A mistake is a change to the solution, and words that the grader's hint must then contain.
"""

from typing import NamedTuple


class Answers(NamedTuple):
    solution: str
    mistakes: dict[str, tuple[str, str, str]]  # by name: old text, new text, part of the hint

    def mistaken(self, name: str) -> str:
        old, new, _ = self.mistakes[name]
        assert old in self.solution
        return self.solution.replace(old, new)


ANSWERS = {
    "predict-lag": Answers(
        "acknowledged 80\nlost 30\n",
        {
            "nothing-is-lost": ("lost 30", "lost 0", "still on their way"),
            "all-since-the-delay": ("lost 30", "lost 60", "not a broken one"),
            "synchronous": ("80", "22", "wait for its replica"),
            "from-the-start": ("80", "100", "until when"),
        },
    ),
    "predict-resync": Answers(
        "full 3\npartial 3\n",
        {
            "first-syncs-forgotten": ("full 3", "full 1", "first copy"),
            "promotion-is-full": ("full 3", "full 5", "old one forgotten"),
            "old-primary-forgotten": ("partial 3", "partial 2", "old primary"),
            "restart-is-partial": ("partial 3", "partial 4", "Who has lost them"),
        },
    ),
    "predict-quorum": Answers(
        "outage 6.5\nprimary n3\n",
        {
            "quorum-suffices": ("6.5", "1.2s", "What else does a failover need"),
            "never": ("6.5", "10", "from when"),
            "larger-priority": ("primary n3", "primary n2", "tells the two replicas apart"),
        },
    ),
    "attack-restart": Answers(
        "at 4s kill n1\nat 4200ms start n1\n",
        {
            "too-slow": ("4200ms", "9s", "to notice a crash"),
            "a-replica": (" n1\n", " n2\n", "which direction"),
            "a-pause": ("kill n1\nat 4200ms start", "pause n1\nat 4200ms resume", "discard"),
        },
    ),
    "attack-two-leaders": Answers(
        "at 3s partition {s1,s2,n2} from {s3,s4,s5,n3}\nat 3s kill n1\n",
        {
            "no-crash": ("at 3s kill n1\n", "", "no election"),
            "no-partition": ("at 3s partition {s1,s2,n2} from {s3,s4,s5,n3}\n", "", "lost sight"),
            "below-the-quorum": ("{s1,s2,n2} from {", "{s1,n2} from {s2,", "each set need"),
        },
    ),
    "attack-stale-replica": Answers(
        "at 3s partition n1 from n2\nat 4s power-off n1\n",
        {
            "no-crash": ("at 4s power-off n1\n", "", "no failover"),
            "no-lag": ("at 3s partition n1 from n2\n", "", "fall behind"),
            "both-lag": ("from n2", "from {n2,n3}", "more than the other"),
        },
    ),
    "configure-durability": Answers(
        "appendonly yes\nappendfsync everysec\n",
        {
            "no-file": ("yes", "no", "read when it starts"),
            "always": ("everysec", "always", "wait for the disk"),
            "never": ("everysec", "no", "put it on the disk"),
        },
    ),
    "configure-failover": Answers(
        "quorum 2\ndown-after 2s\n",
        {
            "slow": ("2s", "5s", "which phase"),
            "nervous": ("2s", "500ms", "a stall from a crash"),
            "lucky": ("2s", "1300ms", "a stall from a crash"),
            "one-opinion": ("quorum 2", "quorum 1", "How many opinions"),
            "all-opinions": ("quorum 2", "quorum 3", "left to agree"),
        },
    ),
    "configure-split-brain": Answers(
        "min-replicas-to-write 1\nmin-replicas-max-lag 3\n",
        {
            "long-lag": ("lag 3", "lag 10", "how soon"),
            "all-replicas": ("write 1", "write 2", "still have"),
            "more-than-all": ("write 1", "write 3", "accepting any write"),
            "short-lag": ("lag 3", "lag 1", "once a second"),
        },
    ),
    "partial-resync": Answers(
        """\
def why_no_partial_resync(self, backlog, replid, offset):
    if replid == "?":
        return "FULL_SYNC_REQUESTED"
    is_old = replid == self.replid2
    if replid != self.replid and not is_old:
        return "UNKNOWN_REPLID"
    if is_old and offset > self.second_offset:
        return "PAST_THE_FORK"
    return None if backlog and backlog.first <= offset <= backlog.end else "NOT_IN_BACKLOG"
""",
        {
            "up-to-date": ("<= backlog.end", "< backlog.end", "newest byte"),
            "no-backlog": ("backlog.first <= offset", "offset", "missing bytes"),
            "no-id": ("replid != self.replid and not is_old", "False", "by chance"),
            "no-second-id": ("replid == self.replid2", "False", "Under which ID"),
            "fork-off-by-one": ("> self.second", ">= self.second", "up to which offset"),
            "no-fork": ("offset > self.second_offset", "False", "For how long"),
            "backlog-for-one-id": ("first <=", "first * (not is_old) <=", "What else"),
            "oldest-byte": ("first <= offset", "first < offset", "oldest byte"),
            "any-second-id": ("== self.replid2", "!= self.replid", "either of the two"),
        },
    ),
    "quorum-arithmetic": Answers(
        """\
def votes_needed(voters, quorum):
    return max(voters // 2 + 1, quorum)
""",
        {
            "all": ("voters // 2 + 1", "voters", "Two Sentinels are left"),
            "quorum-only": ("voters // 2 + 1", "1", "Add up the votes"),
            "half": ("voters // 2 + 1", "(voters + 1) // 2", "even number"),
            "no-quorum": ("1, quorum)", "1, 1)", "second requirement"),
            "all-but-one": ("voters // 2 + 1", "voters - 1", "grow faster"),
        },
    ),
    "vote-rule": Answers(
        """\
def why_refused(last, current_epoch, epoch):
    if last.epoch >= epoch:
        return "ALREADY_VOTED"
    return "STALE_EPOCH" if epoch != current_epoch else None
""",
        {
            "once-ever": ("last.epoch >= epoch", "last.epoch", "how long does a vote bind"),
            "twice": (">= epoch", "> epoch", "two candidates"),
            "stale": ("epoch != current_epoch", "False", "learned its result"),
            "next-only": ("last.epoch >= epoch", "last.epoch + 1 != epoch", "one by one"),
        },
    ),
    "replica-choice": Answers(
        """\
def sort_key(replica):
    priority, offset = replica.report.priority, replica.report.replica_offset
    host, run_id = replica.host, replica.run_id
    return (priority, -offset, run_id)
""",
        {
            "least-data": ("-offset", "offset", "smallest key wins"),
            "no-offset": ("-offset, ", "", "lacks writes"),
            "larger-priority": ("(priority", "(-priority", "10 or 100"),
            "offset-first": ("priority, -offset", "-offset, priority", "put first"),
            "priority-as-text": ("(priority,", "(str(priority),", "are numbers"),
            "by-name": ("-offset, run_id", "-offset, host", "What else"),
        },
    ),
    "replica-choice-zones": Answers(
        """\
def sort_key(replica):
    priority, offset = replica.report.priority, replica.report.replica_offset
    host, run_id = replica.host, replica.run_id
    is_far = not host.startswith("east")
    return (-offset, is_far, priority, run_id)
""",
        {
            "built-in": ("-offset, is_far, priority", "priority, -offset", "outweigh"),
            "zone-first": ("-offset, is_far", "is_far, -offset", "outweigh"),
            "inverted": ("not host", "host", "False and True"),
            "no-priority": ("is_far, priority", "is_far", "left of the policy"),
        },
    ),
    "hash-slots": Answers(
        """\
from binascii import crc_hqx

def slot_of(key):
    start = key.find(b"{")
    end = key.find(b"}", start + 1)
    if start >= 0 and end > start + 1:
        key = key[start + 1 : end]
    return crc_hqx(key, 0) % 16384
""",
        {
            "short-tag": ("end > start + 1", "end > start + 2", "How short"),
            "initial-value": ("key, 0", "key, 0xFFFF", "initial value"),
            "no-tags": ("start >= 0", "False", "same tag"),
            "only-at-the-start": ("start >= 0", "start == 0", "at the start"),
            "last-brace": ('find(b"}"', 'rfind(b"}"', "two pairs"),
            "earlier-brace": ('b"}", start + 1', 'b"}"', "From where"),
            "empty-tag": ("end > start + 1", "end > start", "empty"),
        },
    ),
    "hash-slots-entities": Answers(
        """\
from binascii import crc_hqx

def slot_of(key):
    tag, closed, _ = key.partition(b"{")[2].partition(b"}")
    entity = b":".join(key.split(b":")[:2])
    return crc_hqx(tag if tag and closed else entity, 0) % 16384
""",
        {
            "built-in": ("else entity", "else key", "names the entity"),
            "type-only": ("[:2]", "[:1]", "only one colon"),
            "tag-ignored": ("tag and closed", "False", "applies first"),
            "empty-tag": ("tag and closed", "closed", "Empty braces"),
        },
    ),
    "ask-or-moved": Answers(
        """\
def route(is_owner, is_migrating, is_importing, is_asking, keys, missing):
    if is_migrating and missing:
        return "ASK" if missing == keys else "TRYAGAIN"
    if is_importing and is_asking:
        return "TRYAGAIN" if missing and keys > 1 else "SERVE"
    return "SERVE" if is_owner else "MOVED"
""",
        {
            "asking-suffices": ("is_importing and is_asking", "is_asking", "Any client"),
            "always-ask": ("is_migrating and missing", "is_migrating", "still on a1"),
            "moved-early": ('"ASK"', '"MOVED"', "who owns the slot"),
            "mixed-keys": ("missing == keys", "True", "Which node has both"),
            "no-asking": ("is_importing and is_asking", "is_importing", "How many copies"),
            "no-new-keys": ("missing and keys > 1", "missing", "new key"),
            "partial-reads": ("missing and keys > 1", "False", "be sure"),
        },
    ),
    "pfail-to-fail": Answers(
        """\
def has_failed(is_pfail, is_primary, report_ages_ms, voters, node_timeout_ms):
    reports = sum(age <= 2 * node_timeout_ms for age in report_ages_ms)
    return is_pfail and reports + is_primary > voters // 2
""",
        {
            "alone": (" and reports + is_primary > voters // 2", "", "cut off"),
            "not-itself": ("reports + is_primary", "reports", "get from others"),
            "replicas-count": ("+ is_primary", "+ 1", "Whose opinions"),
            "half": ("> voters // 2", ">= voters / 2", "even number"),
            "reports-alone": (
                "is_pfail and reports + is_primary",
                "reports + is_pfail * is_primary",
                "itself see",
            ),
            "no-expiry": ("age <= 2 * node_timeout_ms", "1", "add up"),
            "early-expiry": ("2 * node_timeout_ms", "node_timeout_ms", "how long"),
        },
    ),
    "slot-claims": Answers(
        """\
def judge(config_epoch, owner_epoch, is_released):
    if owner_epoch is None:
        return "UNASSIGNED"
    if config_epoch > owner_epoch:
        return "LARGER_EPOCH"
    return "RELEASED" if is_released else "EPOCH_NOT_LARGER"
""",
        {
            "no-owner-is-0": ('return "UNASSIGNED"', "owner_epoch = 0", "first claim"),
            "first-wins": ("config_epoch > owner_epoch", "False", "won the election"),
            "last-wins": ("config_epoch > owner_epoch", "True", "latest message"),
            "equal-wins": (">", ">=", "same config epoch"),
            "epoch-0-is-no-owner": ("owner_epoch is None", "not owner_epoch", "still an owner"),
            "never-released": ("if is_released", "if False", "no longer claims"),
        },
    ),
}
