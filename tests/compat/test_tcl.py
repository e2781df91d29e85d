"""The harness for Redis' Tcl tests: parsing, comparison, ports and cleanup. Needs no download."""

import socket
import subprocess
import threading
from pathlib import Path

import pytest

from compat.tcl.__main__ import report
from compat.tcl.known import KNOWN, Known
from compat.tcl.results import OUTSIDE, PASSED, compare, parse, tally
from compat.tcl.runner import PORT_COUNT, Runner, Subject, port_range
from compat.tcl.source import source_entries
from tests.support import ROOT

needs_tcl = pytest.mark.needs("tclsh")

FILE = "unit/example"
RANDOM_FILE = "integration/psync2"
OUTPUT = """\
Starting test server at port 11009
[ok]: first (in parentheses) (12 ms)
[ok]: again (0 ms)
[err]: again in tests/unit/example.tcl
Expected 1 to be equal to 2
[ok]: New master 127.0.0.1:11003 role matches (0 ms)
[skip]: left out
*** [err]: again in tests/unit/example.tcl
Expected 1 to be equal to 2
"""


def test_output_is_parsed_and_repeated_names_are_numbered() -> None:
    assert parse(FILE, OUTPUT, 1) == {
        "first (in parentheses)": PASSED,
        "again": PASSED,
        "again (2)": "Expected 1 to be equal to 2",
        "New master ADDRESS role matches": PASSED,
    }


@pytest.mark.parametrize(
    ("output", "status"),
    [
        ("", None),
        ("", 1),
        (">>>>>>>> Problems starting redis #3\n", 0),
        ("[exception]: Executing test client: I/O error\n", 1),
        ("[err]: Can't start the Redis server\n", 0),
    ],
)
def test_a_failure_between_tests_fails_the_file(output: str, status: int | None) -> None:
    ours = parse(FILE, f"[ok]: a (1 ms)\n{output}", status)
    comparison = compare(FILE, {"a": PASSED}, ours, [])
    assert (tally([comparison]), list(comparison.unexplained)) == ((1, 1), [OUTSIDE])


def test_only_tests_that_the_reference_passes_count() -> None:
    reference = {"a": PASSED, "b": PASSED, "c": PASSED, "d": "too slow"}
    comparison = compare(FILE, reference, {"a": PASSED, "b": "wrong", "d": "wrong"}, [])
    assert tally([comparison]) == (1, 3)
    assert comparison.unexplained == {"b": "wrong", "c": "not reached"}
    text = report("cluster", [(comparison, [])])
    assert "1 of the 3 tests that redis-server passes (33.3 %)" in text
    assert "b: wrong" in text
    assert "1 not reached, the first: c" in text


@pytest.mark.parametrize(
    ("first", "second"), [("setup", "setup (2)"), ("pop in RESP2", "pop in RESP3")]
)
@pytest.mark.parametrize(("result", "passed"), [(PASSED, 2), ("wrong", 1)])
def test_a_test_counts_once_and_passes_only_if_each_of_its_runs_does(
    first: str, second: str, result: str, passed: int
) -> None:
    reference = dict.fromkeys([first, second, "other (2)"], PASSED)
    one_file = compare(FILE, reference, reference | {second: result}, [])
    other_file = compare("unit/else", {first: PASSED}, {first: PASSED}, [])
    assert tally([one_file, other_file]) == (passed, 2)


@pytest.mark.parametrize("results", [{"a": "no server"}, {"a": PASSED, OUTSIDE: "abort"}])
def test_a_run_that_breaks_on_both_servers_fails(results: dict[str, str]) -> None:
    assert compare(FILE, results, results, []).unexplained


def test_a_known_difference_explains_only_its_own_test_and_does_not_count_as_passed() -> None:
    reference = dict.fromkeys(["size (a)", "size (b)", "size", "other"], PASSED)
    known = [Known(FILE, "size (*)", "internal"), Known("unit/else", "other", "another file")]
    comparison = compare(FILE, reference, {"size (a)": "x", "size": "x", "other": "x"}, known)
    assert tally([comparison]) == (0, 4)
    assert comparison.explained == {"size (a)": "internal"}
    assert comparison.unexplained == {"size (b)": "not reached", "size": "x", "other": "x"}


def test_a_skipped_test_is_explained_and_a_row_that_passes_is_reported() -> None:
    known = [Known(FILE, "a", "hangs", skip=True), Known(FILE, "b", "old")]
    comparison = compare(FILE, {"a": PASSED, "b": PASSED}, {"b": PASSED}, known)
    assert (comparison.explained, comparison.unexplained) == ({"a": "hangs"}, {})
    assert comparison.obsolete == ["b"]


def test_random_steps_count_as_one_test_that_fails_if_any_step_fails() -> None:
    output = "[err]: kill #3 in tests/a.tcl\nlost\n[ok]: kill #12 (1 ms)\n"
    assert parse(RANDOM_FILE, output, 1) == {"kill #N": "lost"}


def test_a_random_step_may_be_missing_only_if_the_file_ran_to_its_end() -> None:
    reference = {"a": PASSED, "rare": PASSED}
    complete = compare(RANDOM_FILE, reference, {"a": PASSED}, [])
    assert (tally([complete]), complete.unexplained) == ((1, 1), {})
    aborted = compare(RANDOM_FILE, reference, {"a": PASSED, OUTSIDE: "abort"}, [])
    assert aborted.unexplained == {"rare": "not reached", OUTSIDE: "abort"}
    assert tally([compare(RANDOM_FILE, reference, {}, [])]) == (0, 2)


def test_every_known_difference_names_a_test_and_a_reason() -> None:
    assert [row for row in KNOWN if not row.test.strip("*") or not row.reason] == []


def test_source_lists_of_both_formats_are_converted() -> None:
    assert source_entries("deb http://a/debian b main\n# deb c\ndeb-src d\n") == (
        "deb-src http://a/debian b main\n# deb c\ndeb-src d\n"
    )
    assert source_entries("Types: deb deb-src\nSuites: b\n") == "Types: deb-src\nSuites: b\n"


def test_port_ranges_do_not_overlap() -> None:
    with port_range() as first, port_range() as second:
        assert abs(first - second) >= PORT_COUNT


@needs_tcl
@pytest.mark.parametrize("offset", [0, 10_000])
def test_a_port_is_skipped_if_it_or_its_bus_port_is_in_use(offset: int) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        busy = listener.getsockname()[1] - offset
        script = (
            f"proc find_available_port {{start count}} {{return {busy}}}\n"
            f"source {{{ROOT}/compat/tcl/util.tcl}}\n"
            "catch {find_available_port 1 2} result; puts $result\n"
        )
        output = subprocess.check_output(["tclsh"], input=script, text=True, timeout=30)
    assert output.startswith("no free port")


@needs_tcl
def test_a_file_that_hangs_is_ended_with_the_processes_that_it_started(tmp_path: Path) -> None:
    tests = tmp_path / "source"
    (tests / "support").mkdir(parents=True)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        # The wrapper starts a process that holds a connection open for as long as it lives.
        server = tmp_path / "server.tcl"
        server.write_text(f"socket 127.0.0.1 {listener.getsockname()[1]}; after 60000")
        (tests / "test_helper.tcl").write_text(
            "puts {[ok]: a (1 ms)}; flush stdout; exec src/redis-server &; after 60000"
        )
        runner = Runner(tests, tmp_path, 1.0, threading.Event())
        results = runner.run(FILE, Subject(["tclsh", str(server)], []), tmp_path / "run")
        assert results == {"a": PASSED, OUTSIDE: "the file exceeded its time limit"}
        listener.settimeout(10)
        with listener.accept()[0] as connection:
            connection.settimeout(10)
            assert connection.recv(1) == b""
