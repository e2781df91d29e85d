// Writes numbers all the time with one of the libraries for Node.js, each client to a key of its own.
// Ends when its input does, and prints what was acknowledged, the errors and the longest wait.
// ioredis sleeps before it connects again, so for each write whose connection was closed the parts of
// the wait are noted: until it was closed, the sleep, and the rest.
const { LIBRARY, HOST, PORT, SENTINEL_PORTS, SENTINEL_NAME, CLIENTS } = process.env;
const acknowledged = {};
const errors = [];
const parts = [];
let longest = 0;
let isOver = false;

async function connect() {
  if (LIBRARY === 'node-redis') {
    const { createClient } = require('redis');
    const client = createClient({ socket: { host: HOST, port: Number(PORT) }, RESP: 3 });
    client.on('error', () => {}); // of connections: what counts is what becomes of the writes
    await client.connect();
    return client;
  }
  const Redis = require('ioredis');
  const sentinels = SENTINEL_PORTS.split(',').map((port) => ({ host: '127.0.0.1', port }));
  const client = new Redis({ sentinels, name: SENTINEL_NAME });
  client.on('error', () => {});
  return client;
}

async function write(client, key) {
  let closed = null;
  if (LIBRARY === 'ioredis') {
    client.on('reconnecting', (sleep) => (closed ??= { at: performance.now(), sleep }));
  }
  for (let value = 1; !isOver; value++) {
    const started = performance.now();
    try {
      await client.set(key, String(value));
      acknowledged[key] = value;
    } catch (error) {
      errors.push(error.message);
    }
    const ended = performance.now();
    longest = Math.max(longest, ended - started);
    if (closed) parts.push([closed.at - started, closed.sleep, ended - closed.at - closed.sleep]);
    closed = null;
    await new Promise((resolve) => setTimeout(resolve, 2));
  }
}

async function main() {
  process.stdin.resume().on('end', () => (isOver = true));
  const clients = await Promise.all([...Array(Number(CLIENTS)).keys()].map(connect));
  await Promise.all(clients.map((client, number) => write(client, `key-${number}`)));
  process.stdout.write(JSON.stringify({ acknowledged, errors, longest, parts }), () => process.exit(0));
}

main();
