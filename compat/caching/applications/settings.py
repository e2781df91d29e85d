"""What both applications are told by the variable SETTINGS: the database, and where Redis is."""

import json
import logging
import os

_SETTINGS = json.loads(os.environ["SETTINGS"])
DATABASE = _SETTINGS["database"]
QUERY_S = 0.01  # added to each read of the database, so that reads and changes overlap

logging.getLogger("pyredis.caching").setLevel(logging.ERROR)  # its warnings are expected


def new_client(library):
    """Return a client of ``redis`` or ``redis.asyncio`` that has nothing but its address."""
    addresses = [("127.0.0.1", port) for port in _SETTINGS["ports"]]
    if _SETTINGS["deployment"] == "sentinel":
        return library.Sentinel(addresses).master_for("mymaster")
    kind = library.RedisCluster if _SETTINGS["deployment"] == "cluster" else library.Redis
    return kind(host="127.0.0.1", port=_SETTINGS["ports"][0])
