"""The static site in headless Chromium. The soak check ``site-stories`` runs all scenarios."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pyredis.tools.lab import SHIPPED, main
from tests.course.exercises.answers import ANSWERS
from tests.course.exercises.clients import CORRECT
from tests.lab.pages import advance_to, click, grade, link, looks, watch
from tests.lab.samples import OWN, PAIR
from tests.soak.site_stories import differences
from tests.support.browser import choose, fail_once, serve_directory, wait_for_run, watched_page

pytestmark = pytest.mark.needs("chromium", "npm")


@pytest.fixture(scope="module")
def url(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    folder = tmp_path_factory.mktemp("site")
    (folder / "pair.txt").write_text(PAIR)
    (folder / "lessons").mkdir()
    (folder / "lessons/own.md").write_text(OWN)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PYREDIS_COURSE", str(folder))
        assert main(["site", str(folder / "lab"), str(folder / "pair.txt")]) == 0
    with serve_directory(folder / "lab") as url:
        yield url


@pytest.mark.timeout(400)
def test_a_link_starts_python_after_a_click_and_stories_equal_those_of_cpython(
    browser: Any, url: str
) -> None:
    with watched_page(browser, url) as page:
        page.goto(url + link("nodes y z\nend 9s"))
        looks(page, "b", "replica")  # from the precomputed story
        page.wait_for_selector("dialog")
        assert page.workers == []
        click(page, "Run this scenario")
        wait_for_run(page, "nodes y z")
        choose(page, "z", "Kill")
        looks(page, "z", "down")

        page.get_by_role("textbox", name="Scenario").fill('nodes a\nat 1s a: EVAL "return 1" 0')
        click(page, "Run")
        assert page.locator(".notice.alert").inner_text().startswith("Lua scripts cannot run")
        for name in ("power-cuts", "sentinels/majority", "cluster/majority"):
            assert differences(page, SHIPPED / f"{name}.txt") == [], name


@pytest.mark.timeout(400)
def test_numpy_is_loaded_only_for_vector_sets(browser: Any, url: str, tmp_path: Path) -> None:
    plain, vectors = tmp_path / "plain.txt", tmp_path / "vectors.txt"
    plain.write_text("nodes a\nend 1s\n")
    vectors.write_text(
        "nodes a\nload w to a mix vectors\nat 100ms a: VADD v VALUES 3 1 2 3 e\n"
        "at 200ms a: VSIM v VALUES 3 3 2 1 WITHSCORES\nend 1s\n"
    )
    with watched_page(browser, url) as page:
        requested = []
        page.context.on("request", lambda request: requested.append(request.url))
        page.goto(url)
        for path, count in ((plain, 0), (vectors, 1)):
            assert differences(page, path) == []
            assert requested.count(f"{url}numpy.zip") == count


@pytest.mark.timeout(400)
def test_the_course_runs_in_the_browser_and_python_restarts_after_stop(
    browser: Any, url: str
) -> None:
    with watched_page(browser, url) as page:
        page.set_default_timeout(200_000)  # one wait includes a start of Python and a whole grade
        page.goto(f"{url}#lesson/own")
        advance_to(page, "question")
        page.get_by_label("yes").check()
        assert watch(page).startswith("Right.")

        page.goto(f"{url}#exercise/replica-choice")
        page.fill("textarea", "sum(range(10**15))")  # in C, where no steps are counted
        click(page, "Grade")
        with page.workers[0].expect_event("close"):
            click(page, "Stop")
        wrong = ANSWERS["replica-choice"].solution.replace("-offset", "offset")
        assert "'n2 lags behind'. At " in grade(page, wrong)
        assert page.locator(".comparing .pane").count() == 2
        page.goto(f"{url}#exercise/client-counter")
        page.get_by_text("client-counter.py").wait_for()
        assert "Lua cannot run in the browser" in grade(page, CORRECT["client-counter", "script"])
        plain = "import lab\nasync def increment(): return await lab.send('n1:6379', 'INCR', 'k')"
        assert "line 2: TimeoutError" in grade(page, plain)  # at the second level
        assert grade(page, "import os\nos._exit(0)").startswith("Error. Python has crashed.")


@pytest.mark.parametrize("damage", ["text", "story"])
def test_damaged_files_get_one_message(browser: Any, url: str, damage: str) -> None:
    with watched_page(browser, url) as page:
        start = page.request.get(f"{url}start.json").json()
        start["result"]["story"]["states"] = 7
        body = json.dumps(start) if damage == "story" else "{"
        page.route("**/start.json", lambda route: route.fulfill(body=body))
        page.goto(url)
        assert "damaged" in page.locator("body > .problem:only-child").inner_text()


def test_a_request_that_fails_once_is_no_damage(browser: Any, url: str) -> None:
    with watched_page(browser, url) as page:
        for file in ("course.json", "course/course.js"):
            page.goto("about:blank")
            fail_once(page, f"**/{file}")
            page.goto(f"{url}#course")
            assert "could not be loaded" in page.get_by_role("alert").inner_text()
            click(page, "Try again")
            page.wait_for_selector(".entries")


def test_a_runtime_that_does_not_load_gets_one_message(browser: Any, url: str) -> None:
    with browser.new_context() as context:
        context.route("**/pyodide.mjs", lambda route: route.abort())
        page = context.new_page()
        page.goto(url)
        assert "could not be loaded" in page.locator(".notice.alert").inner_text()
        looks(page, "a", "primary")
        page.goto(f"{url}#lesson/commit-rule")  # A lesson's first run needs no Python either.
        looks(page, "n5", "replica")
