"""Each sentence of a summary is true, by the checker of ``python -m tests.soak summaries``."""

import re

import pytest

from tests.soak.summaries.checker import Case, SummaryChecker, Told, problems, tell
from tests.soak.summaries.scenarios import random_text

PAIR = 'nodes n1 n2; config n2: replicaof {n1}; config *: save ""; set repl-diskless-sync-delay 0; '
GROUP = (
    "nodes n1 n2 n3; config {n2,n3}: replicaof {n1}; set repl-diskless-sync-delay 0; "
    "sentinels s1 s2 s3; monitor mymaster n1 quorum 2 down-after 1s failover-timeout 4s; "
    "load w1 to mymaster rate 20; "
)
CLUSTER = "cluster 3 x 2; set node-timeout 2s; load w to cluster rate 10; "


def case(lines: str, seed: int = 1) -> Case:
    return Case("", lines.replace("; ", "\n"), seed)


@pytest.mark.parametrize(
    ("lines", "expected"),
    [
        (
            f"{PAIR}load w1 to primary rate 2 until 2700ms register write; "
            "at 2200ms partition n1 from n2; at 2800ms kill n1; at 3s n2: REPLICAOF NO ONE; end 4s",
            r"Lost: 1 of 3 .*copied to no other server",
        ),
        (
            f"{PAIR}load w1 to n1 until 2s; at 2s kill n2; at 3s kill n1; end 4s",
            r"Lost: (\d+) of \1 .*copied to n2; lost because of 'kill n2' and 'kill n1' together",
        ),
        (
            f"{PAIR}set appendonly yes; load w1 to n1 until 2s; at 2s kill {{n1,n2}}; end 3s",
            r"Lost: none .*Unavailable: 19 writes of w1, held only by n1 \(down, in its files\)",
        ),
        ("cluster 3 x 1; load w to slot 7 rate 5; end 4s", "Outage: none"),
    ],
)
def test_losses_are_those_of_the_clients_own_writes(lines: str, expected: str) -> None:
    told = tell(case(lines))
    assert re.search(expected, "\n".join(told.summary), re.S)
    assert [*problems(case(lines), told)] == []


def test_replies_other_than_ok_are_shown_without_a_label() -> None:
    commands = case(
        "nodes n1; at 1s n1: SET k v; at 1s n1: GET k; at 1s n1/a: BLPOP q 0; "
        "at 1s n1/b: BLPOP q 0; at 2s n1: RPUSH q x y; end 3s"
    )
    told = tell(commands)
    replied = re.findall(r"n1 replied to (\w+)", "\n".join(told.summary))
    assert sorted(replied) == ["BLPOP", "BLPOP", "GET", "RPUSH"]
    assert [*problems(commands, told)] == []


def test_the_checker_compares_the_reason_for_a_full_sync_with_the_log() -> None:
    forked = case(
        f"{PAIR}at 1s n2: REPLICAOF NO ONE; at 1500ms n1: SET k v; at 2s n1: REPLICAOF n2; end 3s"
    )
    checker, summary = SummaryChecker(forked), tell(forked).summary
    assert [*checker.check(summary)] == []
    for old, new in (("past the fork", "not in backlog"), ("fork at ", "fork at 1")):
        assert [*checker.check([line.replace(old, new) for line in summary])]


@pytest.mark.parametrize(
    ("lines", "told"),
    [
        ("", "so erased its 10 "),
        ("set defaults pyredis; ", "from n2, and has 10 "),
        ("set defaults pyredis; set save 60 1; ", "snapshot, and has 10 "),
    ],
)
def test_the_checker_counts_the_writes_that_a_crash_costs(lines: str, told: str) -> None:
    crash = case(
        f"{PAIR}{lines}load w1 to n1 rate 5 until 3s; at 4s kill n1; at 5s start n1; end 7s"
    )
    checker, summary = SummaryChecker(crash), tell(crash).summary
    assert [*checker.check(summary)] == []
    assert [*checker.check([line.replace(told, told.replace("10", "9")) for line in summary])]


@pytest.mark.slow
def test_the_checker_compares_an_address_that_belongs_to_no_node() -> None:
    misled = case(f"{GROUP}config n2: replica-announce-ip 192.0.2.7; end 3s")
    checker, summary = SummaryChecker(misled), tell(misled).summary
    assert [*checker.check(summary)] == []
    assert [*checker.check([line.replace("192.0.2.7", "192.0.2.8") for line in summary])]


@pytest.mark.slow
def test_attempts_of_a_move_that_fail_in_different_states_are_told_apart() -> None:
    retried = case(
        "cluster 3 x 1; config a1: rdb-key-save-delay 2000000; at 2500ms a1: SET bar 1; "
        "at 3s b1: CLUSTER MIGRATION IMPORT 5061 5061; at 4s kill a1; end 7s"
    )
    told = tell(retried)
    states = re.findall(r"b1 gave up .* in the state ([\w-]+):", "\n".join(told.summary))
    assert states == ["accumulate-buffer", "connecting"]
    assert [*problems(retried, told)] == []


MOVE = "cluster 3 x 1; at 2500ms a1: SET bar 1; at 3s move 5061 to b1; end 5s; "


def events_of(lines: str, without: tuple[str, ...] = ()) -> list[str]:
    """Return the checked sentences about a1 and b1, up to the slot's number."""
    moving = case(lines)._replace(without=without)
    told = tell(moving)
    assert [*problems(moving, told)] == []
    return re.findall(r" s  ([ab]1 .*) slot 5061", "\n".join(told.summary))


@pytest.mark.slow
def test_the_source_and_the_target_of_a_move_each_have_their_own_steps() -> None:
    assert events_of(MOVE) == [
        "b1 began to import",
        "a1 began to export",
        "a1 paused its writes for the handoff of",
        "b1 claimed",
        "a1 learned that b1 had claimed",
        "a1 deleted its copy of",
    ]


@pytest.mark.slow
def test_a_source_without_the_safeguard_is_not_said_to_pause() -> None:
    assert "a1 began the handoff of" in events_of(MOVE, without=("handoff-pause",))


@pytest.mark.slow
def test_a_source_that_resumes_before_the_claim_says_so() -> None:
    late = (
        f"{MOVE}config a1: cluster-slot-migration-write-pause-timeout 200; "
        "when a1 enters stream-eof delay b1 -> {a1,c1} 600ms"
    )
    assert events_of(late)[-4:] == [
        "b1 claimed",
        "a1 gave up the handoff of",
        "a1 ended its export of",
        "a1 deleted its copy of",
    ]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("b1 began to import slot 5061 from a1", "b1 began to export slot 5061 to a1"),
        ("a1 began to export slot 5061 to b1", "a1 began to import slot 5061 from b1"),
        (r"a1 learned that b1 had (claimed.*), which.*", r"a1 \1"),
        (r"(b1 claimed.*)", r"\1; similarly a1"),
        (r"\(1 key\)", "(2 keys)"),
    ],
)
def test_the_checker_notices_a_step_of_the_other_side(old: str, new: str) -> None:
    summary = tell(case(MOVE)).summary
    assert [*SummaryChecker(case(MOVE)).check([re.sub(old, new, line) for line in summary])]


@pytest.mark.slow
def test_suspicions_of_replicas_and_sentinels_are_omitted_first() -> None:
    told = tell(case(f"{GROUP}at 3s partition s3; at 5s kill n1; at 9s heal; end 10s"))
    events = r"marked n1 as down.*became the leader.*NO ONE.*promotion.*sync of.*and \d+ more"
    assert re.search(events, "\n".join(told.summary), re.S)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("lines", "expected"),
    [
        (
            f"{GROUP}at 4s pause {{n2,n3}}; at 5s kill n1; at 8s resume {{n2,n3}}; end 20s",
            r"'pause n2', 'pause n3' and 'kill n1' together.*elect: .*twice failover-timeout",
        ),
        (
            f"{CLUSTER}at 5s partition {{a1,wa}}; at 12s heal; end 14s",
            r"Outage: wb [^O]*b1 refused clients, since a primary with slots was flagged FAIL",
        ),
        (
            f"{CLUSTER}at 4s restart c2; at 8s kill a1; end 14s",
            r"Outage: wb had no service for [\d.]+ m?s from [\d.]+ s, because of 'kill a1'\n",
        ),
        (
            "cluster 3 x 3; set node-timeout 1s; load w to slot 7; at 5s kill a1; "
            "at 5s partition w; at 8s kill primary of slot 7; at 8s heal; end 13s",
            r"detect: [^\n]* a1 .*elect: .*detect: [^\n]* a[23] ",
        ),
    ],
)
def test_an_outage_has_the_reasons_of_the_deciding_nodes(lines: str, expected: str) -> None:
    told = tell(case(lines))
    assert re.search(expected, "\n".join(told.summary), re.S)
    assert [*problems(case(lines), told)] == []


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(1, 9))
def test_random_scenarios(seed: int) -> None:
    drawn = Case("", random_text(seed), seed)
    assert [*problems(drawn, tell(drawn))] == []


LOSSY = case(f"{GROUP}at 2s n2: PING; at 4s partition n1 from {{n2,n3}}; at 4500ms kill n1; end 8s")


@pytest.fixture(scope="module")
def lossy() -> tuple[SummaryChecker, Told]:
    return SummaryChecker(LOSSY), tell(LOSSY)


@pytest.mark.slow
def test_the_checker_notices_each_changed_number_and_node(
    lossy: tuple[SummaryChecker, Told],
) -> None:
    checker, told = lossy
    summary = [re.sub(r"[,;] (lost )?because of .*", "", line) for line in told.summary]
    assert [*checker.check(summary)] == []
    changes = 0
    for at, line in enumerate(summary):
        for found in re.finditer(r"\b[ns]\d\b|\b\d[\d.]*", line):
            word = found[0]
            # A number grows by at least a second, which no rounding hides.
            wrong = "w1" if word[0] in "ns" else f"{word}000" if word.isdigit() else f"1{word}"
            changed = line[: found.start()] + wrong + line[found.end() :]
            assert [*checker.check([*summary[:at], changed, *summary[at + 1 :]])], changed
            changes += 1
    assert changes > 50


@pytest.mark.slow
@pytest.mark.parametrize(
    ("old", "new", "problem"),
    [
        (r"s, because of .*", "s, because of 'n2: PING'", "remain without"),
        (r"lost because of .*", "lost because of 'n2: PING'", "are lost without"),
        (r"waited for the selected replica.*", "was in TILT mode", "another reason"),
        (r"no other server", "n2", "was on"),
        (r"Lost: \d+", "Lost: none", "no server or disk has"),
        (r"  promote:", "  detect:", "a wrong name"),
        (r"What happened", "It was probably the network", "no known form"),
    ],
)
def test_the_checker_notices_a_false_statement(
    lossy: tuple[SummaryChecker, Told], old: str, new: str, problem: str
) -> None:
    checker, told = lossy
    assert problem in "".join(checker.check([re.sub(old, new, line) for line in told.summary]))
