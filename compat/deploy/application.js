// The counterpart of application.py with ioredis. Its keys are others, so both can share a group.
const readline = require("node:readline");
const { setTimeout: sleep } = require("node:timers/promises");
const Redis = require("ioredis");

const KEYS = Array.from({ length: 200 }, (_, number) => `item:${number}`);
const ROUND_MS = 60000;
const RETRY_MS = 100;

function addresses(variable) {
  const pairs = process.env[variable].split(",").map((each) => each.split(":"));
  return pairs.map(([host, port]) => ({ host, port: Number(port) }));
}

function connect() {
  const password = process.env.REDIS_PASSWORD;
  if (!process.env.REDIS_SENTINELS) {
    return new Redis.Cluster(addresses("REDIS_NODES"), { redisOptions: { password } });
  }
  const sentinels = addresses("REDIS_SENTINELS");
  const name = process.env.REDIS_MASTER_NAME;
  return new Redis({ sentinels, name, password, sentinelPassword: password });
}

async function doRound(client) {
  const deadline = Date.now() + ROUND_MS;
  let found;
  for (;;) {
    try {
      if (found === undefined) {
        const replies = await Promise.all(KEYS.map((key) => client.exists(key)));
        found = replies.filter(Boolean).length;
      }
      await Promise.all(KEYS.map((key) => client.set(key, "written")));
      return found;
    } catch (error) {
      if (Date.now() > deadline) throw error;
      await sleep(RETRY_MS);
    }
  }
}

async function main() {
  const client = connect();
  client.on("error", () => {}); // It reports each attempt to reach the dead primary.
  console.log(`found ${await doRound(client)} keys`);
  for await (const _ of readline.createInterface({ input: process.stdin })) {
    console.log(`found ${await doRound(client)} keys`);
  }
  client.disconnect();
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
