"""The atomic operations on an entry in Redis, in Lua.

An entry is one hash, so it lies in one cluster slot and is evicted as a whole. Times are
milliseconds on the server's clock; the clients' clocks need not agree.

    value, fresh_until   the serialized value, and the end of its TTL
    tags                 JSON: the version that each of its tags had before it was loaded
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

redis-py repeats a command whose reply was lost, so each script must be safe to run twice.
"""

import hashlib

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

_IS_FOREIGN = """
local function is_foreign(name)
    return redis.pcall('HEXISTS', name, 'cache_created') ~= 1 and redis.call('EXISTS', name) == 1
end
"""
_OWN = _IS_FOREIGN + "if is_foreign(key) then return 'foreign' end\n"

_LEASES = """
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
    _OWN,
    _LEASES,
    """
local caller, awaited, lease, head_start = ARGV[1], ARGV[2], tonumber(ARGV[3]), tonumber(ARGV[4])
local while_revalidate, if_error = tonumber(ARGV[5]), tonumber(ARGV[6])
local value, fresh_until, tags, cost, owner, lease_until, generation, ended, retry_at = unpack(
    redis.call('HMGET', key, 'value', 'fresh_until', 'tags', 'cost', 'owner', 'lease_until',
        'generation', 'ended', 'retry_at'))

local left = value and fresh_until - now or 0
local function reply(verdict, name) return {verdict, value, left, tags, name or ''} end
if left > 0 and left > cost * head_start then return reply('hit') end

local usable = value and left + while_revalidate > 0
local fallback = value and left + if_error > 0
local failed = retry_at and now < tonumber(retry_at)
local taken = owner and owner ~= caller and now < tonumber(lease_until)
if usable and (taken or failed) or fallback and failed then
    return reply(left > 0 and 'hit' or 'stale')
end
if ended == awaited then return reply('pass') end
if taken then return reply('wait', owner) end

generation = generation or caller
take_lease(caller, generation, lease)
return reply(usable and 'refresh' or 'load', generation)
""",
)
"""Decide what a caller does. Returns the verdict, the value, its remaining TTL, its tags, and the
owner to wait for or the generation to load."""

PEEK = Script(
    _IS_FOREIGN,
    """
local found = {}
for at, each in ipairs(KEYS) do
    local value, fresh_until, tags = unpack(is_foreign(each) and {false, false, false}
        or redis.call('HMGET', each, 'value', 'fresh_until', 'tags'))
    found[at] = {value and tonumber(fresh_until) > now and value, tags}
end
return found
""",
)
"""Return the fresh value or nil, and the tags, of each key."""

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

STORE = Script(
    _OWN,
    """
local role, generation, value, tags, cost, fresh, keep = unpack(ARGV)
if role == 'writer' and redis.call('HGET', key, 'written') == generation then return 1 end
if redis.call('HGET', key, 'generation') ~= generation then
    -- The order in which overlapping writes reached the source is unknown, so neither is cached.
    if role == 'writer' then redis.call('DEL', key) end
    return 0
end
redis.call('HSET', key, 'value', value, 'cost', cost, 'fresh_until', now + fresh)
redis.call('HDEL', key, 'tags', 'owner', 'lease_until', 'generation', 'ended', 'retry_at')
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
take_lease(ARGV[1], ARGV[1], tonumber(ARGV[2]))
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
    redis.call('HSETNX', key, 'version', proposal)
    keep_for(lifetime)
end
return redis.call('HGET', key, 'version')
""",
)
"""Return the random version of a tag. One that was deleted, or evicted, gets the proposed one."""

PROBE = Script("return 1")

DELETE_LOADED = Script(
    _OWN,
    """
local cost, generation, owner, writer = unpack(redis.call(
    'HMGET', key, 'cost', 'generation', 'owner', 'writer'))
if owner and owner == writer then return end  -- a write has begun, and no loader has run since
if cost ~= '-1' or generation then redis.call('DEL', key) end
""",
)
"""Remove what loaders read before a queued write reached the source. A written value stays."""
