"""A value comes back as it went in, or is refused."""

import builtins
import collections
import dataclasses
import datetime
import enum
import functools
import ipaddress
import json
import pathlib
import sys
import typing
import zoneinfo

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pyredis.caching import Cache, SerializationError, cached
from pyredis.caching.values import Json


@dataclasses.dataclass(frozen=True, slots=True)
class Row:
    content: object


@dataclasses.dataclass
class Open:
    number: int


class Slotted(Open):
    __slots__ = ("other",)


@dataclasses.dataclass
class Items(list):
    number: int


class Pair(typing.NamedTuple):
    left: object
    right: object


class Color(enum.IntEnum):
    RED = 1


values = Json([Row, Open, Slotted, Items, Pair, Color])
ZONES = st.sampled_from([None, datetime.UTC, datetime.timezone(datetime.timedelta(hours=-3.5))])
KEYS = st.one_of(
    *(
        st.none(),
        st.booleans(),
        st.integers(),
        st.sampled_from(["", "1", "é"]),
        st.binary(max_size=3),
    ),
    *(st.just("$type"), st.just(Color.RED), st.dates(), st.timedeltas(), st.uuids()),
)
VALUES = st.recursive(
    KEYS | st.floats() | st.decimals() | st.datetimes(timezones=ZONES) | st.times(timezones=ZONES),
    lambda inner: st.one_of(
        *(st.lists(inner), st.tuples(inner), st.dictionaries(KEYS, inner)),
        *(st.sets(KEYS, max_size=1), st.builds(Row, inner), st.builds(Pair, inner, inner)),
    ),
    max_leaves=6,
)


@settings(max_examples=40)
@given(VALUES)
def test_value_comes_back_with_its_types(value):
    assert repr(values.loads(values.dumps(value))) == repr(value)


@pytest.mark.skipif("UTC" not in zoneinfo.available_timezones(), reason="no time zone database")
def test_time_keeps_its_zone():
    value = datetime.datetime(2000, 10, 29, 2, 30, fold=1, tzinfo=zoneinfo.ZoneInfo("UTC"))
    assert repr(values.loads(values.dumps(value))) == repr(value)


def test_fixed_offset_keeps_its_name():
    zone = datetime.timezone(datetime.timedelta(hours=1), "CET")
    assert values.loads(values.dumps(datetime.time(tzinfo=zone))).tzname() == "CET"


def test_plain_data_is_plain_json():
    value = {"id": 7, "names": ["é", None, True, 1.5]}
    assert json.loads(values.dumps(value)) == value
    assert values.loads(values.dumps({1: "a", "1": "b"})) == {1: "a", "1": "b"}


def test_value_that_would_change_is_refused():
    extended, slotted = Open(1), Slotted(1)
    extended.other = slotted.other = 2
    with_more_state = extended, slotted, Items(1), collections.OrderedDict(), collections.Counter()
    for value in (*with_more_state, [object()]):
        with pytest.raises(
            TypeError,
            match=r"neither plain data nor|\.other is set, but is not a field|is also a list",
        ):
            values.dumps(value)


@pytest.mark.parametrize("name", ["os:system", "subprocess:Popen", "this:s", f"{__name__}:Row"])
def test_only_known_classes_with_the_same_fields_are_made(name, capsys):
    with pytest.raises(TypeError, match="not among the cache's classes, or has other fields"):
        values.loads(json.dumps({"$type": name, "value": {"args": "true"}}))
    assert capsys.readouterr().out == ""


@pytest.mark.parametrize("value", [Row(1), Pair(1, 2), Color.RED])
def test_a_class_must_be_listed(value):
    with pytest.raises(TypeError, match="not among the cache's classes"):
        Json().loads(values.dumps([value]))
    with pytest.raises(TypeError, match=rf"pass classes=\[{type(value).__name__}\]"):
        Json().dumps([value])


def test_a_cache_makes_only_its_own_classes(pyredis_server):
    client = pyredis_server.client()
    listing, other = (Cache(client, classes=c, timeout=60) for c in ([Row], []))
    assert listing.get("k", lambda: Row(1)) == listing.get("k") == Row(1)
    assert other.get("k", lambda: "loaded") == "loaded"


@dataclasses.dataclass(frozen=True)
class Page[T]:
    items: list[T]
    color: typing.Literal[Color.RED] = Color.RED

    @functools.cached_property
    def size(self):
        return len(self.items)


class Extra(typing.TypedDict):
    pair: Pair | None


type Result = dict[str, Page[Row] | Extra]


def test_classes_are_found_in_the_return_annotation(manual):
    cache, _ = manual()

    @cached(cache, name="f")
    def function(unlisted: NotDefined, opened: Open | None = None) -> Result:  # noqa: F821
        return opened or {"page": Page[Row]([Row(1)]), "extra": {"pair": Pair(1, 2)}}

    assert function(1) == function(1) == {"page": Page([Row(1)]), "extra": {"pair": Pair(1, 2)}}
    assert cache.stats["loads"] == 1
    with pytest.raises(SerializationError, match=r"classes=\[Open\].*return annotation"):
        function(1, Open(1))


def test_an_argument_keeps_its_key_when_a_cached_property_is_read(manual):
    cache, _ = manual()
    size, page = cached(cache, name="size")(lambda page: page.size), Page[int]([1, 2])
    assert (size(page), size(page), cache.stats["loads"]) == (2, 2, 1)
    opened = Open(1)
    opened.other = 2
    with pytest.raises(TypeError, match=r"since Open\.other is set, but is not a field; pass key="):
        size(opened)


def test_paths_and_addresses_are_arguments_and_values(manual):
    cache, _ = manual()
    echo = cached(cache, name="echo")(lambda value: value)
    kinds = pathlib.Path, pathlib.PurePosixPath, pathlib.PureWindowsPath, str
    for value in [*(kind("a/b") for kind in kinds), *map(ipaddress.ip_address, ["::1", "0.0.0.1"])]:
        assert repr([echo(value), echo(value)]) == repr([value, value])
    assert cache.stats["loads"] == 6
    assert echo.key(pathlib.Path("a")) == echo.key(pathlib.PurePath("a")) != echo.key("a")


@pytest.mark.skipif(sys.version_info < (3, 15), reason="frozendict came with Python 3.15")
def test_frozendict_shares_the_entry_of_a_dict_but_not_the_result(manual):
    echo = cached(manual()[0], name="echo")(lambda value: value)
    frozen = builtins.frozendict({"a": 1, (2,): 3})
    for value in (frozen, frozen, dict(frozen)):
        assert repr(echo(value)) == repr(value)
    assert echo.key(frozen) == echo.key(dict(frozen))
