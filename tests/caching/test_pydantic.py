"""Models of pydantic are arguments and values."""

import datetime
import functools
import sys
import types

import pydantic
import pytest

from pyredis.caching import SerializationError, cached


class Line(pydantic.BaseModel, extra="allow"):
    cents: int = pydantic.Field(alias="price")
    note: str = pydantic.Field("", exclude=True)
    _seen: int = 0

    @pydantic.field_validator("cents")
    @classmethod
    def to_cents(cls, euros):
        return 100 * euros

    @functools.cached_property
    def label(self):
        return f"{self.cents} cents"


class Order[T](pydantic.BaseModel):
    lines: list[T]
    at: datetime.datetime | None = None
    link: pydantic.HttpUrl | None = None


class Numbers(pydantic.RootModel[list[int]]):
    pass


class Ranking(pydantic.RootModel[list[int]]):
    _source: str = "default"


OldUser = pydantic.create_model("User", __module__="version1")
NewUser = pydantic.create_model("User", __module__="version2")


class Login(pydantic.BaseModel):
    password: pydantic.SecretStr


def echo(value) -> Order[Line] | Numbers | Login:
    return value


def order():
    line = Line(price=3, note="gift", wrapping="red")
    line._seen = 1
    return Order[Line](lines=[line], at="2000-01-01T12:00+02:00", link="https://example.org/a")


@pytest.mark.parametrize("value", [order(), Order(lines=[1]), Numbers([1]), order().model_dump()])
def test_a_model_comes_back_as_it_went_in(manual, value):
    (cache, _), (other, _) = manual(), manual()
    copies = [cached(one)(echo)(value) for one in (cache, other)]
    assert copies == [value, value]
    assert list(map(type, copies)) == [type(value)] * 2
    assert other.stats == {"hits": 1}


def test_a_model_keeps_what_a_dump_leaves_out_and_is_not_validated_again(manual):
    function, value = cached(manual()[0])(echo), order()
    key = function.key(value)
    assert value.lines[0].label == "300 cents"
    copy = function(value)
    [line] = copy.lines
    assert (line.cents, line.note, line.wrapping, line._seen) == (300, "gift", "red", 1)
    assert copy.model_dump_json(exclude_unset=True) == value.model_dump_json(exclude_unset=True)
    assert function.key(value) == key


def test_models_that_differ_only_in_what_was_set_share_an_entry_but_not_the_result(manual):
    dump = cached(manual()[0], name="dump")(lambda model: model.model_dump(exclude_unset=True))
    unset, given = Order(lines=[]), Order(lines=[], at=None)
    assert (dump(unset), dump(given)) == ({"lines": []}, {"lines": [], "at": None})
    assert dump.key(unset) == dump.key(given) != dump.key(Order(lines=[1]))


def test_a_secret_reaches_neither_a_key_nor_a_value(manual):
    (cache, _), login = manual(), Login(password="secret")
    with pytest.raises(TypeError, match="A SecretStr cannot be part of a cache key"):
        cached(cache)(echo)(login)
    with pytest.raises(SerializationError, match="a SecretStr is neither"):
        cache.set("k", login)


@pytest.mark.parametrize("wrap", [lambda user: user, lambda user: Order[list[user]] | None])
def test_generic_models_of_classes_with_one_name_stay_apart(manual, monkeypatch, wrap):
    for user in (OldUser, NewUser):
        monkeypatch.setitem(sys.modules, user.__module__, types.SimpleNamespace(User=user))
    kinds = [Order[wrap(user)] for user in (OldUser, NewUser)]
    cache, _ = manual(classes=kinds)
    empty = cached(cache, name="empty")(lambda kind: kind(lines=[]))
    assert empty.key(kinds[0]) != empty.key(kinds[1])
    assert empty.key(kinds[0](lines=[])) != empty.key(kinds[1](lines=[]))
    assert [type(empty(kind)) for kind in kinds * 2] == kinds * 2


def test_a_root_model_keeps_its_private_attributes(manual):
    ranking = Ranking([1])
    ranking._source = "votes"
    copy = manual(classes=[Ranking])[0].get("k", lambda: ranking)
    assert (copy, copy._source) == (ranking, "votes")


@pytest.mark.parametrize("wrap", [lambda kind: kind, lambda kind: Order[kind]])
def test_a_class_from_a_factory_cannot_pass_for_another_of_its_name(manual, wrap):
    schema = cached(manual()[0], name="schema")(lambda kind: kind.model_json_schema())
    assert schema(wrap(Line)) == wrap(Line).model_json_schema()
    with pytest.raises(TypeError, match="Line is not the class that its module has"):
        schema(wrap(pydantic.create_model("Line", __module__=__name__, color=str)))
