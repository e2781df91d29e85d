// The checkout service: sessions, a leaderboard and a rate limit in Redis, with ioredis.
//
// Each use of Redis needs its own answer to "what happens during a failover?":
//   a cached product   is loaded from the catalog instead;
//   the rate limit     lets every request pass;
//   a session          exists only in Redis, so its requests wait for the new primary;
//   the leaderboard    is written as totals from the database, so a repeated write does no harm.
//
// The environment variables are described in README.md.

const fs = require("node:fs");
const http = require("node:http");
const { setTimeout: sleep } = require("node:timers/promises");
const Redis = require("ioredis");

const SESSION_TTL_S = 1800;
const REQUESTS_PER_SECOND = 20; // for each session
const FAILOVER_LIMIT_MS = 30000;

const env = process.env;
const tls = { ca: fs.readFileSync(env.REDIS_CA) };
const redis = new Redis({
  name: "mymaster",
  sentinels: env.REDIS_SENTINELS.split(",")
    .map((address) => address.split(":"))
    .map(([host, port]) => ({ host, port: +port })),
  sentinelUsername: env.REDIS_USER,
  sentinelPassword: env.REDIS_PASSWORD,
  sentinelTLS: tls,
  username: env.REDIS_USER,
  password: env.REDIS_PASSWORD,
  tls,
  enableTLSForSentinelMode: true,
  // Not failoverDetector: if it fires during a reconnection, ioredis 6.0 never connects again.
  // Sentinel disconnects the clients of a primary that it demotes, which has the same effect.
  retryStrategy: () => 200,
  commandTimeout: 1000,
  // Fail at once while disconnected, so that each caller can decide whether to wait.
  enableOfflineQueue: false,
  autoResendUnfulfilledCommands: false,
});
redis.on("error", (error) => console.error(`Redis: ${error.message}`));

// In a script, because a counter must never be left without its TTL.
redis.defineCommand("countRequest", {
  numberOfKeys: 1,
  lua: `local count = redis.call('INCR', KEYS[1])
        if count == 1 then redis.call('EXPIRE', KEYS[1], 1) end
        return count`,
});

class HttpError extends Error {
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/** Repeat an idempotent operation until it succeeds, for as long as a failover may take. */
async function acrossFailover(operation) {
  const deadline = Date.now() + FAILOVER_LIMIT_MS;
  for (;;) {
    try {
      return await operation();
    } catch (error) {
      if (Date.now() > deadline) throw new HttpError(503, error.message);
      await sleep(100 + 200 * Math.random()); // jitter, so that requests do not return all at once
    }
  }
}

async function catalog(method, path, body) {
  const response = await fetch(`http://127.0.0.1:${env.CATALOG_PORT}${path}`, {
    method,
    headers: { "content-type": "application/json" },
    body: JSON.stringify(body),
  });
  if (!response.ok) throw new HttpError(response.status, `the catalog refused ${path}`);
  return response.json();
}

/** The hash in which the catalog caches a product: see docs/reference/caching.md. */
const productKey = (id) => `catalog:product(${Number(id)})`;

/** Read the catalog's cache. On a miss, ask the catalog, which loads and stores the product. */
async function productName(id) {
  const [json, freshUntil] = await redis
    .hmget(productKey(id), "value", "fresh_until")
    .catch(() => []);
  const cached = json && Number(freshUntil) > Date.now() ? JSON.parse(json) : null;
  return (cached ?? (await catalog("GET", `/products/${id}`))).name;
}

/** Make both services forget a product, for example after the database was edited by hand. */
async function invalidateProduct(id) {
  return { wasCached: (await acrossFailover(() => redis.del(productKey(id)))) === 1 };
}

async function limitRate(session) {
  const count = await redis.countRequest(`rate:${session}`).catch(() => 0);
  if (count > REQUESTS_PER_SECOND) throw new HttpError(429, "too many requests");
}

async function putItem(session, id, quantity) {
  await limitRate(session);
  const name = await productName(id);
  const key = `session:${session}`;
  await acrossFailover(async () => {
    // Replication is asynchronous. WAIT confirms that a replica has the cart, and Sentinel promotes
    // the replica with the most data. The pipeline keeps WAIT on the connection of the write.
    const results = await redis
      .pipeline()
      .hset(key, id, quantity)
      .expire(key, SESSION_TTL_S)
      .call("WAIT", 1, 500)
      .exec();
    for (const [error] of results) if (error) throw error;
    if (results[2][1] < 1) throw new Error("no replica has the cart");
  });
  return { name, quantity: +quantity };
}

async function order(session) {
  await limitRate(session);
  const cart = await acrossFailover(() => redis.hgetall(`session:${session}`));
  if (Object.keys(cart).length === 0) throw new HttpError(404, "the cart is empty");
  const sold = await catalog("PUT", `/orders/${session}`, cart);
  const scores = Object.entries(sold).flatMap(([id, units]) => [units, id]);
  await acrossFailover(() => redis.zadd("bestsellers", "GT", ...scores));
  await acrossFailover(() => redis.del(`session:${session}`));
  return cart;
}

async function bestsellers() {
  const ids = await acrossFailover(() => redis.zrevrange("bestsellers", 0, 2));
  return Promise.all(ids.map(productName));
}

const ROUTES = [
  [/^DELETE \/cache\/(\d{1,6})$/, invalidateProduct],
  [/^PUT \/sessions\/(\w+)\/cart\/(\d{1,6})\/([1-9]\d?)$/, putItem],
  [/^POST \/sessions\/(\w+)\/order$/, order],
  [/^GET \/bestsellers$/, bestsellers],
];

async function route(line) {
  for (const [pattern, handler] of ROUTES) {
    const match = pattern.exec(line);
    if (match) return handler(...match.slice(1));
  }
  throw new HttpError(404, "no such path");
}

http
  .createServer(async (request, response) => {
    const body = await route(`${request.method} ${request.url}`).catch((error) => {
      response.statusCode = error.status ?? 500;
      return { error: error.message };
    });
    response.setHeader("content-type", "application/json");
    response.end(JSON.stringify(body));
  })
  .listen(+env.CHECKOUT_PORT, "127.0.0.1");
