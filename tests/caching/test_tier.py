"""The second tier, with a subscription whose every event the test supplies."""

import pytest
from redis import exceptions

from pyredis.caching.scripts import Entry
from pyredis.caching.tier import LocalTier
from tests.caching.doubles import ManualDriver

SILENCE = exceptions.TimeoutError("silence")
BROKEN = exceptions.ConnectionError("broken")


def hit(seconds):
    return Entry(b"hit", seconds * 1000, b"", b"", b"v")


class Rig:
    """A tier of two values that live for 10 seconds. It is also the backend and the connection."""

    retry_after = 2
    key_prefix = b""

    def __init__(self, clock, size=2):
        self.driver = ManualDriver(clock)
        self.tier = LocalTier(self, self.driver, b"cache:", size, 10)
        self.nodes, self.sent, self.listeners = ["first"], [], []

    def node_of(self, key):
        return self.nodes[0]

    def run(self, script, keys):
        return (yield lambda: self.key_prefix + keys[0])

    def primaries(self):
        return self.nodes

    def new_connection(self, node, timeout):
        self.sent.append(f"to {node} within {timeout:g} s")
        return self

    def connect(self):
        self.sent.append("connect")

    def disconnect(self):
        self.sent.append("disconnect")

    def send_command(self, *command):
        self.sent.append(" ".join(map(str, command)))

    def read_response(self, disconnect_on_error=True):
        return 7 if disconnect_on_error else Rig.WAITING

    WAITING = object()

    def read(self, keys, fresh_for=100):
        """Do what a cache does when Redis answers with a hit."""
        for key in keys:
            self.tier.fill(self.tier.reserve(key), hit(fresh_for), ())

    def held(self):
        return "".join(key for key in "abc" if self.tier.get(key, ()))

    def subscribe(self):
        self.listeners.append(self.driver.background.pop(0))
        self.receive(None)

    def receive(self, event):
        """Pass a message or an error to the last listener, and run it until it waits or ends."""
        listener = self.listeners[-1]
        resume = listener.throw if isinstance(event, Exception) else listener.send
        try:
            while (event := resume(event)()) is not Rig.WAITING:
                resume = listener.send
        except StopIteration:
            self.listeners.pop()


@pytest.fixture
def rig(clock):
    rig = Rig(clock)
    rig.read("a")
    rig.subscribe()
    rig.sent.clear()
    return rig


def test_values_are_kept_only_after_the_subscription_has_begun(clock):
    rig = Rig(clock)
    rig.read("ab")
    assert (rig.held(), len(rig.driver.background)) == ("", 1)
    rig.subscribe()
    assert rig.sent == [
        "to first within 1 s",
        "connect",
        "CLIENT ID",
        "CLIENT TRACKING ON REDIRECT 7 BCAST PREFIX b'cache:'",
        "SUBSCRIBE __redis__:invalidate",
    ]
    rig.read("b")
    assert (rig.held(), rig.driver.background) == ("b", [])


@pytest.mark.parametrize("other", [{"verdict": b"stale"}, {"verdict": b"refresh"}, {"tags": b"{}"}])
def test_only_a_hit_without_tags_is_kept(rig, other):
    rig.tier.fill(rig.tier.reserve("a"), hit(100)._replace(**other), ())
    assert rig.held() == ""


def test_tier_stays_off_if_keys_have_other_names_in_redis(clock, caplog):
    rig = Rig(clock)
    rig.key_prefix = b"deployment/"
    rig.read("a")
    rig.subscribe()
    rig.read("a")
    assert (rig.held(), "change the names of keys" in caplog.text) == ("", True)


def test_tier_without_a_size_does_not_subscribe(clock):
    rig = Rig(clock, size=0)
    rig.read("a")
    assert (rig.held(), rig.driver.background) == ("", [])


@pytest.mark.parametrize(("fresh_for", "lifetime"), [(3, 3), (100, 10)])
def test_value_outlives_neither_its_own_ttl_nor_that_of_the_tier(rig, clock, fresh_for, lifetime):
    slot = rig.tier.reserve("a")
    clock.now = 1  # the time that the reply took counts
    rig.tier.fill(slot, hit(fresh_for), ())
    clock.now = lifetime - 0.001
    assert rig.held() == "a"
    clock.now = lifetime
    assert rig.held() == ""


@pytest.mark.parametrize("use", [LocalTier.get, LocalTier.reserve])
def test_least_recently_used_value_is_evicted(rig, use):
    rig.read("ab")
    rig.tier.get("a", ()) if use is LocalTier.get else use(rig.tier, "a")
    rig.read("c")
    assert (rig.tier.get("b", ()), rig.tier.get("c", ())) == (None, b"v")


def test_value_that_is_read_again_gets_a_new_lifetime(rig, clock):
    rig.read("a")
    clock.now = 10
    rig.read("a")
    assert rig.held() == "a"


def test_messages_remove_some_keys_or_all(rig):
    rig.read("ab")
    rig.receive([b"pong", b""])
    assert rig.held() == "ab"
    rig.receive([b"message", b"__redis__:invalidate", ["a", "c"]])
    assert rig.held() == "b"
    rig.receive([b"message", b"__redis__:invalidate", None])
    assert (rig.held(), rig.sent) == ("", [])


def test_lost_subscription_empties_the_tier_until_the_next_one(rig, clock, caplog):
    rig.read("a")
    rig.receive(BROKEN)
    assert (rig.held(), rig.sent) == ("", ["disconnect"])
    assert caplog.messages == ["The second tier is off until it can subscribe again: broken"]
    clock.now = 1.999
    rig.read("a")
    assert (rig.held(), rig.driver.background) == ("", [])
    clock.now = 2
    rig.read("a")
    rig.subscribe()
    rig.read("b")
    assert rig.held() == "b"


def test_connection_is_dead_after_two_silences_in_a_row(rig):
    rig.read("a")
    for event in (SILENCE, [b"pong", b""], SILENCE):
        rig.receive(event)
    assert (rig.held(), rig.sent) == ("a", ["PING", "PING"])
    rig.receive(SILENCE)
    assert (rig.held(), rig.sent) == ("", ["PING", "PING", "disconnect"])


def test_each_attempt_to_reach_another_primary_empties_the_tier(rig):
    rig.nodes += ["second", "third"]
    rig.read("a")
    assert rig.held() == "a"
    rig.subscribe()
    assert rig.held() == ""
    rig.read("a")
    rig.new_connection = {}.__getitem__  # it fails
    rig.subscribe()
    assert (rig.held(), len(rig.listeners)) == ("", 2)


@pytest.mark.parametrize("answer", [[b"unsubscribe", b"__redis__:invalidate", 0], BROKEN])
def test_closed_tier_ends_its_listener_quietly_and_starts_no_other(rig, clock, caplog, answer):
    rig.driver.run(rig.tier.close())
    rig.receive(answer)
    clock.now = 100
    rig.read("a")
    assert rig.sent == ["UNSUBSCRIBE", "disconnect"]
    assert (rig.held(), rig.listeners, rig.driver.background, caplog.messages) == ("", [], [], [])
