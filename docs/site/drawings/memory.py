"""The pictures of "Expiry and eviction"."""

from collections import Counter

from .runs import run_of, scenario_in
from .svg import MARGIN, Picture, Tone


def expiry() -> Picture:
    """How the expired keys in memory dwindle, on three servers with different shares of them."""
    run = run_of(scenario_in("memory", "expiry.txt"))
    picture = Picture(290)
    end_us = run.story["end"]

    def place(time_us: float, percent: float) -> tuple[float, float]:
        return 60 + 550 * time_us / end_us, 250 - 4 * percent

    picture.text(MARGIN, 20, "Expired keys that are still in memory", "plain", "start", "bold")
    for percent in range(0, 51, 10):
        picture.line([place(0, percent), place(end_us, percent)], style="faint")
        picture.text(52, place(0, percent)[1], f"{percent} %", "muted", "end", "small")
    for time_s in range(0, end_us // 10**6 + 1, 2):
        picture.text(place(time_s * 1e6, 0)[0], 268, f"{time_s} s", "muted", style="small")
    tones: dict[str, Tone] = {"n1": "red", "n2": "amber", "n3": "blue"}
    for row, (node, tone) in enumerate(tones.items()):
        counts = run.changes(node, "key_count")
        total = max(count for _, count in counts)
        expired = int(run.first(type="fault", node=node)["action"].split()[-1])
        expires_us = next(time_us for time_us, count in counts if count == total) + 10**6
        points = [place(expires_us, 0), place(expires_us, 100 * expired / total)]
        for time_us, count in counts:
            if time_us >= expires_us:
                left = count - (total - expired)
                x, y = place(time_us, 100 * left / count)
                points += [(x, points[-1][1]), (x, y)]
        picture.line([*points, (place(end_us, 0)[0], points[-1][1])], tone, "thick")
        label = f"{node}: {expired} of {total} keys expire, and {left} are left at the end"
        picture.text(606, 70 + 40 * row, label, tone, "end")
    return picture


def eviction() -> Picture:
    """Which keys survive in a full cache, by the second in which they were written."""
    picture = Picture(10)
    policies = {
        "A random key is evicted": "maxmemory-policy allkeys-random",
        "LRU with 1 sample": "maxmemory-samples 1",
        "LRU with 5 samples, the default": "maxmemory-samples 5",
    }
    for title, directive in policies.items():
        run = run_of(scenario_in("memory", "eviction.txt") + f"set {directive}\n")
        keys = run.simulation.ask("n1", ["KEYS", "*"])
        survivors = Counter(int(key.split(b":")[0]) for key in keys)
        written_s = range(max(survivors) - 29, max(survivors) + 1)
        mistakes = sum(20 - survivors[second] for second in written_s[-15:])
        top = picture.height
        picture.text(MARGIN, top + 12, title, "plain", "start", "bold")
        picture.text(624, top + 12, f"{mistakes} of the newer half are gone", "muted", "end")
        for column, second in enumerate(written_s):
            x, height = MARGIN + 20.3 * column, 3 * survivors[second]
            picture.box(x, top + 28, 18, 60, "red", style="flat")
            if height:
                picture.box(x, top + 88 - height, 18, height, "blue", style="solid")
        picture.height += 102
    picture.text(MARGIN, picture.height, "← written first", "muted", "start")
    picture.text(320, picture.height, "solid: in the cache · pale: evicted", "muted")
    picture.text(624, picture.height, "written last →", "muted", "end")
    picture.height += 22
    return picture


PICTURES = [expiry, eviction]
