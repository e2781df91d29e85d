"""The catalog service: products and orders in SQLite, with ``pyredis.caching`` in front.

If Redis is unreachable, reads go to the database, so this service never waits for a failover.
The environment variables are described in README.md.
"""

import contextlib
import logging
import os
import sqlite3
import threading
from collections import Counter

import flask
import prometheus_client
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from pyredis.caching import Cache, UnavailableError, cached

app = flask.Flask(__name__)
counts = Counter()

# The client comes from ``bind`` below, so a test can import this module and bind another one.
cache = Cache(namespace="catalog", ttl=600, metrics=True)

database = sqlite3.connect(os.environ["DATABASE"], check_same_thread=False)
database.row_factory = sqlite3.Row
database_lock = threading.Lock()


def query(statement, *parameters):
    """Run one statement in a transaction, and return its rows as dicts."""
    with database_lock, database:
        return [dict(row) for row in database.execute(statement, parameters)]


@cached(cache, name="product")  # checkout.js knows the key, such as catalog:product(7)
def load_product(product_id):
    """Return a product, or None. None is cached too, so unknown IDs do not reach the database."""
    counts["database_reads"] += 1
    rows = query("SELECT id, name, cents FROM products WHERE id = ?", product_id)
    return rows[0] if rows else None


@app.get("/products/<int(max=999999):product_id>")
def get_product(product_id):
    product = load_product(product_id)
    counts["lookups"] += 1
    return product or flask.abort(404)


@app.put("/products/<int(max=999999):product_id>/cents/<int(max=999999):cents>")
def set_price(product_id, cents):
    query("UPDATE products SET cents = ? WHERE id = ?", cents, product_id)
    # After the commit, or a reader could cache the old price. During a failover, a late price is
    # better for this shop than a failed request; the cache repeats the invalidation by itself.
    with contextlib.suppress(UnavailableError):
        load_product.invalidate(product_id)
    return get_product(product_id)


@app.put("/orders/<order_id>")
def put_order(order_id):
    """Store an order, given as {product ID: quantity}. Return the units sold of its products.

    Storing the same order again changes nothing, so a client may retry.
    """
    sold = {}
    for product_id, quantity in flask.request.get_json().items():
        query("INSERT OR IGNORE INTO orders VALUES (?, ?, ?)", order_id, product_id, quantity)
        total = query("SELECT sum(quantity) AS units FROM orders WHERE product = ?", product_id)
        sold[product_id] = total[0]["units"]
    return sold


@app.get("/metrics")
def get_metrics():
    return prometheus_client.generate_latest(), {"content-type": "text/plain; version=0.0.4"}


@app.get("/stats")
def get_stats():
    return dict(counts)


def connect_to_primary():
    """Return a client that asks the Sentinels for the primary."""
    # With short timeouts and no retries, the cache finds a new primary soon after a failover.
    options = {
        "username": os.environ["REDIS_USER"],
        "password": os.environ["REDIS_PASSWORD"],
        "ssl": True,
        "ssl_ca_certs": os.environ["REDIS_CA"],
        "socket_timeout": 0.5,
        "socket_connect_timeout": 0.5,
        "retry": Retry(NoBackoff(), 0),
    }
    addresses = [address.split(":") for address in os.environ["REDIS_SENTINELS"].split(",")]
    sentinels = [(host, int(port)) for host, port in addresses]
    return redis.Sentinel(sentinels, sentinel_kwargs=options).master_for("mymaster", **options)


if __name__ == "__main__":
    cache.bind(connect_to_primary())
    logging.getLogger("werkzeug").setLevel(logging.WARNING)
    app.run(port=int(os.environ["CATALOG_PORT"]))
