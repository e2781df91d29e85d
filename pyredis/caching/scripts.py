"""The atomic operations on an entry in Redis, in Lua.

An entry is one hash, so it lies in one cluster slot and is evicted as a whole. Times are
milliseconds on the server's clock; the clients' clocks need not agree.

    value, fresh_until   the serialized value, and the end of its TTL
    tags                 JSON: the version that each of its tags had before it was loaded
    variant              of a cached function: a hash of the exact arguments, then ``fresh_until``
    stored_at            when the value was stored
    cost                 how long the value took to load; -1 if it was written
    cache_created        when the entry was, in microseconds; every entry has this field
    owner, lease_until   the one caller that may load now
    generation           identifies the loads since the last change of the entry
    writer, written      the last write that began, and the last one that stored its value
    ended                the last owner whose load stored nothing
    retry_at             after a failed load, the stale value is served until this time

A value is stored only while its generation is in the entry. Every write and every invalidation
removes the generation, so neither a slow loader nor a delayed command can undo them. A caller that
takes over an expired lease keeps the generation, so whichever loader ends first stores its value.

A key without ``cache_created`` is *foreign*: the application, or another library, uses the same
name. No script reads or changes such a key.

redis-py repeats a command whose reply was lost, so each script must be safe to run twice. The first
copy can even arrive last. So a new generation or version includes the time, and a late copy cannot
bring back one that an invalidation has removed.
"""

import hashlib
from typing import NamedTuple

_CLOCK = """
local key, time = KEYS[1], redis.call('TIME')
local now, now_us = time[1] * 1000 + math.floor(time[2] / 1000), time[1] * 1000000 + time[2]
"""


class Script:
    """Lua source, with the digest by which EVALSHA names it. It can use ``key`` and ``now``."""

    def __init__(self, *parts: str) -> None:
        self.source = "".join([_CLOCK, *parts])
        self.digest = hashlib.sha1(self.source.encode(), usedforsecurity=False).hexdigest()


FOREIGN = b"foreign"
"""The reply of a script for an entry, if the key is foreign."""

PLAIN = "="
"""The variant of a call whose key describes its arguments exactly, and of an entry without one."""

_OWN = """
if redis.pcall('HEXISTS', key, 'cache_created') ~= 1 and redis.call('EXISTS', key) == 1 then
    return 'foreign'
end
"""

_LEASES = """
local function unique(name) return string.format('%s%.0f', name, now_us) end

local function keep_for(ms)
    redis.call('HSETNX', key, 'cache_created', now_us)
    if redis.call('PTTL', key) < ms then redis.call('PEXPIRE', key, ms) end
end

local function take_lease(owner, generation, lease)
    redis.call('HSET', key, 'owner', owner, 'generation', generation, 'lease_until', now + lease)
    -- The generation must outlive the lease, but not stay forever if its owner dies.
    keep_for(10 * lease)
end
"""

READ = Script(
    """
local caller, awaited, lease, head_start, while_revalidate, if_error = string.match(
    ARGV[1], '(%S*) (%S*) (%S*) (%S*) (%S*) (%S*)')
local value, left, tags, cost

local function has_tags(recorded)
    local is_valid, versions = pcall(cjson.decode, recorded or '{}')
    for at = 4, #ARGV do
        if not (is_valid and type(versions) == 'table' and versions[ARGV[at]]) then return false end
    end
    return true
end

-- Returns the value, its remaining TTL, its tags and its cost, if it meets the reader's demands.
-- These are the arguments from the second on; see ``request.Demands``.
local function read(name)
    local created, value, fresh_until, tags, cost, variant, stored_at = unpack(redis.pcall('HMGET',
        name, 'cache_created', 'value', 'fresh_until', 'tags', 'cost', 'variant', 'stored_at'))
    if not (created and value) or tags and string.find(tags, '\\n') then return nil, 0 end
    if ARGV[4] and not has_tags(tags) then return nil, 0 end
    if ARGV[2] and cost ~= '-1' then  -- a written value is meant for all readers of its key
        local made_for = string.match(variant or '', '^(.+)' .. fresh_until .. '$') or '='  -- PLAIN
        if ARGV[2] ~= '' and ARGV[2] ~= made_for then return nil, 0 end
        if ARGV[3] ~= '0' then
            fresh_until = math.min(fresh_until, (stored_at or math.floor(created / 1000)) + ARGV[3])
        end
    end
    return value, fresh_until - now, tags, cost
end

local function reply(verdict, name)
    return table.concat({verdict, left, name or '', tags or ''}, ' ') .. '\\n' .. (value or '')
end

if caller == '' then
    local replies = {}
    for at, each in ipairs(KEYS) do
        value, left, tags = read(each)
        replies[at] = left > 0 and reply('hit') or 'pass 0  '
    end
    return replies
end
value, left, tags, cost = read(key)
if left > 0 and left > cost * head_start then return reply('hit') end
""",
    _OWN,
    _LEASES,
    """
local owner, lease_until, generation, ended, retry_at = unpack(
    redis.call('HMGET', key, 'owner', 'lease_until', 'generation', 'ended', 'retry_at'))
local usable = value and left + while_revalidate > 0
local fallback = value and left + if_error > 0
local failed = retry_at and now < tonumber(retry_at)
local taken = owner and owner ~= caller and now < tonumber(lease_until)
if usable and (taken or failed) or fallback and failed then
    return reply(left > 0 and 'hit' or 'stale')
end
if not value then left = 0 - if_error end  -- so the caller has no fallback
if ended == awaited then return reply('pass') end
if taken then return reply('wait', owner) end

generation = generation or unique(caller)
take_lease(caller, generation, tonumber(lease))
return reply(usable and 'refresh' or 'load', generation)
""",
)
"""Decide what a caller does. The reply is one string, which a client parses fastest. Its first line
has the verdict, the remaining TTL, the owner to wait for or the generation to load, and the tags.
The value follows. A caller without a token takes no lease, and gets a reply for each key."""


class Entry(NamedTuple):
    """A reply of ``READ``."""

    verdict: bytes
    left_ms: int
    name: bytes
    tags: bytes
    data: bytes


def parse_read(reply: bytes) -> Entry:
    line, _, data = reply.partition(b"\n")
    verdict, left_ms, name, tags = line.split(b" ", 3)
    return Entry(verdict, int(left_ms), name, tags, data)


RENEW = Script(
    _OWN,
    _LEASES,
    """
local owner, lease, is_hung = ARGV[1], tonumber(ARGV[2]), ARGV[3] == '1'
if redis.call('HGET', key, 'owner') ~= owner then return end
if not is_hung then redis.call('HSET', key, 'lease_until', now + lease) end
keep_for(10 * lease)
""",
)
"""Extend a lease. That of a loader that seems to hang ends, but it may still store its value."""

HAS_LEASE = Script("return redis.pcall('HGET', key, 'owner') == ARGV[1]")

STORE = Script(
    _OWN,
    """
local role, generation, value, tags, variant, cost, fresh, keep = unpack(ARGV)
if role == 'writer' and redis.call('HGET', key, 'written') == generation then return 1 end
if redis.call('HGET', key, 'generation') ~= generation then
    -- The order in which overlapping writes reached the source is unknown, so neither is cached.
    if role == 'writer' then redis.call('DEL', key) end
    return 0
end
redis.call('HSET', key, 'value', value, 'cost', cost, 'fresh_until', now + fresh, 'stored_at', now)
redis.call('HDEL', key, 'tags', 'variant', 'owner', 'lease_until', 'generation', 'ended',
    'retry_at')
-- With the end of the TTL, so that it does not vouch for a value that another program puts here.
if variant ~= '' then redis.call('HSET', key, 'variant', variant .. now + fresh) end
if tags ~= '' then redis.call('HSET', key, 'tags', tags) end
if role == 'writer' then redis.call('HSET', key, 'written', generation) end
redis.call('PEXPIRE', key, keep)
return 1
""",
)
"""Store the value of a loader or a writer, unless it was overtaken."""

RELEASE = Script(
    _OWN,
    """
local owner, reason, pause = unpack(ARGV)
if redis.call('HGET', key, 'owner') ~= owner then return end
redis.call('HDEL', key, 'owner', 'lease_until')
if reason == 'uncached' then redis.call('HDEL', key, 'value', 'tags') end
if reason ~= 'interrupted' then redis.call('HSET', key, 'ended', owner, 'retry_at', now + pause) end
""",
)
"""Give up a lease without a new value: the load has failed, was interrupted, or is uncached."""

BEGIN_WRITE = Script(
    _OWN,
    _LEASES,
    """
redis.call('DEL', key)
redis.call('HSET', key, 'writer', ARGV[1])
take_lease(ARGV[1], unique(ARGV[1]), tonumber(ARGV[2]))
return now_us
""",
)
"""Remove the value before the source changes, so that a writer's death leaves no old value."""

DELETE = Script(_OWN, "redis.call('DEL', key) return now_us")

DELETE_OLDER = Script(
    _OWN,
    """
local created = redis.call('HGET', key, 'cache_created')
if created and tonumber(created) < tonumber(ARGV[1]) then redis.call('DEL', key) end
""",
)
"""Repeat the deletion of that time, if a failover has undone it. A newer entry stays."""

DELETE_TAGGED = Script(
    _OWN,
    """
if redis.call('HGET', key, 'tags') == ARGV[1] then redis.call('HDEL', key, 'value', 'tags') end
""",
)
"""Remove a value with these outdated tags."""

TAG_VERSION = Script(
    _LEASES,
    """
local proposal, lifetime = ARGV[1], tonumber(ARGV[2])
if redis.call('PTTL', key) < lifetime / 2 then  -- so most reads write nothing
    redis.call('HSETNX', key, 'version', unique(proposal))
    keep_for(lifetime)
end
return redis.call('HGET', key, 'version')
""",
)
"""Return the random version of a tag. One that was deleted, or evicted, gets the proposed one."""

PROBE = Script("return key")
"""Return the name that a key has in Redis, since a client may add a prefix."""

SCAN = Script("""
local pattern = string.gsub(ARGV[1], '[%*%?%[\\\\]', '\\\\%0') .. '*'
return redis.call('SCAN', ARGV[2], 'MATCH', pattern, 'COUNT', 1000)
""")
"""Return a page of the keys with a prefix. In a script, no client changes these names."""

DELETE_LOADED = Script(
    _OWN,
    """
local cost, generation, owner, writer, written = unpack(redis.call(
    'HMGET', key, 'cost', 'generation', 'owner', 'writer', 'written'))
if owner and owner == writer then return end  -- a write has begun, and no loader has run since
if cost ~= '-1' or generation or not written then redis.call('DEL', key) end
""",
)
"""Remove what was loaded or set before a queued write reached the source. A written value stays."""
