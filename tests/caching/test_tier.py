"""The second tier, with a subscription whose every event the test supplies."""

import types

import pytest
from redis import exceptions

from pyredis.caching.runtime import ThreadFuture, Threads
from pyredis.caching.tier import TRUST_S, LocalTier

SILENCE = None
PONG = [b"pong", b""]
BROKEN = exceptions.ConnectionError("broken")


class Rig(Threads):
    """A tier of two values that live for 10 seconds. It is also all that the tier uses."""

    retry_after = 2
    key_prefix = b""

    def __init__(self, clock, monkeypatch):
        self.clock, self.runtime, self.client = clock, self, self
        self.tier = LocalTier(self, b"cache", 2, 10)
        self.nodes, self.sent, self.started, self.listeners = ["first"], [], [], []
        self.real_time = 0
        monkeypatch.setattr("pyredis.caching.clock.real", lambda: self.real_time)
        monkeypatch.setattr("pyredis.caching.clients.pool_of", lambda client, node: node)
        monkeypatch.setattr("pyredis.caching.clients.new_connection", lambda *_: self)

    async def run(self, script, keys):
        return self.key_prefix + keys[0]

    def primaries(self):
        return self.nodes

    def background_context(self):
        return None

    def start(self, job, context):
        self.started.append((job, ThreadFuture()))
        return self.started[-1][1]

    @types.coroutine
    def receive(self, connection, seconds):
        return (yield)

    def connect(self):
        self.sent.append("connect")

    def disconnect(self):
        self.sent.append("disconnect")

    def send_command(self, *command):
        self.sent.append(" ".join(map(str, command)))

    def read_response(self):
        return 7

    def read(self, keys, fresh_for=100):
        """Do what a cache does when Redis answers with a hit."""
        for key in keys:
            if slot := self.tier.reserve(key):
                self.tier.fill(slot, b"v", (), fresh_for)

    def held(self):
        return "".join(key for key in "abc" if self.tier.get(key, ()))

    def subscribe(self, *events):
        job, future = self.started.pop(0)
        self.listeners.append((job(), future))
        for event in (None, *events):
            self.deliver(event)

    def deliver(self, event):
        """Pass a message or an error to the last listener, and run it until it waits or ends."""
        listener, future = self.listeners[-1]
        try:
            listener.throw(event) if isinstance(event, Exception) else listener.send(event)
        except StopIteration:
            self.listeners.pop()
            future.set_result(None)


@pytest.fixture
def idle_rig(clock, monkeypatch):
    return Rig(clock, monkeypatch)


@pytest.fixture
def rig(idle_rig):
    idle_rig.read("a")
    idle_rig.subscribe(PONG)
    idle_rig.sent.clear()
    return idle_rig


def test_values_are_kept_only_after_the_first_reply_to_a_ping(idle_rig):
    rig = idle_rig
    rig.read("ab")
    assert (rig.held(), len(rig.started)) == ("", 1)
    rig.subscribe()
    assert rig.sent == [
        "connect",
        "CLIENT ID",
        "CLIENT TRACKING ON REDIRECT 7 BCAST PREFIX b'cache:' PREFIX b'cache@'",
        "SUBSCRIBE __redis__:invalidate",
        "PING",
    ]
    rig.read("a")
    rig.deliver(PONG)
    rig.read("b")
    assert (rig.held(), rig.started) == ("b", [])


def test_tier_stays_off_if_keys_have_other_names_in_redis(idle_rig, caplog):
    idle_rig.key_prefix = b"deployment/"
    idle_rig.read("a")
    idle_rig.subscribe()
    idle_rig.read("a")
    assert (idle_rig.held(), "changes the names of keys" in caplog.text) == ("", True)


def test_values_are_served_only_shortly_after_a_ping_that_was_answered(rig):
    rig.read("a")
    rig.real_time = TRUST_S - 0.001
    assert rig.held() == "a"
    rig.deliver(SILENCE)
    rig.real_time = TRUST_S
    assert (rig.held(), rig.sent) == ("", ["PING"])
    rig.deliver(PONG)
    assert rig.held() == "a"


def test_a_late_reply_vouches_only_for_the_time_of_its_ping(rig):
    rig.read("a")
    rig.real_time = 1
    rig.deliver(SILENCE)
    rig.real_time = 2
    rig.deliver(PONG)
    assert rig.held() == ""


@pytest.mark.parametrize(("fresh_for", "lifetime"), [(3, 3), (100, 10)])
def test_value_outlives_neither_its_own_ttl_nor_that_of_the_tier(rig, clock, fresh_for, lifetime):
    slot = rig.tier.reserve("a")
    clock.now = 1  # the time that the reply took counts
    rig.tier.fill(slot, b"v", (), fresh_for)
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
    rig.deliver([b"pong", b""])
    assert rig.held() == "ab"
    rig.deliver([b"message", b"__redis__:invalidate", ["a", "c"]])
    assert rig.held() == "b"
    rig.deliver([b"message", b"__redis__:invalidate", None])
    assert (rig.held(), rig.sent) == ("", [])


def test_lost_subscription_empties_the_tier_until_the_next_one(rig, clock, caplog):
    rig.read("a")
    rig.deliver(BROKEN)
    assert (rig.held(), rig.sent) == ("", ["disconnect"])
    assert caplog.messages == ["The second tier is off until it can subscribe again: broken"]
    clock.now = 1.999
    rig.read("a")
    assert (rig.held(), rig.started) == ("", [])
    clock.now = 2
    rig.read("a")
    rig.subscribe(PONG)
    rig.read("b")
    assert rig.held() == "b"


def test_connection_is_dead_if_a_ping_gets_no_reply(rig):
    for rig.real_time in (1, 3, 3.1, 3.2):
        assert rig.listeners
        rig.deliver(SILENCE)
    assert (rig.listeners, rig.sent) == ([], ["PING", "disconnect"])


def test_values_are_kept_only_while_all_primaries_are_heard(rig):
    rig.read("a")
    rig.nodes.append("second")
    rig.read("b")
    assert rig.held() == ""
    rig.subscribe(PONG)
    rig.read("b")
    assert rig.held() == "b"
    rig.deliver(BROKEN)
    rig.read("b")
    assert rig.held() == ""


def test_value_from_a_primary_that_the_read_has_discovered_is_not_kept(rig):
    slot = rig.tier.reserve("a")
    rig.nodes.append("second")
    rig.tier.fill(slot, b"v", (), 100)
    assert (rig.held(), len(rig.started)) == ("", 1)


@pytest.mark.parametrize("last_event", [SILENCE, BROKEN])
def test_tier_that_is_reset_ends_its_listener_quietly_and_starts_again(rig, caplog, last_event):
    rig.read("a")
    rig.tier.reset()
    rig.deliver(last_event)
    assert (rig.held(), rig.sent, rig.listeners, caplog.messages) == ("", ["disconnect"], [], [])
    rig.read("a")
    rig.subscribe(PONG)
    rig.read("a")
    assert rig.held() == "a"
