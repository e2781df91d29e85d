"""The incremental RDB parser: it takes arbitrarily split chunks and returns events. No I/O.

An incomplete record is parsed again only once its buffered data has doubled (or has reached the
size it is known to need), so the bytes of even a very large value are scanned only a few times.

The prefixes of a key (expiration time, LRU/LFU data) are remembered until the key arrives, even if
other records intervene. Aux fields after a key may refer to it: KeyDB stores field TTLs there.

A tight loop reads keys with the usual prefixes into a dict, and consecutive keys form one
``KeyBatch`` event. A short string costs a fraction of a microsecond. Small collections are returned
packed (``data/datatypes/packed.py``), which takes only a validation, whether we or Redis wrote
them. Whatever the loop cannot validate, it passes to the type's decoder, the only source of errors.
"""

from functools import partial
from itertools import islice
from struct import Struct
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.data.codec.codes import MODULE
from pyredis.data.codec.crc import crc64
from pyredis.data.codec.encoding import Source, Truncated, Unsupported, small_string_at, unknown
from pyredis.data.codec.module_data import skip_fields
from pyredis.data.datatypes import active_times
from pyredis.data.datatypes.compact_hashes import read_template
from pyredis.data.datatypes.packed import KINDS, LOAD_ERRORS, Listpack, pack
from pyredis.data.datatypes.registry import find_module_type
from pyredis.data.structures.hashes import Hash
from pyredis.data.structures.limits import Limits
from pyredis.persistence.rdb.dialects import Dialect, dialect_of, read_header
from pyredis.persistence.rdb.format import (
    AUX,
    CHECKSUM_BYTES,
    CHECKSUM_SINCE,
    END,
    EXPIRY_MS,
    EXPIRY_S,
    FREQUENCY,
    FUNCTION,
    HASH_TEMPLATE,
    HEADER_BYTES,
    IDLE,
    KEY_BLESSED,
    KEY_METADATA,
    MODULE_AUX,
    OPCODES,
    RESIZE,
    SELECT,
    SLOT_INFO,
    Aux,
    ChecksumError,
    End,
    Event,
    FunctionCode,
    Header,
    Key,
    KeyBatch,
    ModuleAux,
    RdbError,
    ResizeDb,
    SelectDb,
    SlotInfo,
    TruncatedError,
    to_rdb_error,
)

if TYPE_CHECKING:
    from pyredis.data.keyspace.database import Value

_UNKNOWN_SIZE: Final = 1 << 48  # no record is larger
_MEMBER: Final = b"keydb-subexpire-key"
_MEMBER_EXPIRY: Final = b"keydb-subexpire-when"
_MEMCACHED: Final = 2  # Dragonfly key flag: four bytes of memcached flags follow
_time_at: Final = Struct("<q").unpack_from
_LOADERS: Final = {kind.rdb_type: kind.load for kind in KINDS}
# A strict server saves no listpack as it came, since the back lengths in it are not validated.
_STRICT_LOADERS: Final = {
    kind.rdb_type: kind.load for kind in KINDS if not issubclass(kind, Listpack)
}
_CHECKING_LOADERS: Final = _STRICT_LOADERS | {
    kind.rdb_type: partial(kind.load, strict=True) for kind in KINDS if issubclass(kind, Listpack)
}


class _KeyPrefixes(NamedTuple):
    """The prefixes read so far for the next key: expiration time, LRU/LFU data, module metadata."""

    expiry_ms: int | None = None
    idle_s: int | None = None
    frequency: int | None = None
    has_metadata: bool = False
    is_blessed: bool = False


_NO_PREFIXES: Final = _KeyPrefixes()


class Reader:
    """An incremental RDB parser. Call ``feed`` with each chunk, then ``finish``.

    After the EOF record, ``done`` is true and ``rest`` holds any further input (the commands of an
    AOF may follow). ``offset`` is the number of bytes parsed successfully. ``warnings`` maps keys
    to an inconsistency that was tolerated or to content that was dropped. If the data is corrupt,
    the preceding events are returned first and the next call raises.
    """

    def __init__(
        self,
        limits: Limits,
        *,
        checks: bool = True,
        details: bool = False,
        strict: bool = False,
        packs: bool = False,
        total_bytes: int = 0,
    ) -> None:
        """Create a parser. ``limits`` determines the encodings of loaded values.

        ``checks`` enables checksum verification. With ``details`` (for tools), every key is a
        ``Key`` event with all fields set, and values of unknown modules are skipped. ``strict``
        rejects inconsistent values. With either, ``packs`` (for tools that need no elements) leaves
        a value packed if a validation shows that the decoder would find no fault. If the file size
        ``total_bytes`` is given, a record that claims to extend beyond it is rejected immediately.
        """
        self.version = 0
        self.done = False
        self.rest = b""
        self.offset = 0
        self.total_bytes = total_bytes
        self.warnings: dict[bytes, str] = {}
        self.blessed = 0  # the keys that have lost the protection of BLESS
        self._limits = limits
        self._checks = checks
        self._details = details
        self._strict = strict
        self._loaders = _CHECKING_LOADERS if packs else _STRICT_LOADERS if strict else _LOADERS
        self._packs = packs
        self._dialect: Dialect = dialect_of(1)
        self._templates: dict[int, list[bytes]] = {}
        self._crc = 0
        self._pending: list[bytes] = []
        self._pending_bytes = 0
        self._wanted = HEADER_BYTES  # pending bytes needed before the next parse attempt
        self._events: list[Event] = []
        self._run: dict[bytes, Value] = {}
        self._expires: dict[bytes, int] = {}
        self._idle_s: dict[bytes, int] = {}
        self._frequencies: dict[bytes, int] = {}
        self._run_offset = 0
        self._filled = 0  # keys read by the last call of _fill_run
        self._at = 0  # offset of the current record in the pending bytes
        self._name: bytes | None = None  # the name of the key that is being read
        self._prefixes = _NO_PREFIXES
        self._latest: tuple[bytes, Value | None] = b"", None  # the previous key, if not in _run
        self._member = b""  # KeyDB: the member whose expiration time comes next
        self._failure: RdbError | None = None

    def feed(self, chunk: bytes) -> list[Event]:
        """Parse another chunk and return the completed events. Raises RdbError if corrupt."""
        if self._failure is not None:
            raise self._failure
        if self.done:
            self.rest += chunk
            return []
        self._pending.append(chunk)
        self._pending_bytes += len(chunk)
        if self._pending_bytes < self._wanted:
            return []
        return self._parse()

    def finish(self) -> list[Event]:
        """Signal end of input and return the remaining events. Raises RdbError if truncated."""
        if self._failure is not None:
            raise self._failure
        events = [] if self.done else self._parse()
        if not self.done and self._failure is None:
            self._failure = TruncatedError(self.offset, self._name)
        if self._failure is not None and not events:
            raise self._failure
        return events

    def _parse(self) -> list[Event]:
        """Parse all complete records in the buffer and return their events."""
        data = b"".join(self._pending)
        source = Source(data, strict=self._strict, warn=self._warn)
        source.templates = self._templates
        self._at = needed = 0
        try:
            if not self.version:
                self.version, self._dialect = read_header(source.take(HEADER_BYTES))
                self._events.append(Header(self.version))
            while not self.done:
                if not self._details and self._prefixes is _NO_PREFIXES:
                    self._keys(source)
                self._at = source.pos
                self._record(source)
            self._at = source.pos
        except Truncated as error:
            needed = error.needed - self._at
            if self.offset + error.needed > (self.total_bytes or _UNKNOWN_SIZE):
                self._failure = TruncatedError(self.offset + self._at, self._name)
        except RdbError as error:
            self._failure = error
        except ValueError as error:
            self._failure = to_rdb_error(error, self.offset + self._at, self._name)
        self._flush()
        events = self._events
        if self._failure is not None and not events:
            raise self._failure
        self._events = []
        self._advance(data, self._at, needed)
        return events

    def _warn(self, what: str) -> None:
        """Record a warning about the key that is being read."""
        self.warnings[self._name or b""] = what

    def _advance(self, data: bytes, start: int, needed: int) -> None:
        """Drop the ``start`` parsed bytes from the buffer and add them to the checksum."""
        left = data[start:]
        self.offset += start
        if self.done:
            self.rest = left
            return
        if self._checks:
            self._crc = crc64(memoryview(data)[:start], self._crc)
        self._pending = [left]
        self._pending_bytes = len(left)
        self._wanted = needed if start else max(needed, 2 * len(left))

    def _flush(self) -> None:
        if self._run:
            self._latest = next(reversed(self._run.items()))
            self._events.append(
                KeyBatch(
                    self._run, self._expires, self._idle_s, self._frequencies, self._run_offset
                )
            )
            self._run = {}
            self._expires = {}
            self._idle_s = {}
            self._frequencies = {}

    def _keys(self, source: Source) -> None:
        """Read consecutive complete keys into the current ``KeyBatch``.

        An incomplete or invalid key raises Truncated or ValueError, or is left for ``_record``.
        """
        start = source.pos
        held = len(self._run)
        if not held:
            self._run_offset = self.offset + start
        try:
            self._fill_run(source)
        finally:
            if len(self._run) != held + self._filled:
                self._find_duplicate(source.data, start, held)

    def _fill_run(self, source: Source) -> None:  # noqa: C901
        """Read consecutive keys in a tight loop, and store how many were read in ``_filled``.

        This is ``_record`` for the usual keys, with the lengths and strings of ``Source``
        decoded inline. ``pos`` advances only past complete keys.
        """
        run = self._run
        data = source.data
        pos = source.pos
        size = len(data)
        count = 0
        from_bytes = int.from_bytes
        loaders = self._loaders
        value: Value | None
        try:
            while True:
                # The prefixes: an expiration time, and then LRU or LFU data.
                at = pos + 1
                code = first = data[pos]
                if first == EXPIRY_MS:
                    code = data[pos + 9]
                    at = pos + 10
                access_table = None
                if code >= OPCODES:
                    if code == FREQUENCY:
                        access_table = self._frequencies
                        access_value = data[at]
                        at += 1
                    elif code == IDLE:
                        self._at = pos
                        self._name = None
                        source.pos = at
                        access_table = self._idle_s
                        access_value = source.length()
                        at = source.pos
                    if access_table is None or (code := data[at]) >= OPCODES:
                        break
                    at += 1

                # The name: a short string, an integer, or any other string.
                head = data[at]
                if head < 64:
                    at += 1
                    end = at + head
                    name = data[at:end]
                elif 0xC0 <= head <= 0xC2:
                    at += 1
                    end = at + (1 << (head & 3))
                    name = b"%d" % from_bytes(data[at:end], "little", signed=True)
                else:
                    self._at = pos
                    self._name = None
                    source.pos = at
                    name = source.string()
                    end = source.pos

                # The value: a collection that can stay packed, or a string. Else it is decoded.
                value = None
                try:
                    if code:
                        load = loaders.get(code)
                        loaded = load and load(data, end, self._limits)
                        if loaded and data[loaded[1]] != AUX:  # which might change the value
                            value, end = loaded
                    elif (head := data[end]) < 64:
                        at = end + 1
                        end = at + head
                        value = data[at:end]
                    elif head < 128:
                        at = end + 2
                        end = at + ((head - 64) << 8 | data[end + 1])
                        value = data[at:end]
                    elif 0xC0 <= head <= 0xC2:
                        at = end + 1
                        end = at + (1 << (head & 3))
                        value = from_bytes(data[at:end], "little", signed=True)
                    else:
                        value, end = small_string_at(data, end)
                except LOAD_ERRORS:
                    pass
                if value is None:
                    if end > size:
                        break  # an error would name only a part of the key
                    self._at = pos
                    self._name = name
                    source.pos = end
                    value = _packed(self._dialect.decode(code, source, self._limits), source)
                    if value is None:
                        break
                    end = source.pos
                if end > size:
                    break

                run[name] = value
                if first == EXPIRY_MS:
                    self._expires[name] = _time_at(data, pos + 1)[0]
                if access_table is not None:
                    access_table[name] = access_value
                count += 1
                pos = end
        except IndexError:
            pass  # the data ends inside a key
        finally:
            self._filled = count
        source.pos = pos

    def _find_duplicate(self, data: bytes, start: int, held: int) -> None:
        """Parse again from ``start`` and raise ValueError at the first duplicate key."""
        seen = set(islice(self._run, held))
        source = Source(data, start, strict=False)
        source.templates = self._templates
        while True:
            self._at = source.pos
            while (code := source.byte()) >= OPCODES:
                self._read_prefix(code, source, _NO_PREFIXES)
            self._name = source.string()
            if self._name in seen:
                raise ValueError("duplicate key")
            seen.add(self._name)
            self._dialect.decode(code, source, self._limits)

    def _record(self, source: Source) -> None:
        """Read one record of any kind. Raises Truncated or ValueError before anything changes."""
        self._name = None
        start = source.pos
        prefixes = self._prefixes
        code = source.byte()
        while code >= OPCODES:
            updated = self._read_prefix(code, source, prefixes)
            if updated is None:
                self._other(code, source, self.offset + start)
                self._prefixes = prefixes
                return
            prefixes = updated
            code = source.byte()
        name = self._name = source.string()
        if self._details:
            self._detailed(code, source, start, prefixes)
        else:
            if prefixes.has_metadata:
                raise Unsupported("key metadata of a module cannot be read")
            value = _packed(self._dialect.decode(code, source, self._limits), source)
            self._add(name, value, prefixes, self.offset + start)
        self.blessed += prefixes.is_blessed
        self._prefixes = _NO_PREFIXES

    def _read_prefix(
        self, code: int, source: Source, prefixes: _KeyPrefixes
    ) -> _KeyPrefixes | None:
        """Return ``prefixes`` updated with the key prefix ``code``, or None if it is no prefix."""
        if code == EXPIRY_MS:
            when_ms = int.from_bytes(source.take(8), "little", signed=True)
            return prefixes._replace(expiry_ms=when_ms)
        if code == EXPIRY_S:
            when_s = int.from_bytes(source.take(4), "little", signed=True)
            return prefixes._replace(expiry_ms=when_s * 1000)
        if code == IDLE:
            return prefixes._replace(idle_s=source.length())
        if code == FREQUENCY:
            return prefixes._replace(frequency=source.byte())
        if code not in self._dialect.prefixes:
            return None
        if code == KEY_BLESSED:
            return prefixes._replace(is_blessed=True)
        if code == KEY_METADATA:
            for _ in range(source.count(5)):
                source.take(4)
                skip_fields(source)
            return prefixes._replace(has_metadata=True)
        flags = source.take(4)
        if flags[0] & _MEMCACHED:
            source.take(4)
        return prefixes

    def _detailed(self, code: int, source: Source, start: int, prefixes: _KeyPrefixes) -> None:
        """Read the value of a key, and add a ``Key`` event with all its details."""
        assert self._name is not None
        value: Value | None = None
        module_id = _skip_unknown_module(source) if code == MODULE else 0
        if code and self._packs:
            value = self._validated(code, source)
        if value is None and not module_id:
            value = self._dialect.decode(code, source, self._limits)
        self._latest = self._name, value
        expiry_ms, idle_s, frequency, *_ = prefixes
        offset, size = self.offset + start, source.pos - start
        key = Key(self._name, value, expiry_ms, idle_s, frequency, offset, code, size, module_id)
        self._events.append(key)

    def _validated(self, code: int, source: Source) -> Value | None:
        """Read a value in packed form. Return None, and consume nothing, if it must be decoded."""
        load = self._loaders.get(code)
        try:
            loaded = load and load(source.data, source.pos, self._limits)
            if not loaded or source.data[loaded[1]] == AUX:  # which might change the value
                return None
        except LOAD_ERRORS:
            return None
        value, source.pos = loaded
        return value

    def _add(self, name: bytes, value: Value | None, prefixes: _KeyPrefixes, offset: int) -> None:
        """Add a parsed key to the current ``KeyBatch``, or emit a ``Key`` event if it is empty."""
        expiry_ms, idle_s, frequency, *_ = prefixes
        if value is not None:
            if name in self._run:
                raise ValueError("duplicate key")
            self._run[name] = value
            if expiry_ms is not None:
                self._expires[name] = expiry_ms
            if idle_s is not None:
                self._idle_s[name] = idle_s
            if frequency is not None:
                self._frequencies[name] = frequency
            return
        self._flush()
        self._latest = name, value
        self._events.append(Key(name, value, expiry_ms, idle_s, frequency, offset))

    def _other(self, code: int, source: Source, offset: int) -> None:
        """Read a record that is not a key, and emit its event."""
        event: Event
        if code == SELECT:
            event = SelectDb(source.length(), offset)
        elif code == RESIZE:
            event = ResizeDb(source.length(), source.length())
        elif code == AUX:
            event = Aux(source.string(), source.string(), offset)
            self._apply_to_previous_key(event)
            self._events.append(event)
            return
        elif code == HASH_TEMPLATE and self._dialect.has_templates:
            read_template(source)
            return
        elif code == FUNCTION:
            event = FunctionCode(source.string(), offset)
        elif code == SLOT_INFO:
            event = SlotInfo(source.length(), source.length(), source.length())
        elif code == MODULE_AUX:
            event = _module_aux(source, offset)
        elif code == END:
            event = self._end(source)
        else:
            raise unknown("opcode", code, self._dialect.unread)
        self._flush()
        self._events.append(event)
        self.done = code == END

    def _apply_to_previous_key(self, aux: Aux) -> None:
        """Apply an aux field with a stream's active times, or with KeyDB's TTL of a member."""
        if aux.name == _MEMBER:
            self._member = aux.value
        elif aux.name == active_times.FIELD:
            self._name, value = next(reversed(self._run.items())) if self._run else self._latest
            active_times.apply(value, aux.value)
        elif aux.name == _MEMBER_EXPIRY:
            self._name, value = next(reversed(self._run.items())) if self._run else self._latest
            if isinstance(value, Hash) and self._member in value.fields:
                value.set_deadline(self._member, int(aux.value))
            else:
                self._warn("the expiration time of a member was dropped")

    def _end(self, source: Source) -> End:
        if self.version < CHECKSUM_SINCE:
            return End(0)
        crc = crc64(memoryview(source.data)[: source.pos], self._crc) if self._checks else 0
        checksum = int.from_bytes(source.take(CHECKSUM_BYTES), "little")
        if checksum and self._checks and checksum != crc:
            raise ChecksumError(self.offset + self._at)
        return End(checksum)


def _packed(value: Value | None, source: Source) -> Value | None:
    """Pack a value that has just been read, unless an aux field follows, which may change it."""
    if type(value) is Hash:
        source.need(1)
        if source.data[source.pos] == AUX:
            return value
    return pack(value)


def _module_aux(source: Source, offset: int) -> ModuleAux:
    """Read a module's auxiliary data (tagged numbers and strings), without decoding it."""
    module_id = source.length()
    for _ in range(2):  # the tag and value of "when": before or after the keyspace
        source.length()
    start = source.pos
    skip_fields(source)
    return ModuleAux(module_id, bytes(source.data[start : source.pos]), offset)


def _skip_unknown_module(source: Source) -> int:
    """Skip a value of an unknown module type, and return its module ID.

    If the type is known, consume nothing and return 0.
    """
    start = source.pos
    module_id = source.length()
    if find_module_type(module_id) is not None:
        source.pos = start
        return 0
    skip_fields(source)
    return module_id
