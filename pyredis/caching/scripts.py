"""The atomic operations on Redis, in Lua.

An entry is one hash, so it lies in one cluster slot and is evicted as a whole. Times are
milliseconds on the server's clock; the clients' clocks need not agree.

    value, fresh_until   the serialized value, and the end of its TTL
    cost                 how long the value took to load; -1 if it was written
    owner, lease_until   the one caller that may load now
    generation           identifies the loads since the last change of the entry
    writer, written      the last write that began, and the last one that stored its value
    retry_at             after a failed load, the stale value is served until this time

A loader may store its result only while its generation is in the entry. Every write and every
invalidation removes the generation, so a slow loader cannot undo them. A caller that takes over an
expired lease keeps the generation; otherwise a loader slower than the lease would never succeed.

redis-py repeats a command whose reply was lost, so each script must be safe to run twice.
ENQUEUE then queues its write twice, which an idempotent writer tolerates.
"""

import hashlib


class Script:
    """Lua source, with the digest by which EVALSHA names it."""

    def __init__(self, source: str) -> None:
        self.source = source
        self.digest = hashlib.sha1(source.encode(), usedforsecurity=False).hexdigest()


_ENTRY = """
local key, time = KEYS[1], redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)

local function take_lease(owner, generation, lease)
    redis.call('HSET', key, 'owner', owner, 'generation', generation, 'lease_until', now + lease)
    -- The generation must outlive the lease, but not stay forever if its owner dies.
    if redis.call('PTTL', key) < 10 * lease then redis.call('PEXPIRE', key, 10 * lease) end
end
"""

READ = Script(
    _ENTRY
    + """
local caller, lease, head_start = ARGV[1], tonumber(ARGV[2]), tonumber(ARGV[3])
local while_revalidate, if_error = tonumber(ARGV[4]), tonumber(ARGV[5])
local value, fresh_until, cost, owner, lease_until, generation, retry_at = unpack(redis.call(
    'HMGET', key, 'value', 'fresh_until', 'cost', 'owner', 'lease_until', 'generation', 'retry_at'))

local left = value and fresh_until - now or 0
if left > 0 and left > cost * head_start then return {'hit', value, left, ''} end

local usable = value and left + while_revalidate > 0
local fallback = value and left + if_error > 0
local failed = retry_at and now < tonumber(retry_at)
local taken = owner and owner ~= caller and now < tonumber(lease_until)
if usable and (taken or failed) or fallback and failed then
    return {left > 0 and 'hit' or 'stale', value, left, ''}
end
if taken then return {'wait', value, left, ''} end

generation = generation or caller
take_lease(caller, generation, lease)
return {usable and 'refresh' or 'load', value, left, generation}
"""
)
"""Decide what a caller does. Returns the verdict, the value, its remaining TTL, the generation."""

STORE = Script(
    _ENTRY
    + """
local role, generation, value, cost, fresh, keep = unpack(ARGV)
if role == 'writer' and redis.call('HGET', key, 'written') == generation then return 1 end
if role ~= 'set' and redis.call('HGET', key, 'generation') ~= generation then
    -- The order in which overlapping writes reached the source is unknown, so neither is cached.
    if role == 'writer' then redis.call('DEL', key) end
    return 0
end
redis.call('HSET', key, 'value', value, 'cost', cost, 'fresh_until', now + fresh)
redis.call('HDEL', key, 'owner', 'lease_until', 'generation', 'retry_at')
if role == 'writer' then redis.call('HSET', key, 'written', generation) end
redis.call('PEXPIRE', key, keep)
return 1
"""
)
"""Store the value of a loader or a writer unless it was overtaken, or that of ``set`` always."""

RELEASE = Script(
    _ENTRY
    + """
if redis.call('HGET', key, 'owner') == ARGV[1] then
    redis.call('HDEL', key, 'owner', 'lease_until')
    redis.call('HSET', key, 'retry_at', now + ARGV[2])
end
"""
)
"""Give up a lease without a new value."""

BEGIN_WRITE = Script(
    _ENTRY
    + """
redis.call('DEL', key)
redis.call('HSET', key, 'writer', ARGV[1])
take_lease(ARGV[1], ARGV[1], tonumber(ARGV[2]))
"""
)
"""Remove the value before the source changes, so that a writer's death leaves no old value."""

DELETE = Script("return redis.call('DEL', KEYS[1])")

DELETE_LOADED = Script("""
local cost, generation, owner, writer = unpack(redis.call(
    'HMGET', KEYS[1], 'cost', 'generation', 'owner', 'writer'))
if owner and owner == writer then return end  -- a write has begun, and no loader has run since
if cost ~= '-1' or generation then redis.call('DEL', KEYS[1]) end
""")
"""Remove what loaders read before a queued write reached the source. A written value stays."""

ENQUEUE = Script("return redis.call('XADD', KEYS[1], '*', 'key', ARGV[1], 'value', ARGV[2])")

NEXT_WRITE = Script("""
local stream, lock, worker, lease, done = KEYS[1], KEYS[2], ARGV[1], ARGV[2], ARGV[3]
-- Deleting comes first: a full server then lets the script continue, so the queue can shrink.
redis.call('XDEL', stream, done)
if (redis.call('GET', lock) or worker) ~= worker then return false end
local oldest = lease ~= '0' and redis.call('XRANGE', stream, '-', '+', 'COUNT', 1)[1]
if not oldest then
    redis.call('DEL', lock)
    return false
end
redis.call('SET', lock, worker, 'PX', lease)
return {oldest[1], oldest[2][2], oldest[2][4]}
""")
"""Remove a finished write, renew the worker's lease, and return the next ID, key and value.

A lease of 0 ends the worker's turn. Only one worker runs at a time, which keeps writes in order.
"""
