"""Cache-aside with leases: on a miss, one caller loads the value while the others wait.

A loader always runs in its caller's thread or task, during the call. Anywhere else, it could see
other thread-local state or changed variables, and store a value that belongs to another key.
"""

import random
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Any

from pyredis.caching import clock, scripts
from pyredis.caching.backend import NotSentError
from pyredis.caching.errors import OverloadError, SerializationError, UnavailableError
from pyredis.caching.logic import Logic
from pyredis.caching.policy import Lifetimes, Options, milliseconds
from pyredis.caching.request import BULK, Request, Verdict, callers, new_token
from pyredis.caching.steps import INTERRUPTIONS, POLL, Driver, Steps, log

Loader = Callable[[], Any]
BulkLoader = Callable[[list[str]], Any]
_Load = Callable[[list[str]], Steps[Mapping[str, Any]]]  # either of them, as steps


class Reading[D: Driver](Logic[D]):
    """The methods of a cache that return values."""

    def _get(self, request: Request, loader: Loader | None, default: Any = None) -> Steps[Any]:
        def load(_: list[str]) -> Steps[Mapping[str, Any]]:
            assert loader is not None
            return {request.name: (yield from self._call_loader(loader))}

        if not (loader is None or callable(loader)):
            raise TypeError(f"A loader must be callable, not {type(loader).__name__}.")
        found = yield from self._values([request], None if loader is None else load, is_bulk=False)
        return found.get(request.name, default)

    def _get_many(
        self, keys: Iterable[str], loader: BulkLoader | None, options: Options
    ) -> Steps[dict[str, Any]]:
        def load(keys: list[str]) -> Steps[Mapping[str, Any]]:
            assert loader is not None
            loaded = yield from self._call_loader(partial(loader, keys[:]))
            if not all(isinstance(key, str) for key in loaded):  # or each value would be None
                raise TypeError("The keys that a loader returns must be strings, as those it gets.")
            return {key: loaded.get(key) for key in keys}

        if isinstance(keys, str) or not (loader is None or callable(loader)):
            raise TypeError("get_many needs a list of keys, and a function of such a list or None.")
        terms = self._terms(options)
        requests = [self._request(key, terms) for key in dict.fromkeys(keys)]
        return self._values(requests, None if loader is None else load, is_bulk=True)

    def _values(
        self, requests: Sequence[Request], load: _Load | None, *, is_bulk: bool
    ) -> Steps[dict[str, Any]]:
        """Return the values that are found or loaded, by key."""
        yield from self._fetch(requests, load, is_bulk=is_bulk)
        found, damaged = {}, []
        for each in requests:
            try:
                if each.data is not None:
                    found[each.name] = self._decode(each.data)
            except SerializationError:  # for example, stored by another version of the program
                if each.is_repeated:
                    raise
                damaged.append(each.repeated())
        if not damaged:
            return found
        with suppress(UnavailableError):
            yield from self._changes.delete_all([each.key for each in damaged])
        found |= yield from self._values(damaged, load, is_bulk=is_bulk)
        return {each.name: found[each.name] for each in requests if each.name in found}

    def _fetch(
        self, requests: Sequence[Request], load: _Load | None, *, is_bulk: bool
    ) -> Steps[None]:
        """Give the requests their data: from the second tier, Redis, the queue or the loader."""
        yield from self._changes.keep_time()
        if self._local_size:
            yield from self._tier.catch_up()
            for each in requests:
                each.data = self._tier.get(each.key, each.demands)
                if each.data is not None:
                    self._count(each, "local_hits")
        if is_bulk or load is None:  # Without tokens, one command can read many keys.
            yield from self._read(_open(requests))
        if load is None:  # a value must not expire while its write is queued
            yield from self._take_queued(_open(requests))
        else:
            yield from self._load_or_wait(_open(requests), load, is_bulk=is_bulk)

    def _load_or_wait(self, requests: list[Request], load: _Load, *, is_bulk: bool) -> Steps[None]:
        """The loader gets the keys that nobody else is loading."""
        for each in requests:
            each.token = BULK + new_token() if is_bulk else new_token()
        while requests:
            yield from self._read(requests)
            if not (requests := _open(requests)):
                return
            own = [each for each in requests if each.verdict is not Verdict.WAIT]
            try:
                if own and not is_bulk and own[0].verdict is Verdict.PASS:
                    yield from self._load_locally(own[0], load)
                elif own:
                    yield from self._load_and_store(own, load)
                if requests := _open(requests):
                    yield from self._pause(requests[0])
            except Exception as error:
                if not self._fall_back(_open(own) or requests, error):
                    raise
                requests = _open(requests)

    # Asking Redis

    def _read(self, requests: Sequence[Request]) -> Steps[None]:
        """Give each request a verdict. Without Redis, or for a foreign key, it is PASS."""
        try:
            unread = requests
            while unread:
                unread = yield from self._try_to_read(unread)
        except INTERRUPTIONS:
            for each in requests:
                self._changes.release_later(each.key, each.token)
            raise

    def _try_to_read(self, requests: Sequence[Request]) -> Steps[list[Request]]:
        """Return the requests that must read again, since a tag of their value has changed."""
        sent = {}
        for each in requests:
            if each.key in self._changes.outdated and not (
                yield from self._changes.catch_up(each.key)
            ):
                self._bypass(each)
                continue
            sent[each.key] = each
            if each.token:  # Another caller can learn of the lease before the reply is here.
                self._leased_loads[each.token] = each.own
        slots = {key: self._tier.reserve(key) for key in sent}
        groups = [(key,) for key in sent] if requests[0].token else self._backend.batches(sent)
        calls = [(keys, sent[keys[0]].read_arguments()) for keys in groups]
        results = yield from self._backend.run_each(scripts.READ, calls)
        tagged = {}
        for (keys, _), result in zip(calls, results, strict=True):
            replies = result if isinstance(result, list) else [result] * len(keys)
            for key, reply in zip(keys, replies, strict=True):
                each = sent[key]
                if isinstance(reply, UnavailableError):
                    self._bypass(each, may_have_lease=not isinstance(reply, NotSentError))
                elif reply == scripts.FOREIGN:
                    self._log_foreign(key)
                    self._bypass(each)
                elif (entry := scripts.parse_read(reply)).tags:
                    each.verdict = Verdict(entry.verdict)
                    tagged[each] = entry
                else:
                    self._accept(each, entry)
                    self._tier.fill(slots[key], entry, each.demands)
        return (yield from self._accept_tagged(tagged)) if tagged else []

    def _accept_tagged(self, entries: Mapping[Request, scripts.Entry]) -> Steps[list[Request]]:
        recorded = {request.key: entry.tags for request, entry in entries.items()}
        are_current = yield from self._tags.check(recorded)
        for request, entry in entries.items():
            if request.key not in are_current:
                self._bypass(request)
            elif are_current[request.key]:
                self._accept(request, entry)
        return [request for request in entries if are_current.get(request.key) is False]

    def _accept(self, request: Request, entry: scripts.Entry) -> None:
        request.verdict = verdict = Verdict(entry.verdict)
        if verdict in (Verdict.HIT, Verdict.STALE):
            request.data = entry.data
            self._count(request, "hits" if entry.left_ms > 0 else "stale_hits")
            return
        self._count(request, "misses")
        if not request.token:
            return
        may_replace_error = entry.left_ms + milliseconds(request.policy.stale_if_error) > 0
        request.fallback = entry.data if may_replace_error or verdict is Verdict.REFRESH else None
        request.awaited = entry.name if verdict is Verdict.WAIT else b""
        request.generation = b"" if verdict is Verdict.WAIT else entry.name
        request.outcome = self._leased_loads.get(request.awaited.decode(), request.outcome)
        must_not_wait = callers.get() or request.waited >= request.policy.wait
        # In the first case, that loader or writer waits for this very read.
        if request.outcome in callers.get() or (request.awaits_bulk and must_not_wait):
            request.verdict = Verdict.NESTED
            request.outcome = None

    def _bypass(self, request: Request, *, may_have_lease: bool = False) -> None:
        if may_have_lease or request.has_lease:
            self._changes.release_later(request.key, request.token)
        request.verdict = Verdict.PASS
        request.awaited = b""
        self._count(request, "misses")
        if request.token:
            self._stats.count("bypassed")

    def _pause(self, request: Request) -> Steps[None]:
        """Sleep before polling again for another caller's result, with backoff and jitter."""
        waited = request.waited
        if waited >= request.policy.wait and not request.awaits_bulk:
            self._stats.count("rejected")
            raise OverloadError(
                f"No value for {request.key.decode()!r} arrived in {request.policy.wait:g} s."
            )
        delay = min(0.01 + waited / 2, POLL) * random.uniform(0.5, 1)
        yield partial(self._driver.sleep, delay)

    # Loading

    def _call_loader(self, loader: Loader) -> Steps[Any]:
        if self._misses and not self._misses.take():
            self._stats.count("rejected")
            raise OverloadError(f"The limit of {self._max_misses:g} misses a second is reached.")
        self._stats.count("loads")
        return (yield loader)

    def _load_and_store(self, requests: Sequence[Request], load: _Load) -> Steps[None]:
        """Give each request its data, and store that of those which have the lease."""
        leased = [each for each in requests if each.has_lease]
        started = clock.now()
        with self._leased(leased):
            try:
                if leased:
                    yield from self._backend.check_origin(leased[0].key, leased[0].token)
                    yield from self._note_tags(leased)
                values = yield from self._take_queued(requests)
                for each in _open(requests):
                    if each.verdict is Verdict.PASS:
                        each.data = each.shared()
                if needed := _open(requests):
                    values.update((yield from load([each.name for each in needed])))
                encoded = [self._encode(values[each.name]) for each in needed]
                lifetimes = [each.policy.lifetimes_ms(values[each.name]) for each in leased]
            except Exception as error:
                for each in leased:
                    each.own.error = error
                yield from self._release(leased, "failed", error)
                raise
            for each, data in zip(needed, encoded, strict=True):
                each.data = data
            for each in leased:
                each.own.data = each.data
            yield from self._store(leased, lifetimes, clock.now() - started)

    def _note_tags(self, requests: Sequence[Request]) -> Steps[None]:
        """Note the versions that the tags have before the load."""
        if tags := requests[0].policy.tags:
            recorded = (yield from self._tags.versions(tags)).record(tags)
            for each in requests:
                if recorded is None:  # the value could not be invalidated, so it is not stored
                    each.generation = b""
                each.tags = recorded or ""

    def _take_queued(self, requests: Sequence[Request]) -> Steps[dict[str, Any]]:
        """Give requests the value of their last queued write, and return these; None is deleted.

        The source does not have such a value yet, so the loader would return an older one. Also a
        reader without a lease must ask: a full server refuses the lease, but still has the queue.
        """
        writes = {}
        if requests:
            with suppress(UnavailableError):  # ``drain`` removes what is loaded in the meantime
                writes = yield from self._queue.latest([each.name for each in requests])
        values = {key: None if data is None else self._decode(data) for key, data in writes.items()}
        for each in requests:
            if each.name in values:
                each.data = self._encode(values[each.name])
        return values

    def _store(
        self, requests: Sequence[Request], lifetimes: Sequence[Lifetimes], cost: float
    ) -> Steps[None]:
        """Store the loaded values that should and can be, and end all the leases."""
        calls = {}
        for each, times in zip(requests, lifetimes, strict=True):
            if each.generation and times.fresh_ms:
                entry = each.data, each.tags, each.variant, milliseconds(cost), *times
                calls[each] = [each.key], ("loader", each.generation, *entry)
        replies = yield from self._backend.run_each(scripts.STORE, list(calls.values()))
        stored = {each for each, reply in zip(calls, replies, strict=True) if reply in (0, 1)}
        yield from self._release([each for each in requests if each not in stored], "uncached")

    def _release(
        self, requests: Sequence[Request], reason: str, error: Exception | None = None
    ) -> Steps[None]:
        calls = []
        for each in requests:
            pause = self._backend.retry_after if error and _allows_stale(each, error) else 0
            calls.append(([each.key], (each.token, reason, milliseconds(pause))))
        replies = yield from self._backend.run_each(scripts.RELEASE, calls)
        for each, reply in zip(requests, replies, strict=True):
            if isinstance(reply, UnavailableError):
                self._changes.release_later(each.key, each.token)

    def _load_locally(self, request: Request, load: _Load) -> Steps[None]:
        """Share one load among concurrent callers in this process, and do not store it.

        That is for when Redis is unavailable, or the awaited load has stored nothing. The outcome
        of a load in another process cannot be shared, and taking the lease in turn takes too long.
        """
        if (yield from self._take_queued([request])):
            return
        own = request.own
        # With another client, two callers' keys can be equal here and differ in Redis.
        name = request.key, request.variant if self._backend.is_plain else request.token
        while (shared := request.shared()) is None:
            earlier = request.outcome
            outcome = (earlier and earlier.successor) or self._local_loads.setdefault(name, own)
            if earlier and earlier.has_ended:
                earlier.successor = outcome
            if outcome is own or outcome in callers.get():  # that loader waits for this very read
                break
            request.outcome = outcome
            while not outcome.has_ended:
                yield from self._pause(request)
        else:
            request.data = shared
            return
        own.begin(has_lease=False)
        callers.set(callers.get() | {own})
        try:
            loaded = yield from load([request.name])
            own.data = request.data = self._encode(loaded[request.name])
        except Exception as error:
            own.error = error
            raise
        finally:
            callers.set(callers.get() - {own})
            if outcome is own:
                del self._local_loads[name]
            own.has_ended = True

    def _fall_back(self, requests: Sequence[Request], error: Exception) -> bool:
        """Give the requests their stale values in place of an error, if all may have one."""
        if not requests or not all(
            each.fallback is not None and _allows_stale(each, error) for each in requests
        ):
            return False
        log.warning("Serving a stale value for %r: %r", requests[0].key.decode(), error)
        for each in requests:
            each.data = each.fallback
            self._stats.count("fallbacks")
        return True

    def _count(self, request: Request, event: str) -> None:
        if not request.is_counted:
            request.is_counted = True
            self._stats.count(event)


def _open(requests: Iterable[Request]) -> list[Request]:
    return [each for each in requests if each.data is None]


def _allows_stale(request: Request, error: Exception) -> bool:
    """Return whether a stale value may replace an error. An unserializable value is a bug."""
    is_covered = request.verdict is Verdict.REFRESH or isinstance(
        error, (OverloadError, request.policy.stale_on)
    )
    return is_covered and not isinstance(error, SerializationError)
