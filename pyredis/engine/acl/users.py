"""The ACL users of one server, and their representation in the configuration and ACL files.

There is always a user named ``default``. New connections start as that user, and ``requirepass`` is
another way to set its password. Users are never changed in place: rules are applied to a copy,
which replaces the old user if all rules are valid. A rejected ACL SETUSER therefore has no effect,
and the old and new permissions can be compared.

Users are stored either as ``user`` lines in the configuration file, with that file's quoting, or in
the ACL file, where words are separated by single spaces and never quoted. A server uses only one of
the two. A file is parsed completely before any of it takes effect.

Source: redis.io, "ACL". This module does no I/O; `pyredis.engine.acl.enforcer` deals with sessions
and reads and writes the ACL file.
"""

from collections.abc import Sequence
from functools import cache
from typing import TYPE_CHECKING, Final

from pyredis.config.kinds import ConfigError, decode, encode
from pyredis.engine.acl.rules import (
    RuleError,
    UnknownCommandError,
    Vocabulary,
    has_space,
    quoted_word,
)
from pyredis.engine.acl.user import UnmatchedParenthesis, User, merge_selectors

if TYPE_CHECKING:
    from pyredis.config.config import Config
    from pyredis.protocol.specs.registry import Table

DEFAULT: Final = b"default"
INTERNAL_USER: Final = b"internal connection"  # the name in the AUTH of one cluster node to another
_UNCHANGED: Final = (
    "WARNING: ACL errors detected, no change to the previously active ACL rules was performed"
)


class AclError(Exception):
    """A failure to create, load or save users. The message is the one that Redis gives."""


@cache  # Users are never changed in place, so servers can share the default user.
def _initial_default(vocabulary: Vocabulary, *, all_channels: bool) -> User:
    user = User(DEFAULT, vocabulary, all_channels=all_channels)
    for rule in (b"+@all", b"~*", b"&*", b"on", b"nopass"):
        user.apply(rule)
    return user


class Acl:
    """The users of one server, by name. Initially only ``default``, with all permissions."""

    def __init__(self, table: Table, config: Config) -> None:
        self.vocabulary = Vocabulary.of(table)
        self._config = config
        self.users: dict[bytes, User] = {DEFAULT: self._default_user()}

    @property
    def default(self) -> User:
        """The ``default`` user, which new connections start as."""
        return self.users[DEFAULT]

    @property
    def open(self) -> bool:
        """Whether new connections are authenticated without a password."""
        default = self.users[DEFAULT]
        return default.nopass and default.enabled

    def names(self) -> list[bytes]:
        """Return all user names, sorted."""
        return sorted(self.users)

    @property
    def _all_channels(self) -> bool:
        return self._config.acl_pubsub_default == "allchannels"

    def _new_user(self, name: bytes) -> User:
        return User(name, self.vocabulary, all_channels=self._all_channels)

    def _default_user(self) -> User:
        return _initial_default(self.vocabulary, all_channels=self._all_channels)

    def authenticate(self, name: bytes, password: bytes) -> bool:
        """Return whether the user exists, is enabled and accepts this password."""
        user = self.users.get(name)
        return user is not None and user.accepts(password)

    # Changes

    def changed_user(self, name: bytes, rules: Sequence[bytes]) -> User:
        """Return a copy of the user, or a new user, with the rules applied. Raises AclError."""
        if has_space(name):
            raise AclError("Usernames can't contain spaces or null characters")
        known = self.users.get(name)
        user = (
            self._new_user(name) if known is None else known.copy(all_channels=self._all_channels)
        )
        try:
            merged = merge_selectors(rules)
        except UnmatchedParenthesis as error:
            raise AclError(str(error)) from error
        for rule in merged:
            try:
                user.apply(rule)
            except RuleError as error:
                shown = decode(rule.partition(b"\0")[0])
                raise AclError(f"Error in ACL SETUSER modifier '{shown}': {error}") from error
        return user

    def default_with_password(self, password: bytes) -> User:
        """Return a copy of ``default`` with only this password, or with nopass if it is empty."""
        user = self.default.copy(all_channels=self._all_channels)
        user.apply(b"resetpass")
        user.apply(b">" + password if password else b"nopass")
        return user

    # Users in the configuration file

    def configured(self, lines: Sequence[Sequence[str]]) -> tuple[list[User], list[str]]:
        """Return (users, warnings) for the configuration's ``user`` lines. Raises AclError.

        Unlike with ACL SETUSER, every user starts with no permissions, even ``default``.
        """
        users: list[User] = []
        warnings: list[str] = []
        for words in lines:
            name, *rules = map(encode, words)
            if has_space(name):
                raise AclError("Spaces not allowed in ACL usernames")
            user = self._new_user(name)
            for rule in merge_selectors(rules):
                try:
                    user.apply(rule)
                except RuleError as error:
                    raise AclError(
                        f"The user '{decode(name)}' has the invalid ACL rule '{decode(rule)}': "
                        f"{error}"
                    ) from error
            if not user.enabled:
                warnings.append(
                    f"The user '{decode(name)}' is disabled, so nobody can log in with it. The "
                    "rule 'on' enables it."
                )
            users.append(user)
        return users, warnings

    def config_lines(self, elsewhere: Sequence[Sequence[str]] = ()) -> list[str] | None:
        """Return the ``user`` lines for CONFIG REWRITE, omitting users defined in other files.

        ``elsewhere`` has the ``user`` lines of those files. Returns None if they are invalid, or if
        one of their users has since been changed or deleted.
        """
        try:
            users, _ = self.configured(elsewhere)
        except AclError, RuleError:
            return None
        defined = {user.name: user for user in users}
        for name, user in defined.items():
            if name not in self.users or self.users[name].describe() != user.describe():
                return None
        return [
            decode(b" ".join(map(quoted_word, self.users[name].describe().split(b" "))))
            for name in self.names()
            if name not in defined
        ]

    # The ACL file

    def file_text(self) -> bytes:
        """Return the content of an ACL file that defines all users."""
        return b"".join(self.users[name].describe() + b"\n" for name in self.names())

    def parsed(self, path: str, text: bytes) -> dict[bytes, User]:
        """Parse an ACL file's content into users by name. Raises AclError listing the errors."""
        users: dict[bytes, User] = {}
        problems: list[str] = []
        for number, line in enumerate(text.splitlines(), 1):
            line = line.strip(b" \t\r\n")
            if line and not line.startswith(b"#"):
                note = " (which has a no-break space)" if "\xa0".encode() in line else ""
                self._parse_line(f"{path}:{number}{note}", number, line, users, problems)
        if problems:
            raise AclError(" ".join([*problems, _UNCHANGED]))
        users.setdefault(DEFAULT, self._default_user())
        return users

    def _parse_line(
        self, place: str, number: int, line: bytes, users: dict[bytes, User], problems: list[str]
    ) -> None:
        words = line.split(b" ")
        if words[0] != b"user" or len(words) < 2:
            problems.append(f"{place} should start with user keyword followed by the username.")
            return
        name = words[1]
        if has_space(name):
            problems.append(f"'{place}: username '{decode(name)}' contains invalid characters.")
            return
        if name in users:
            problems.append(f"WARNING: Duplicate user '{decode(name)}' found on line {number}.")
            return
        user = users[name] = self._new_user(name)
        try:
            rules = merge_selectors(words[2:])
        except UnmatchedParenthesis:
            problems.append(f"{place}: Unmatched parenthesis in selector definition.")
            return
        is_logged = False
        for rule in (rule.strip(b"\t\r\n") for rule in rules):
            try:
                user.apply(rule)
            except RuleError as error:
                if isinstance(error, UnknownCommandError):
                    problems.append(
                        f"{place}: Error in applying operation '{decode(rule)}': {error}."
                    )
                elif not is_logged:  # later errors may be mere consequences of the first
                    problems.append(f"{place}: {error}.")
                    is_logged = True


def check_config_user(table: Table, config: Config, words: Sequence[str]) -> None:
    """Raise ConfigError if a ``user`` line in the configuration has an invalid rule.

    Unknown command names are accepted here; they are reported when the server starts.
    """
    user = User(b"", Vocabulary.of(table), all_channels=config.acl_pubsub_default == "allchannels")
    rules = [encode(word) for word in words[1:]]
    try:
        for rule in merge_selectors(rules):
            _try_rule(user, rule)
    except UnmatchedParenthesis as error:
        raise ConfigError(f"Error in user declaration '{words[0]}': {error}") from error


def _try_rule(user: User, rule: bytes) -> None:
    try:
        user.apply(rule)
    except RuleError as error:
        if not isinstance(error, UnknownCommandError):
            raise ConfigError(f"Error in user declaration '{decode(rule)}': {error}") from error
