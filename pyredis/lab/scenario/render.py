"""Conversion of scenarios back to text, for reports and for saving shrunk scenarios."""

from collections.abc import Iterable, Iterator
from dataclasses import replace

from pyredis.lab.clients.load import NEVER_US, TIMEOUT_US, Load
from pyredis.lab.scenario.actions.targets import show_set
from pyredis.lab.scenario.model import Expectation, Scenario, Step, Trigger
from pyredis.lab.scenario.tokenizer import quote, show_time
from pyredis.lab.world.world import US_PER_S


def render(scenario: Scenario) -> str:
    """Return the text of a scenario file that ``parse_scenario`` reads back as this scenario."""
    lines: list[str] = []
    if scenario.title:
        lines.append(f"title {scenario.title}")
    if scenario.is_cluster:
        shards = map(show_set, scenario.shards)
        lines.append(" ".join(("cluster", *shards)))
    in_shards = {name for shard in scenario.shards for name in shard}
    others = [name for name in scenario.nodes if name not in in_shards]
    if others:
        lines.append(" ".join(("raft" if scenario.is_raft else "nodes", *others)))
    if scenario.sentinels:
        lines.append("sentinels " + " ".join(scenario.sentinels))
    lines += (f"config {each.node}: {each.text}" for each in scenario.config)
    lines += (f"network {each}" for each in scenario.network)
    lines += map(_show_load, scenario.loads)
    lines += (f"at {show_time(step.time_us)} {step.action}" for step in scenario.steps)
    lines += map(show_trigger, scenario.triggers)
    for block in scenario.faults:
        low, high = map(show_time, block.every_us)
        shortest, longest = map(show_time, block.duration_us)
        lines.append(
            f"faults random every {low}..{high} from {show_time(block.start_us)} until "
            f"{show_time(block.end_us)} for {shortest}..{longest} on {show_set(block.nodes)}: "
            + ", ".join(block.kinds)
        )
    lines += map(show_expectation, scenario.expectations)
    lines.append(f"end {show_time(scenario.end_us)}")
    if scenario.view:
        lines.append(" ".join(("view", *scenario.view)))
    return "\n".join(lines) + "\n"


def show_trigger(trigger: Trigger) -> str:
    """Format a ``when`` statement."""
    words = [f"when {trigger.node} enters {trigger.state}"]
    if trigger.start_us:
        words.append(f"from {show_time(trigger.start_us)}")
    if trigger.end_us < NEVER_US:
        words.append(f"until {show_time(trigger.end_us)}")
    if trigger.delay_us:
        words.append(f"after {show_time(trigger.delay_us)}")
    return " ".join([*words, str(trigger.action)])


def show_expectation(each: Expectation) -> str:
    """Format an expectation in the syntax of scenario files."""
    text = str(each.condition)
    if each.until_us is not None:
        return f"always from {show_time(each.time_us or 0)} until {show_time(each.until_us)} {text}"
    if each.within_us is None:
        when = "" if each.time_us is None else f"at {show_time(each.time_us)} "
        return f"expect {when}{text}"
    when = "" if each.time_us is None else f"from {show_time(each.time_us)} "
    return f"eventually {when}within {show_time(each.within_us)} {text}"


def _show_load(load: Load) -> str:
    targets = show_set(load.targets)
    if load.slot is not None:
        targets = f"slot {load.slot} by {targets}"
    elif load.finds_primary:
        targets = load.group or f"primary of {targets}"
    return f"load {load.name} to {targets} " + " ".join(_load_options(load))


def _load_options(load: Load) -> Iterator[str]:
    yield f"rate {US_PER_S / load.interval_us:g}"
    yield f"from {show_time(load.start_us)}"
    if load.end_us < NEVER_US:
        yield f"until {show_time(load.end_us)}"
    yield "mix " + (",".join(load.mix) or "none")
    if load.wait is not None:
        replicas, timeout_ms = load.wait
        yield f"wait {replicas} {timeout_ms}ms"
    if load.busy_us is not None:
        busy_us, period_us = load.busy_us
        yield f"busy {show_time(busy_us)} of {show_time(period_us)}"
    if load.timeout_us != TIMEOUT_US:
        yield f"timeout {show_time(load.timeout_us)}"
    if load.retry_us:
        yield f"retry {show_time(load.retry_us)}"
    yield from _workload_options(load)
    if load.lifetime_us < NEVER_US:
        yield f"lifetime {show_time(load.lifetime_us)}"
    if load.password:
        yield f"password {quote(load.password)}"


def _workload_options(load: Load) -> Iterator[str]:
    """Yield the options that give a client other work than plain writes."""
    if load.cache is not None:
        keys, ttl_us, query_us, is_warm = load.cache
        yield f"cache {keys} ttl {show_time(ttl_us)} database {show_time(query_us)}"
        if is_warm:
            yield "warm"
    if load.lock_us:
        yield f"lock {show_time(load.lock_us)}"
    if load.calls is not None:
        yield f"{load.calls.key} {','.join(load.calls.functions)}"
        if load.process:
            yield f"as {load.process}"
        if load.resends:
            yield "resend"


def with_steps(scenario: Scenario, steps: Iterable[Step]) -> Scenario:
    """Return a copy of the scenario with ``steps`` merged in by time and no ``faults`` blocks."""
    merged = sorted([*scenario.steps, *steps], key=lambda step: step.time_us)
    return replace(scenario, steps=tuple(merged), faults=())
