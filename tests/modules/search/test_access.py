"""A user reaches an index only if they may read all keys with its prefixes."""

import pytest

from tests.modules.search.library import is_error, send
from tests.support import EngineClient, ReplyError, new_client


def new_guest(rules: str) -> EngineClient:
    """Return a restricted client of a server with the indexes ``pay`` and ``news``."""
    admin = new_client()
    for request in (
        "FT.CREATE pay PREFIX 2 pay:a pay:b SCHEMA grade TAG",
        "FT.CREATE news PREFIX 1 news: SCHEMA topic TAG",
        "FT.ALIASADD wages pay",
        "HMSET pay:a1 grade high",
        f"ACL SETUSER guest on nopass +@search +eval {rules}",
    ):
        assert send(admin, request) == b"OK"
    guest = admin.another()
    guest("AUTH", "guest", "any")
    return guest


@pytest.mark.parametrize(
    "request_text",
    [
        "FT.SEARCH pay *",
        "FT.SEARCH wages *",
        "FT.AGGREGATE pay *",
        "FT.TAGVALS pay grade",
        "FT.GET pay pay:a1",
        "FT.MGET pay pay:a1",
        "FT.INFO pay",
        "FT.ALTER pay SCHEMA ADD amount NUMERIC",
        "FT.DROPINDEX pay",
        "FT.DROP pay",
        "FT.ALIASADD mine pay",
        "FT.ALIASUPDATE wages news",
        "FT.ALIASDEL wages",
        "FT.ALIASLIST pay",
        "FT.CREATE wages PREFIX 1 news: SCHEMA topic TAG",
        # The size of this index would answer any question about the forbidden keys.
        "FT.CREATE probe PREFIX 1 pay: FILTER @amount>5000 SCHEMA grade TAG",
        """EVAL "return redis.call('FT.SEARCH', 'pay', '*')" 0""",
    ],
)
def test_each_use_of_an_index_needs_its_prefixes(request_text: str) -> None:
    assert is_error(send(new_guest("~news:*"), request_text), "NOPERM")
    assert not isinstance(send(new_guest("~news:* ~pay:*"), request_text), ReplyError)


@pytest.mark.parametrize("rules", ["%R~*", "~p?y*", "~pay:[ab]*", "~pay:a* '(+@search ~pay:b*)'"])
def test_patterns_that_cover_the_prefixes_suffice(rules: str) -> None:
    assert send(new_guest(rules), "FT.SEARCH pay * NOCONTENT") == [1, b"pay:a1"]


@pytest.mark.parametrize(
    "rules", ["~pay:a*", "~pay:?", "~*[ab]", "~pay:[ab*", "%W~pay:*", "'(+get ~pay:*)'"]
)
def test_patterns_that_miss_a_possible_key_do_not_suffice(rules: str) -> None:
    assert is_error(send(new_guest(rules), "FT.SEARCH pay *"), "NOPERM")


def test_a_user_deletes_only_writable_keys() -> None:
    guest = new_guest("%R~pay:*")
    assert is_error(send(guest, "FT.DROPINDEX pay DD"), "NOPERM")
    assert send(guest, "FT.SEARCH pay * NOCONTENT") == [1, b"pay:a1"]
