"""The lab's tables and progress displays, in a pipe and on a terminal."""

import sys

import pytest

from pyredis.lab.display import print_table, status_line, track


def pretend_stderr_is_a_terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setenv("COLUMNS", "80")


def test_a_piped_table_is_plain_with_one_line_for_each_row(
    capsys: pytest.CaptureFixture[str],
) -> None:
    long_text = " ".join(["word"] * 100)
    rows = [("a", 5, "[bold]"), ("long-name", 1000, long_text)]
    print_table(("name", "n", "text"), rows, numeric=("n",))
    assert capsys.readouterr().out.splitlines() == [
        "name          n  text",
        "a             5  [bold]",
        f"long-name  1000  {long_text}",
    ]


def test_the_progress_bar_appears_only_on_a_terminal_and_leaves_results_on_stdout(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    assert list(track("ab", 2, "seeds")) == ["a", "b"]
    assert capsys.readouterr() == ("", "")
    pretend_stderr_is_a_terminal(monkeypatch)
    for item in track("ab", 2, "seeds"):
        print(item)
    printed = capsys.readouterr()
    assert printed.out == "a\nb\n"
    assert "1/2" in printed.err


def test_a_status_is_a_line_in_a_pipe_and_is_overwritten_on_a_terminal(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    with status_line() as show:
        show("starting")
    assert capsys.readouterr() == ("", "starting\n")
    pretend_stderr_is_a_terminal(monkeypatch)
    with status_line() as show:
        show("starting")
        show("running")
    assert "starting\r" in capsys.readouterr().err
