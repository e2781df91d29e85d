"""Predictions and tasks in Firefox, in a language with a decimal comma."""

from pathlib import Path

import pytest

from pyredis.tools.lab.web import _sandbox
from tests.support.browser import serve_sandbox
from tests.support.firefox import Firefox, german_firefox

pytestmark = pytest.mark.needs("firefox-esr")


def advance_to(firefox: Firefox, step_type: str) -> None:
    while firefox.find('.deck > main[aria-busy="false"]').get_attribute("data-step") != step_type:
        firefox.click(".deck > nav > button:nth-child(2)")


def test_a_prediction_and_a_task_take_a_decimal_comma(tmp_path: Path) -> None:
    pytest.importorskip("marionette_driver", reason="needs the extra 'browser'")
    with serve_sandbox(_sandbox()) as server, german_firefox(tmp_path) as firefox:
        firefox.goto(f"{server.url}#lesson/timeouts")
        advance_to(firefox, "question")
        firefox.fill(".number input", "zwei")
        firefox.click("button", "Next")
        firefox.find(".verdict", "Not submitted:")
        firefox.fill(".number input", "2,0")
        advance_to(firefox, "review")
        firefox.find(".verdict", "Right.")
        advance_to(firefox, "task")
        firefox.fill(".answer-lines", "Set client-timeout 1,5 S")
        firefox.click("button", "Try it")
        firefox.find(".verdict", "Solved.")
