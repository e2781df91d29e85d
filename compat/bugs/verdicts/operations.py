"""What a generated program can do with a key, and what must hold afterwards.

Each operation is written once, as a coroutine. With a blocking client it never suspends.
"""

import inspect
import uuid
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from typing import Any, Final

import redis

_CHARGE: Final = "redis.call('incrby', KEYS[1], 30)"
_CHARGE_ONCE: Final = f"if redis.call('setnx', KEYS[1] .. ':paid', 1) == 1 then {_CHARGE} end"
_ASSIGN: Final = "redis.call('set', KEYS[1], 30)"


@dataclass(frozen=True)
class Operation:
    """``perform(client, key)``, after which ``has_effect(client, key)`` must be true."""

    perform: Callable[[Any, str], Coroutine[Any, Any, None]]
    has_effect: Callable[[Any, str], bool]

    def __repr__(self) -> str:
        return self.perform.__name__


def queue_of(key: str) -> str:
    """Return the name of a list that holds one job when the program starts."""
    return f"{key}:jobs"


async def _reply(result: Any) -> Any:
    return await result if inspect.isawaitable(result) else result


async def _assign(client: Any, key: str) -> None:
    await _reply(client.set(key, 30))


async def _increment(client: Any, key: str) -> None:
    await _reply(client.incrby(key, 30))


async def _read_and_add(client: Any, key: str) -> None:
    balance = int(await _reply(client.get(key)) or 0)
    await _reply(client.set(key, balance + 30))


async def _assign_with_random_receipt(client: Any, key: str) -> None:
    await _reply(client.set(f"receipt:{uuid.uuid4()}", uuid.uuid4().hex))
    await _reply(client.set(key, 30))


async def _assign_under_lock(client: Any, key: str) -> None:
    if await _reply(client.set(f"{key}:lock", "mine", nx=True)):
        await _reply(client.set(key, 30))


async def _assign_in_pipeline(client: Any, key: str) -> None:
    await _reply(client.pipeline(transaction=False).set(key, 30).expire(key, 600).execute())


async def _assign_and_read_in_pipeline(client: Any, key: str) -> None:
    await _reply(client.pipeline(transaction=False).set(key, 30).get(key).execute())


async def _increment_in_pipeline(client: Any, key: str) -> None:
    await _reply(client.pipeline(transaction=False).incrby(key, 30).expire(key, 600).execute())


async def _replace_in_transaction(client: Any, key: str) -> None:
    await _reply(client.pipeline().delete(key).rpush(key, "job").execute())


async def _append_in_transaction(client: Any, key: str) -> None:
    await _reply(client.pipeline().rpush(key, "job").expire(key, 600).execute())


async def _charge_by_script(client: Any, key: str) -> None:
    await _reply(client.eval(_CHARGE, 1, key))


async def _charge_once_by_script(client: Any, key: str) -> None:
    await _reply(client.eval(_CHARGE_ONCE, 1, key))


async def _rely_on_loaded_script(client: Any, key: str) -> None:
    sha = await _reply(client.script_load(_CHARGE_ONCE))
    await _reply(client.evalsha(sha, 1, key))


async def _assign_by_registered_script(client: Any, key: str) -> None:
    await _reply(client.register_script(_ASSIGN)([key]))


async def _rename_again_after_error(client: Any, key: str) -> None:
    if await _reply(client.exists(key)):
        return
    try:
        await _reply(client.rename(queue_of(key), key))
    except redis.ConnectionError:
        await _reply(client.rename(queue_of(key), key))


async def _move_job(client: Any, key: str) -> None:
    await _reply(client.lmove(queue_of(key), key))


async def _pop_and_push_job(client: Any, key: str) -> None:
    if job := await _reply(client.lpop(queue_of(key))):
        await _reply(client.rpush(key, job))


async def _leak_connection_on_error(client: Any, key: str) -> None:
    connection = await _reply(client.connection_pool.get_connection())
    await _reply(connection.send_command("SET", key, 30))
    await _reply(connection.read_response())
    await _reply(client.connection_pool.release(connection))


def _is_charged_once(client: Any, key: str) -> bool:
    return bool(client.get(key) == b"30")


def _is_charged_at_most_once(client: Any, key: str) -> bool:
    return client.get(key) in (None, b"30")


def _has_one_job(client: Any, key: str) -> bool:
    return bool(client.llen(key) == 1)


def _has_kept_the_job(client: Any, key: str) -> bool:
    return bool(client.exists(key, queue_of(key)) == 1)


IDEMPOTENT: Final = (
    Operation(_assign, _is_charged_once),
    Operation(_assign_with_random_receipt, _is_charged_once),
    Operation(_assign_in_pipeline, _is_charged_at_most_once),
    Operation(_assign_and_read_in_pipeline, _is_charged_once),
    Operation(_assign_by_registered_script, _is_charged_once),
    Operation(_replace_in_transaction, _has_one_job),
    Operation(_charge_once_by_script, _is_charged_once),
    Operation(_move_job, _has_kept_the_job),
)
FRAGILE: Final = (
    Operation(_increment, _is_charged_once),
    Operation(_read_and_add, _is_charged_once),
    Operation(_assign_under_lock, _is_charged_once),
    Operation(_increment_in_pipeline, _is_charged_at_most_once),
    Operation(_append_in_transaction, _has_one_job),
    Operation(_charge_by_script, _is_charged_at_most_once),
    Operation(_rely_on_loaded_script, _is_charged_once),
    Operation(_rename_again_after_error, _has_one_job),
    Operation(_pop_and_push_job, _has_kept_the_job),
    Operation(_leak_connection_on_error, _is_charged_once),
)
"""The two lists only balance the choice. Whether a program is correct is decided by Redis."""
