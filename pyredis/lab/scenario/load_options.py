"""The options of a ``load`` statement, such as ``rate 20`` or ``wait 1 100ms``.

Each option has a function that reads its values, and returns the client with that option set. All
raise ScenarioError.
"""

import re
from collections.abc import Callable
from functools import partial
from typing import Final

from pyredis.lab.clients.cache import CacheSettings
from pyredis.lab.clients.load import Load, Wait
from pyredis.lab.clients.recording import FUNCTIONS, Calls
from pyredis.lab.clients.workload import CLUSTER_MIX, CORE_MIX, DEFAULT_MIX, FAMILIES, MODULE_MIX
from pyredis.lab.scenario.scope import Scope
from pyredis.lab.scenario.tokenizer import Words, unquote
from pyredis.lab.world.world import US_PER_MS, US_PER_S

_RATE_MAX: Final = 10_000


def parse_load_options(scope: Scope, words: Words, load: Load) -> Load:
    """Parse the rest of a statement, and check that its options go together."""
    given: list[str] = []
    while words.left:
        option = words.keyword("an option")
        if option in given:
            scope.fail(f"'{option}' at most once", option)
        given.append(option)
        load = parse_load_option(option, scope, words, load)
    workloads = [each for each in ("cache", "lock", *FUNCTIONS) if each in given]
    if "mix" in given and load.mix:
        workloads.append("mix")
    if len(workloads) > 1:
        scope.fail(f"either '{workloads[0]}' or '{workloads[1]}'")
    if load.calls is None and (load.process or load.resends):
        scope.fail(f"'register' or 'counter' with '{'as' if load.process else 'resend'}'")
    if load.end_us < load.start_us:
        scope.fail("an end that is not before the start")
    return load


def parse_load_option(option: str, scope: Scope, words: Words, load: Load) -> Load:
    """Parse the values of one option."""
    if option == "by" and load.slot is not None:  # the nodes that a client of a cluster knows
        return load._replace(targets=scope.name_set(words.next("{nodes}"), scope.node))
    if option not in _OPTIONS:
        scope.fail("one of " + ", ".join(_OPTIONS), option)
    return _OPTIONS[option](scope, words, load)


def _rate(scope: Scope, words: Words, load: Load) -> Load:
    expected = f"operations per second, up to {_RATE_MAX}"
    rate = words.number(expected)
    if not 0 < rate <= _RATE_MAX:
        scope.fail(expected, words.last)
    return load._replace(interval_us=round(US_PER_S / float(rate)))


def _mix(scope: Scope, words: Words, load: Load) -> Load:
    families: tuple[str, ...]
    match words.keyword("command families"):
        case "none":
            families = ()
        case "all":
            families = CLUSTER_MIX if scope.is_cluster else CORE_MIX
        case "usual":
            families = CLUSTER_MIX if scope.is_cluster else DEFAULT_MIX
        case text:
            families = tuple(text.split(","))
    for each in families:
        if each not in FAMILIES:
            scope.fail("all, usual, none, or some of " + ",".join(FAMILIES), each)
        if scope.is_cluster and each not in (*CLUSTER_MIX, *MODULE_MIX, "scripts"):
            scope.fail("command families that work in a cluster: " + ",".join(CLUSTER_MIX), each)
    return load._replace(mix=families)


def _wait(scope: Scope, words: Words, load: Load) -> Load:
    """Parse ``REPLICAS TIMEOUT``."""
    count = words.next("a number of replicas")
    if not re.fullmatch(r"\d{1,9}", count):
        scope.fail("a number of replicas", count)
    return load._replace(wait=Wait(int(count), words.time() // US_PER_MS))


def _busy(scope: Scope, words: Words, load: Load) -> Load:
    """Parse ``DURATION of PERIOD``."""
    busy_us = words.positive_time()
    words.require("of")
    period_us = words.time()
    if period_us < busy_us:
        scope.fail("a period that is not shorter than its busy part")
    return load._replace(busy_us=(busy_us, period_us))


def _password(scope: Scope, words: Words, load: Load) -> Load:
    (password,) = unquote([words.next("a password")])
    return load._replace(password=password)


def _cache(scope: Scope, words: Words, load: Load) -> Load:
    """Parse ``KEYS ttl DURATION database DURATION [warm]``."""
    keys = words.next("a number of keys")
    if not re.fullmatch(r"[1-9]\d{0,8}", keys):
        scope.fail("a number of keys", keys)
    words.require("ttl")
    ttl_us = words.positive_time()
    words.require("database")
    query_us = words.positive_time()
    is_warm = words.accept("warm")
    return load._replace(cache=CacheSettings(int(keys), ttl_us, query_us, is_warm))


def _calls(key: str, scope: Scope, words: Words, load: Load) -> Load:
    """Parse the operations that a client calls on the register or the counter."""
    expected = "some of " + ",".join(FUNCTIONS[key])
    functions = tuple(words.keyword(expected).split(","))
    if not set(functions) <= set(FUNCTIONS[key]):
        scope.fail(expected, ",".join(functions))
    return load._replace(calls=Calls(key, functions))


def _as(scope: Scope, words: Words, load: Load) -> Load:
    name = scope.client(words.next("the name of a client"))
    return load._replace(process=name)


_OPTIONS: Final[dict[str, Callable[[Scope, Words, Load], Load]]] = {
    "rate": _rate,
    "from": lambda scope, words, load: load._replace(start_us=words.time()),
    "until": lambda scope, words, load: load._replace(end_us=words.time()),
    "mix": _mix,
    "wait": _wait,
    "busy": _busy,
    "timeout": lambda scope, words, load: load._replace(timeout_us=words.positive_time()),
    "retry": lambda scope, words, load: load._replace(retry_us=words.time()),
    "lifetime": lambda scope, words, load: load._replace(lifetime_us=words.positive_time()),
    "password": _password,
    "cache": _cache,
    "lock": lambda scope, words, load: load._replace(lock_us=words.positive_time()),
    "register": partial(_calls, "register"),
    "counter": partial(_calls, "counter"),
    "as": _as,
    "resend": lambda scope, words, load: load._replace(resends=True),
}
