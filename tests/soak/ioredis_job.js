// The job of clients.py with ioredis: each turn adds one to a counter in each of four ways.
// Prints a line of JSON after each turn. Ends when its input does.
const Redis = require("ioredis");
const { CLUSTER_PORT, KEYS, SCRIPT } = process.env;
const cluster = new Redis.Cluster([{ host: "127.0.0.1", port: Number(CLUSTER_PORT) }]);
cluster.on("error", () => {}); // of connections: what counts is what becomes of the commands
let isOver = false;
process.stdin.resume().on("end", () => (isOver = true));

async function together(commands) {
  for (const [error] of await commands.exec()) if (error) throw error;
}

const parts = {
  async set(key) {
    await cluster.incr(key);
    await cluster.call("spublish", `${key}:news`, "hello");
  },
  pipeline: (key) => together(cluster.pipeline().incr(key).set(`${key}:last`, "x")),
  transaction: (key) => together(cluster.multi().incr(key).set(`${key}:last`, "x")),
  script: (key) => cluster.eval(SCRIPT, 1, key),
};

async function main() {
  for (let turns = 1; !isOver; turns++) {
    const errors = [];
    for (const [part, run] of Object.entries(parts)) {
      try {
        await run(`{${(turns - 1) % Number(KEYS)}}ioredis-${part}`);
      } catch (error) {
        errors.push(`${part}: ${error.message.split(".")[0]}`);
      }
    }
    console.log(JSON.stringify({ turns, errors }));
  }
  process.exit(0);
}

main();
