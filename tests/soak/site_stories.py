"""Check that the static site gives the same story as CPython for every built-in scenario.

It needs npm, Chromium and the extra ``browser``. The scenario of a safeguard runs without it.
Scenarios with Lua scripts are only listed, since the site has no Lua and refuses them.
"""

import argparse
import json
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.simulator import Runner
from pyredis.lab.story.recorder import record
from pyredis.tools.lab import SHIPPED
from pyredis.tools.lab import main as lab
from tests.support.browser import chromium, serve_directory, watched_page

_RUN = """async (experiment) => {
  const { request } = await import("./app/site.js");
  for (;;) {
    const { story } = await request({ type: "run", ...experiment });
    if (story) return JSON.stringify(story);
  }
}"""


def differences(page: Any, path: Path) -> list[str]:
    """Return the places at which a scenario's story on the site differs from that of CPython."""
    text = path.read_text("utf-8")
    without = [path.stem] if path.parent.name in ("cluster", "sentinels") else []
    encoded = page.evaluate(_RUN, {"scenario": text, "seed": 1, "without": without})
    runner = Runner(disabled=tuple(without), keeps_going=True)  # as in the sandbox
    story = record(parse_scenario(text), 1, runner).story
    # JavaScript has only floats, so it rounds an epoch such as 2**62.
    expected, found = (json.loads(each, parse_int=float) for each in (json.dumps(story), encoded))
    return [*_compare(expected, found, "story")]


def _needs_lua(path: Path) -> bool:
    commands = parse_scenario(path.read_text("utf-8")).commands
    return any(each.argv[0].upper() == "EVAL" for each in commands)


def _compare(expected: Any, found: Any, place: str) -> Iterator[str]:
    if type(expected) is type(found) is list and len(expected) == len(found):
        expected, found = dict(enumerate(expected)), dict(enumerate(found))
    if type(expected) is type(found) is dict and expected.keys() == found.keys():
        for key in expected:
            yield from _compare(expected[key], found[key], f"{place}[{key!r}]")
    elif expected != found:
        yield f"{place} is {found!r:.80}, not {expected!r:.80}"


def main() -> int:
    """Build a site, compare the stories, and return the exit status."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", default="*", metavar="PATTERN", help="such as 'loss-*'")
    paths = sorted(SHIPPED.rglob(f"{parser.parse_args().only}.txt"))
    with_lua = [path for path in paths if _needs_lua(path)]
    for path in with_lua:
        paths.remove(path)
        print(f"{path.relative_to(SHIPPED)}: not compared, since it needs Lua")
    failed = 0
    with tempfile.TemporaryDirectory() as folder, chromium() as browser:
        site = Path(folder, "site")
        if lab(["site", str(site)]):
            return 2
        with serve_directory(site) as url, watched_page(browser, url) as page:
            page.goto(url)
            for path in paths:
                start_s = time.perf_counter()
                places = differences(page, path)
                failed += bool(places)
                result = f"DIFFERENT: {'; '.join(places[:3])}" if places else "equal"
                elapsed_s = time.perf_counter() - start_s
                print(f"{path.relative_to(SHIPPED)}: {result}, {elapsed_s:.1f} s", flush=True)
    print(f"{len(paths)} scenarios, {failed} different; {len(with_lua)} more need Lua")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
