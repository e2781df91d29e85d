"""An ACL user: its credentials, and the selectors that hold its permissions.

A user has any number of passwords, stored as hashes, or the *nopass* flag, which accepts every
password. Rules outside parentheses change the first selector, the root selector; each group of
rules in parentheses adds another. A request is allowed if a single selector allows all of it: the
permissions of different selectors are never combined.

Differs from Redis: quotes are significant inside parentheses, so a pattern that contains a quote is
printed quoted there. This lets the printed rules be parsed back.

Source: redis.io, "ACL" and "ACL SETUSER".
"""

import re
from collections.abc import Callable, Sequence
from functools import cache
from typing import TYPE_CHECKING, Any, Final

from pyredis.base.starting import importing
from pyredis.engine.acl.rules import (
    READ,
    Denial,
    KeyPermission,
    Matcher,
    RuleError,
    Selector,
    Vocabulary,
    key_permissions,
    quoted_word,
)
from pyredis.protocol.quoting import quote, split_args
from pyredis.protocol.specs.keys import FIRST

if TYPE_CHECKING:
    from pyredis.protocol.specs.registry import Entry

_HASH: Final = re.compile(rb"[0-9a-f]{64}\Z")
_BAD_HASH: Final = (
    "The password hash must be exactly 64 characters and contain only lowercase hexadecimal "
    "characters"
)
_NO_SUCH_PASSWORD: Final = "The password you are trying to remove from the user does not exist"
_NO_COMMAND: Final = Denial("command", 0)
_WEIGHTS: Final = {"command": 1, "database": 2, "key": 3, "channel": 4}


class UnmatchedParenthesis(RuleError):
    """A selector without a closing parenthesis. The message is the one ACL SETUSER gives."""


@cache
def _hash_functions() -> tuple[Callable[[bytes], Any], Callable[[bytes, bytes], bool]]:
    with importing():  # hashlib is imported only on first use, since it costs half a megabyte.
        from hashlib import sha256
        from hmac import compare_digest
    return sha256, compare_digest


def hash_password(password: bytes) -> bytes:
    """Return the stored form of a password: its SHA-256 digest in hexadecimal."""
    sha256, _ = _hash_functions()
    return bytes(sha256(password).hexdigest(), "ascii")


class User:
    """An ACL user. A new user is disabled and has no passwords and no command permissions."""

    __slots__ = (
        "_all_channels",
        "_line",
        "_tests",
        "_unrestricted",
        "_vocabulary",
        "enabled",
        "name",
        "nopass",
        "passwords",
        "sanitize_payload",
        "selectors",
    )

    def __init__(self, name: bytes, vocabulary: Vocabulary, *, all_channels: bool = False) -> None:
        """Create a user. With ``all_channels``, its new selectors allow every channel.

        That flag reflects the ``acl-pubsub-default`` directive.
        """
        self.name = name
        self._vocabulary = vocabulary
        self._all_channels = all_channels
        self.enabled = False
        self.nopass = False  # any password is accepted
        self.passwords: dict[bytes, None] = {}  # an ordered set of password hashes
        self.sanitize_payload = True  # RESTORE must validate payloads in depth
        self.selectors = [Selector(vocabulary, all_channels=all_channels)]
        self._unrestricted: bool | None = None  # cached; reset by every rule
        self._tests: dict[str, list[Matcher] | None] = {}  # a cache by command, reset by every rule
        self._line = b""  # the cached result of ``describe``, reset by every rule

    def copy(self, *, all_channels: bool) -> User:
        """Return an independent copy; ``all_channels`` is the default for its new selectors."""
        clone = User(self.name, self._vocabulary, all_channels=all_channels)
        clone.enabled = self.enabled
        clone.nopass = self.nopass
        clone.passwords = dict(self.passwords)
        clone.sanitize_payload = self.sanitize_payload
        clone.selectors = [selector.copy() for selector in self.selectors]
        return clone

    # Rules

    def apply(self, rule: bytes) -> None:
        """Apply one rule. If it is invalid, raise RuleError and leave the user unchanged."""
        if not rule:
            return
        self._unrestricted = None
        self._tests.clear()
        self._line = b""
        word = rule.lower()
        if word in (b"on", b"off"):
            self.enabled = word == b"on"
        elif word in (b"nopass", b"resetpass"):
            self.nopass = word == b"nopass"
            self.passwords.clear()
        elif word in (b"sanitize-payload", b"skip-sanitize-payload"):
            self.sanitize_payload = word == b"sanitize-payload"
        elif rule[:1] in (b">", b"#", b"<", b"!"):
            self._change_password(rule[:1], rule[1:])
        elif rule[:1] == b"(" and rule[-1:] == b")":
            self.selectors.append(self._new_selector(rule[1:-1]))
        elif word == b"clearselectors":
            del self.selectors[1:]
        elif word == b"reset":
            fresh = User(self.name, self._vocabulary, all_channels=self._all_channels)
            self.enabled = fresh.enabled
            self.nopass = fresh.nopass
            self.passwords = fresh.passwords
            self.sanitize_payload = fresh.sanitize_payload
            self.selectors = fresh.selectors
        else:
            self.selectors[0].apply(rule)

    def _change_password(self, sign: bytes, text: bytes) -> None:
        if sign in b"#!" and not _HASH.match(text):
            raise RuleError(_BAD_HASH)
        hashed = text if sign in b"#!" else hash_password(text)
        if sign in b">#":
            self.passwords[hashed] = None
            self.nopass = False
        elif hashed in self.passwords:
            del self.passwords[hashed]
        else:
            raise RuleError(_NO_SUCH_PASSWORD)

    def _new_selector(self, text: bytes) -> Selector:
        selector = Selector(self._vocabulary, all_channels=self._all_channels)
        try:
            rules = split_args(text)
        except ValueError:
            rules = []  # as in Redis, unbalanced quotes give an empty selector
        for rule in rules:
            selector.apply(rule)
        return selector

    # Printing

    def flags(self) -> list[bytes]:
        """Return the user's flags as ACL GETUSER lists them, such as ``on`` and ``nopass``."""
        flags = [b"on" if self.enabled else b"off"]
        if self.nopass:
            flags.append(b"nopass")
        flags.append(b"sanitize-payload" if self.sanitize_payload else b"skip-sanitize-payload")
        return flags

    def rules(self) -> list[bytes]:
        """Return the rules that recreate this user; each non-root selector is a single item."""
        root, *others = self.selectors
        return [
            *self.flags(),
            *(b"#" + hashed for hashed in self.passwords),
            *root.describe().split(b" "),
            *(
                b"(" + b" ".join(map(_inner_word, selector.describe().split(b" "))) + b")"
                for selector in others
            ),
        ]

    def describe(self) -> bytes:
        """Return the user's line in ACL LIST and in the ACL file."""
        if not self._line:
            self._line = b" ".join([b"user", self.name, *self.rules()])
        return self._line

    # Permission checks

    @property
    def unrestricted(self) -> bool:
        """Whether the user may run every request. Cached; O(selectors) after a change."""
        if self._unrestricted is None:
            self._unrestricted = any(selector.unrestricted for selector in self.selectors)
        return self._unrestricted

    def accepts(self, password: bytes) -> bool:
        """Return whether the user is enabled and the password valid. Compares in constant time."""
        if self.nopass or not self.enabled:
            return self.enabled
        _, compare_digest = _hash_functions()
        hashed = hash_password(password)
        matches = 0
        for own in self.passwords:
            matches += compare_digest(hashed, own)
        return matches > 0

    def _tests_for(self, entry: Entry) -> list[Matcher] | None:
        """Compile the user's rights for one command: see ``Selector.sufficient_test``.

        A request is allowed if one of the tests accepts all its keys. None allows every request.
        """
        found = [selector.sufficient_test(entry.spec) for selector in self.selectors]
        tests = (
            None if True in found else [denial for denial in found if not isinstance(denial, bool)]
        )
        self._tests[entry.spec.name] = tests
        return tests

    def denies(self, entry: Entry, argv: list[bytes], db: int | None) -> Denial | None:
        """Return why a request with a valid number of arguments is denied, or None if allowed.

        ``db`` is the selected database, if it is known. If all selectors deny the request, the most
        specific denial is returned: channel over key over database over command, and then the one
        for the latest argument.
        """
        name = entry.spec.name
        tests = self._tests[name] if name in self._tests else self._tests_for(entry)
        if tests is None:
            return None
        for matches in tests:
            if entry.key_position is FIRST:
                if matches(argv[1]):
                    return None
            elif all(map(matches, entry.keys(argv))):
                return None
        return self.examine(entry, argv, db)

    def examine(self, entry: Entry, argv: Sequence[bytes], db: int | None) -> Denial | None:
        """Return what ``denies`` returns, by applying every selector to the request."""
        needs: Sequence[KeyPermission] | None = None  # computed only if a selector restricts keys
        furthest = _NO_COMMAND
        for selector in self.selectors:
            if needs is None and not selector.all_keys:
                needs = key_permissions(entry, argv)
            denial = selector.denies(entry, argv, needs or (), db)
            if denial is None:
                return None
            furthest = max(
                furthest, denial, key=lambda denial: (_WEIGHTS[denial.reason], denial.at)
            )
        return furthest

    def allows_with_all_keys(
        self, entry: Entry, argv: Sequence[bytes], db: int, permission: int = READ
    ) -> bool:
        """Return whether one selector allows the request and grants ``permission`` on all keys."""
        if self.unrestricted:
            return True
        needs = key_permissions(entry, argv)
        return any(
            selector.denies(entry, argv, needs, db) is None and selector.allows_all_keys(permission)
            for selector in self.selectors
        )

    def permitted_keys(
        self, entry: Entry, argv: Sequence[bytes], db: int, keys: list[bytes], permission: int
    ) -> list[bytes]:
        """Return the keys on which a selector that allows this request grants ``permission``."""
        allowing = self._selectors_allowing(entry, argv, db)
        return [
            key
            for key in keys
            if any(selector.allows_key(key, permission) for selector in allowing)
        ]

    def may_read_prefixes(
        self, entry: Entry, argv: Sequence[bytes], db: int, prefixes: Sequence[bytes]
    ) -> bool:
        """Return whether the selectors that allow this request grant reading all such keys."""
        allowing = self._selectors_allowing(entry, argv, db)
        return all(
            any(selector.may_read_prefix(prefix) for selector in allowing) for prefix in prefixes
        )

    def _selectors_allowing(self, entry: Entry, argv: Sequence[bytes], db: int) -> list[Selector]:
        return [
            selector for selector in self.selectors if selector.denies(entry, argv, (), db) is None
        ]

    def may_read(self, key: bytes) -> bool:
        """Return whether any selector grants read access to a key."""
        return any(selector.allows_key(key, READ) for selector in self.selectors)

    def channel_rights(self) -> frozenset[bytes] | None:
        """Return the channel patterns of all selectors, or None if one allows every channel."""
        if any(selector.all_channels for selector in self.selectors):
            return None
        return frozenset(pattern for selector in self.selectors for pattern in selector.channels)

    def may_subscribe(self, channel: bytes, *, is_pattern: bool = False) -> bool:
        """Return whether any selector allows a channel or a channel pattern."""
        return any(
            selector.allows_channel(channel, is_pattern=is_pattern) for selector in self.selectors
        )


def _inner_word(rule: bytes) -> bytes:
    """Quote a rule of a selector if necessary. A final ``)`` would close the selector."""
    return quote(rule) if rule.endswith(b")") else quoted_word(rule)


def merge_selectors(rules: Sequence[bytes]) -> list[bytes]:
    """Join the arguments of each parenthesized selector into one rule, without validating it.

    Raises UnmatchedParenthesis if a selector is not closed.
    """
    merged: list[bytes] = []
    opened: list[bytes] = []
    for rule in rules:
        if not (opened or rule[:1] == b"("):
            merged.append(rule)
            continue
        opened.append(rule)
        if rule[-1:] == b")":
            merged.append(b" ".join(opened))
            opened = []
    if opened:
        shown = opened[0].decode("utf-8", "surrogateescape")
        raise UnmatchedParenthesis(f"Unmatched parenthesis in acl selector starting at '{shown}'.")
    return merged
