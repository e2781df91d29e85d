"""The defaults and limits of the options of ``pyredis lab``, and the command ``serve``."""

import re
from argparse import ArgumentTypeError
from typing import Any

import pytest

from pyredis.lab.web.server import WebServer
from pyredis.tools.lab import _parser, arguments, main


@pytest.mark.parametrize(
    ("line", "defaults"),
    [
        ("run x", {"seed": None}),
        ("compare x --vary a=b", {"seeds": range(1, 21), "jobs": 1}),
        ("hunt x", {"seeds": None, "shrink": 300}),
        ("grade x y", {"jobs": None, "cpu": None, "memory": None, "pages": None}),
        ("lesson x", {"seed": None, "check": False}),
        ("serve", {"seed": None, "port": None, "no_browser": False, "without": None}),
        ("serve --port 65535", {"port": 65535}),
        ("site x", {"seed": None, "pyodide": None, "files": []}),
    ],
)
def test_defaults(line: str, defaults: dict[str, Any]) -> None:
    options = _parser("lab").parse_args(line.split())
    assert {name: getattr(options, name) for name in defaults} == defaults


@pytest.mark.parametrize(
    ("line", "text"),
    [
        ("run --help", "expectations (default: 2)"),
        ("serve --help", "(default: 8379 if it is free)"),
        ("serve --port 65536", "expected a port up to 65535"),
        ("serve --port x", "expected a port up to 65535"),
    ],
)
def test_usage(line: str, text: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        main(line.split())
    assert text in " ".join("".join(capsys.readouterr()).split())


@pytest.mark.parametrize(
    ("name", "valid", "value", "invalid"),
    [
        ("seed_number", str(2**64 - 1), 2**64 - 1, [str(2**64), "-1"]),
        ("positive_int", "1", 1, ["0", "x"]),
        ("seconds", "2.5s", 2.5, ["2ms"]),
        ("virtual_time", "2ms", 2000, ["2"]),
        ("name_and_value", "a=b c", "a=b c", ["a", "a=#"]),
        ("seed_range", "3..3", range(3, 4), ["3", "..3", "3..", "3..2", f"1..{10**12}"]),
        ("seed_count_or_range", "2..3", range(2, 4), ["0"]),
    ],
)
def test_values(name: str, valid: str, value: object, invalid: list[str]) -> None:
    assert getattr(arguments, name)(valid) == value
    for text in invalid:
        with pytest.raises(ArgumentTypeError, match="expected"):
            getattr(arguments, name)(text)


@pytest.mark.slow
def test_serve_runs_simulations_in_a_child_until_it_is_interrupted(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    answers = []

    def serve(server: WebServer) -> None:
        run = {"type": "prepare", "scenario": "nodes a", "seed": 1, "without": [], "until": 0}
        answers.extend(map(server.answer, (run, {"type": "open"})))
        raise KeyboardInterrupt

    monkeypatch.setattr(WebServer, "serve_forever", serve)
    assert main(["serve", "first-failover", "--seed", "7", "--without", "tilt", "--port", "0"]) == 0
    assert answers[0] == b'{"progress":1}'
    assert b'"seed":7,"without":["tilt"]},"examples":[{"name":"first-failover"' in answers[1]
    assert re.fullmatch(
        r"The sandbox is at (\S+)\nThe course is at  \1#course\nPress Ctrl-C to stop it.\n",
        capsys.readouterr().out,
    )
