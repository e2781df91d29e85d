"""Items with versions in FastAPI, behind an ``AsyncCache``."""

import asyncio
import sqlite3
from contextlib import closing, suppress

import redis.asyncio
from fastapi import FastAPI
from settings import DATABASE, QUERY_S, new_client

from pyredis.caching import AsyncCache, UnavailableError, cached

application = FastAPI()
cache = AsyncCache(new_client(redis.asyncio))


def query(statement, item):
    with closing(sqlite3.connect(DATABASE, timeout=30)) as connection, connection:
        return connection.execute(statement, [item]).fetchone()[0]


@cached(cache, key=lambda item, loads: item)
async def version_of(item, loads):
    loads.append(item)
    version = await asyncio.to_thread(query, "SELECT version FROM item WHERE id = ?", item)
    await asyncio.sleep(QUERY_S)
    return version


@application.get("/items/{item}")
async def read(item: int):
    loads = []
    return {"version": await version_of(item, loads), "loads": len(loads)}


@application.post("/items/{item}")
async def change(item: int):
    statement = "UPDATE item SET version = version + 1 WHERE id = ? RETURNING version"
    version = await asyncio.to_thread(query, statement, item)
    with suppress(UnavailableError):  # the cache repeats it in the background
        await version_of.invalidate(item, [])
    return {"version": version}
