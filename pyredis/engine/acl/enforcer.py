"""ACL enforcement: authenticates sessions and checks their commands against their user's rules.

`pyredis.engine.acl.rules` decides whether a request is allowed. This module applies that decision:

* Before a command runs or is queued (`AclEnforcer.permitted`). The check is a *gate*, a function
  that the dispatcher calls before the handler. `Session.restricted` holds it, or None if the
  user may do everything, and is recomputed whenever the user changes.
* When EXEC runs the queued commands, because permissions may have changed since.
* When a script calls a command. A script has the permissions of the client that runs it.
* When a blocked client's command is retried, which passes through the gates again.

Clients are disconnected if their user is deleted or loses access to a channel that they are
subscribed to. Losing a command permission needs no such step: every command is checked anyway.

A session whose ``user`` is None (the link to a primary) may do everything.

Differs from Redis: a client that deletes its own user keeps the user name, with no permissions,
until its connection closes. The rest of its transaction must not run with another user's
permissions; in Redis it runs as ``default``.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Final, Protocol

from pyredis.config.kinds import encode
from pyredis.engine.acl.log import AclLog, DenialContext, DenialReason
from pyredis.engine.acl.rules import READ, WRITE, Denial
from pyredis.engine.acl.user import User
from pyredis.engine.acl.users import DEFAULT, Acl, AclError
from pyredis.protocol.resp import Error

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine
    from pyredis.engine.sessions.session import Gate, Session
    from pyredis.protocol.specs.registry import Entry

_AT_EXEC: Final = (
    "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC "
    "call. This command is no longer allowed for the following reason: "
)
_AT_EXEC_REASONS: Final = {
    "command": "no permission to execute the command or subcommand",
    "database": "no permission",
    "key": "no permission to touch the specified keys",
    "channel": "no permission to access one of the channels used as arguments",
}
_TWO_SOURCES: Final = (
    "The directives 'user' and 'aclfile' cannot be combined. Move the users into the ACL file, "
    "or remove 'aclfile'."
)


class Files(Protocol):
    """The file operations needed for the ACL file. Both methods may raise OSError."""

    def read(self, path: str) -> bytes:
        """Return the content of a file."""
        ...

    def replace(self, path: str, content: bytes) -> None:
        """Replace the content of a file atomically."""
        ...


def denial_text(
    user: bytes, denial: Denial, entry: Entry, argv: Sequence[bytes], *, verbose: bool = False
) -> bytes:
    """Return the error message for a denial; with ``verbose`` it names the key or channel."""
    if denial.reason == "command":
        return b"User %b has no permissions to run the '%b' command" % (user, entry.name.encode())
    what = denial.reason.encode()
    if denial.reason == "database":
        if verbose:
            return b"User %b has no permissions to access database %b" % (user, argv[denial.at])
        return b"No permissions to access database"
    if verbose:
        return b"User %b has no permissions to access the '%b' %b" % (user, argv[denial.at], what)
    return b"No permissions to access a %b" % what


class AclEnforcer:
    """The component that authenticates a server's sessions and enforces their ACL permissions."""

    def __init__(self, engine: Engine, acl: Acl) -> None:
        self._engine = engine
        self._acl = acl
        self._nobody = User(b"", acl.vocabulary)
        self.log = AclLog()
        self._files: Files | None = None
        engine.on_connect.append(self.reset_session)
        engine.tracking.may_read = self.may_read
        engine.config.subscribe(("requirepass",), self._apply_password)
        if engine.config.requirepass:
            self._apply_password()

    # Authentication

    def reset_session(self, session: Session) -> None:
        """Reset a session to the default user, authenticated if that user needs no password."""
        session.user = DEFAULT
        session.authenticated = self._acl.open
        session.restricted = self._restriction(session)

    def login(self, session: Session, command: str, name: bytes, password: bytes) -> bool:
        """Authenticate a session as user ``name``. On failure, add to the ACL log and return False.

        ``command`` is the command to name in the log entry: AUTH or HELLO.
        """
        engine = self._engine
        if not self._acl.authenticate(name, password):
            context: DenialContext = "multi" if engine.ks.unit.depth else "toplevel"
            if context == "toplevel":
                session.last_command = engine.table.entries[command]
            self._record(session, "auth", context, command.encode(), name)
            return False
        self._switch_user(session, name)
        return True

    def login_by_certificate(self, session: Session, names: Sequence[bytes]) -> None:
        """Authenticate a session as the first enabled user that its verified certificate names.

        If there is none, the session keeps the default user, and the ACL log gets an entry.
        """
        name = next((name for name in names if self._user(name).enabled), None)
        if name is not None:
            self._switch_user(session, name)
        elif names:
            self._record(session, "tls-cert", "toplevel", b"", names[0])

    def _switch_user(self, session: Session, name: bytes) -> None:
        session.user = name
        restricted = self._restriction(session)
        if restricted != session.restricted or not session.authenticated:
            session.restricted = restricted
            session.authenticated = True
            self._engine.refresh(session)

    def _restriction(self, session: Session) -> Gate | None:
        """Return the permission check to run before the session's commands, or None if unneeded."""
        if session.user is None:
            return None  # the primary, or the loader of the append-only file
        user = self._acl.users.get(session.user, self._nobody)
        return None if user.unrestricted else self.permitted

    def _user(self, name: bytes) -> User:
        return self._acl.users.get(name, self._nobody)

    # Permission checks

    def denies(
        self, session: Session, entry: Entry, argv: list[bytes], db: int | None
    ) -> Denial | None:
        """Return why the session may not run this request in the database ``db``, or None."""
        if not session.restricted or session.user is None:
            return None
        return self._acl.users.get(session.user, self._nobody).denies(entry, argv, db)

    def would_allow(self, session: Session, entry: Entry, argv: Sequence[bytes]) -> bool:
        """Return whether the session may run a request, which may lack arguments."""
        if not session.restricted or session.user is None:
            return True
        return self._user(session.user).examine(entry, argv, self._engine.ctx.db.index) is None

    def permitted(
        self, engine: Engine, session: Session, entry: Entry, argv: list[bytes]
    ) -> Error | None:
        """Check the user's permissions for a command, its keys and channels, before dispatch.

        Returns None if the request may run or be queued; otherwise adds to the ACL log and returns
        the NOPERM error.
        """
        denial = self.denies(session, entry, argv, session.db.index)
        if denial is not None and denial.reason == "database" and _has_queued_select(session):
            denial = self.denies(session, entry, argv, None)  # EXEC checks the database
        if denial is None:
            return None
        session.last_command = entry
        context: DenialContext = "toplevel" if session.multi is None else "multi"
        return Error(b"NOPERM " + self._log_denial(session, denial, entry, argv, context))

    def refusal_at_exec(self, session: Session, entry: Entry, argv: list[bytes]) -> Error | None:
        """Recheck a queued request at EXEC. If it is now denied, log that and return the error."""
        denial = self.denies(session, entry, argv, session.db.index)
        if denial is None:
            return None
        self._log_denial(session, denial, entry, argv, "multi")
        return Error(_AT_EXEC + _AT_EXEC_REASONS[denial.reason])

    def refusal_in_script(self, session: Session, entry: Entry, argv: list[bytes]) -> Error | None:
        """Check a command called by a script. If it is denied, log that and return the error."""
        denial = self.denies(session, entry, argv, self._engine.ctx.db.index)
        if denial is None:
            return None
        text = self._log_denial(session, denial, entry, argv, "lua")
        return Error(b"ERR ACL failure in script: " + text)

    def may_read_all_keys(self, session: Session, entry: Entry, argv: list[bytes]) -> bool:
        """Return whether a request may read keys that are not among its arguments (SORT GET)."""
        if not session.restricted or session.user is None:
            return True
        return self._user(session.user).allows_with_all_keys(entry, argv, session.db.index)

    def readable_keys(
        self, session: Session, entry: Entry, argv: list[bytes], keys: list[bytes]
    ) -> list[bytes]:
        """Filter the keys that a request such as TS.MGET has found, by what its user may read."""
        if not session.restricted or session.user is None:
            return keys
        return self._user(session.user).permitted_keys(entry, argv, session.db.index, keys, READ)

    def may_read_prefixes(
        self, session: Session, entry: Entry, argv: list[bytes], prefixes: tuple[bytes, ...]
    ) -> bool:
        """Return whether a request may read all keys of database 0 with these prefixes (FT.*)."""
        if not session.restricted or session.user is None:
            return True
        return self._user(session.user).may_read_prefixes(entry, argv, 0, prefixes)

    def may_write_keys(
        self, session: Session, entry: Entry, argv: list[bytes], keys: list[bytes]
    ) -> bool:
        """Return whether a request may change all of the keys that it has found (FT.DROPINDEX)."""
        if not session.restricted or session.user is None:
            return True
        user = self._user(session.user)
        return user.permitted_keys(entry, argv, session.db.index, keys, WRITE) == keys

    def may_read(self, session: Session, key: bytes) -> bool:
        """Return whether the session's user may read a key, ignoring command permissions."""
        if not session.restricted or session.user is None:
            return True
        return self._user(session.user).may_read(key)

    def _log_denial(
        self,
        session: Session,
        denial: Denial,
        entry: Entry,
        argv: list[bytes],
        context: DenialContext,
    ) -> bytes:
        """Record a denial in the ACL log and return its error message."""
        assert session.user is not None
        what = entry.name.encode() if denial.at == 0 else argv[denial.at]
        if not session.in_script:  # the client is described with this request, which never runs
            self._engine.ctx.argv = argv
        self._record(session, denial.reason, context, what, session.user)
        return denial_text(session.user, denial, entry, argv)

    def _record(
        self,
        session: Session,
        reason: DenialReason,
        context: DenialContext,
        what: bytes,
        user: bytes,
    ) -> None:
        engine = self._engine
        engine.stats.denied[reason] += 1
        client = engine.ctx.describe(session)
        limit = engine.config.acllog_max_len
        now_ms = engine.now_ms
        monotonic_ms = engine.monotonic_ms
        self.log.add(now_ms, monotonic_ms, reason, context, what, user, client, limit)

    # Adding, changing and deleting users

    def install(self, users: Iterable[User]) -> None:
        """Add or replace users, and disconnect subscribers that lose access to their channels."""
        # A client may have cached a key that it could read when the key was written.
        self._engine.tracking.end_batch()
        names = set()
        for user in users:
            names.add(user.name)
            old = self._acl.users.get(user.name)
            self._acl.users[user.name] = user
            if old is not None:
                self._disconnect_denied_subscribers({user.name: old})
        if DEFAULT in names:  # The default user decides whether a password is needed.
            self._refresh()
            return
        for session in self._engine.sessions.values():
            if session.user in names:
                session.restricted = self._restriction(session)
                self._engine.refresh(session)

    def remove(self, names: Iterable[bytes]) -> int:
        """Delete users and disconnect their clients. Return the number of users deleted."""
        gone = self._acl.users.keys() & names
        for name in gone:
            del self._acl.users[name]
        if gone:
            self._disconnect_deleted_users()
            self._refresh()
        return len(gone)

    def _replace_all(self, users: dict[bytes, User]) -> None:
        old, self._acl.users = self._acl.users, users
        self._disconnect_deleted_users()
        self._disconnect_denied_subscribers(old)
        self._refresh()

    def _disconnect_deleted_users(self) -> None:
        """Disconnect the clients that a deleted user has logged in or subscribed."""
        for session in list(self._engine.sessions.values()):
            names = {session.user, *(owner for owner, _, _ in _subscriptions(session))}
            if any(name is not None and name not in self._acl.users for name in names):
                self._kill(session)

    def _disconnect_denied_subscribers(self, old: dict[bytes, User]) -> None:
        """Disconnect clients subscribed to a channel that their user may no longer access.

        ``old`` has the changed users as they were before, by name.
        """
        users = self._acl.users
        narrowed = {name for name in old if name in users and _narrowed(old[name], users[name])}
        if not narrowed:
            return
        for session in list(self._engine.sessions.values()):
            if not all(
                users[owner].may_subscribe(name, is_pattern=is_pattern)
                for owner, name, is_pattern in _subscriptions(session)
                if owner in narrowed
            ):
                self._kill(session)

    def _kill(self, session: Session) -> None:
        session.authenticated = False
        self._engine.kill(session)

    def _refresh(self) -> None:
        self._engine.needs_password = not self._acl.open
        for session in self._engine.sessions.values():
            session.restricted = self._restriction(session)
        self._engine.refresh_all()

    def _apply_password(self) -> None:
        """Set the default user's password from the ``requirepass`` directive."""
        password = encode(self._engine.config.requirepass)
        self.install([self._acl.default_with_password(password)])

    # Files

    def start(self, files: Files) -> None:
        """Load the users from the configuration file or the ACL file. Raises AclError."""
        self._files = files
        config = self._engine.config
        log = self._engine.log
        if config.aclfile and config.users:
            raise AclError(_TWO_SOURCES)
        try:
            users, warnings = self._acl.configured(config.users)
        except AclError as error:
            log("warning", str(error))
            raise AclError("Critical error while loading ACLs. Exiting.") from error
        for warning in warnings:
            log("notice", warning)
        self.install(users)
        if config.aclfile:
            try:
                self.load()
            except AclError as error:
                raise AclError(f"Aborting Redis startup because of ACL errors: {error}") from error

    def load(self) -> None:
        """Replace all users with those in the ACL file (ACL LOAD). Raises AclError."""
        files, path = self._disk()
        try:
            text = files.read(path)
        except OSError as error:
            reason = f"Error loading ACLs, opening file '{path}': {error.strerror}"
            raise AclError(reason) from error
        self._replace_all(self._acl.parsed(path, text))

    def save(self) -> None:
        """Write all users to the ACL file (ACL SAVE). Raises AclError."""
        files, path = self._disk()
        try:
            files.replace(path, self._acl.file_text())
        except OSError as error:
            self._engine.log("warning", f"Writing the ACL file for ACL SAVE: {error.strerror}")
            raise AclError(
                "There was an error trying to save the ACLs. Please check the server logs for "
                "more information"
            ) from error

    def _disk(self) -> tuple[Files, str]:
        path = self._engine.config.aclfile
        if not path or self._files is None:
            raise AclError(
                "This Redis instance is not configured to use an ACL file. You may want to "
                "specify users via the ACL SETUSER command and then issue a CONFIG REWRITE "
                "(assuming you have a Redis configuration file set) in order to store users in "
                "the Redis configuration."
            )
        return self._files, path


def _has_queued_select(session: Session) -> bool:
    return any(entry.spec.name == "SELECT" for entry, _ in session.multi or ())


def _narrowed(old: User, new: User) -> bool:
    """Return whether ``new`` lacks a channel pattern of ``old``. Patterns are compared as text."""
    before, after = old.channel_rights(), new.channel_rights()
    if after is None:
        return False
    return before is None or not before <= after


def _subscriptions(session: Session) -> Iterator[tuple[bytes | None, bytes, bool]]:
    """Yield (the user who made it, its name, whether that is a pattern) for each subscription."""
    for held in (session.channels, session.shard_channels, session.patterns):
        for name, owner in held.items():
            yield owner, name, held is session.patterns
