// ioredis with its default settings for Sentinel: every acknowledged write survives a failover.
const assert = require("node:assert");
const Redis = require("ioredis");

const ports = process.env.MEMBER_PORTS.split(" ").map(Number);
const sentinels = ports.map((port) => ({ host: "127.0.0.1", port }));

async function main() {
  const client = new Redis({ sentinels, name: "mymaster" });
  client.on("error", () => {}); // It reports each attempt to reach the dead leader.
  const writes = [];
  for (let number = 0; number < 1000; number++) {
    writes.push(client.sadd("numbers", number));
    if (number % 50 === 0) await Promise.all(writes);
    if (number === 520) process.kill(Number(process.env.LEADER_PID), "SIGKILL");
  }
  await Promise.all(writes);
  assert.strictEqual(await client.scard("numbers"), 1000);
  assert.notStrictEqual(client.stream.remotePort, Number(process.env.REDIS_PORT));
  await client.quit();
  console.log("1000 of 1000 writes are there after a kill of the leader");
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
