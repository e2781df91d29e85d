// BullMQ: jobs are queued, and a worker completes them and keeps the last ten.
const { Queue, Worker } = require("bullmq");

const { REDIS_PORT: port, KEY_PREFIX: prefix } = process.env;
const options = { connection: { host: "127.0.0.1", port: Number(port) }, prefix };
const JOBS = 50;

async function main() {
  const queue = new Queue("mail", options);
  for (let number = 0; number < JOBS; number++) {
    const data = { to: `user${number}@example.org`, items: [7, 42] };
    await queue.add("send", data, { attempts: 3, removeOnComplete: 10 });
  }
  const worker = new Worker("mail", async (job) => ({ sent: job.data.to }), options);
  let completed = 0;
  await new Promise((resolve) => worker.on("completed", () => ++completed === JOBS && resolve()));
  await worker.close();
  await queue.close();
}

main();
