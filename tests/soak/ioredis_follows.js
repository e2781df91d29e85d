// ioredis writes all the time and finds the primary by Sentinel; ends when its input does.
const Redis = require('ioredis');

const sentinels = process.env.SENTINEL_PORTS.split(',').map((port) => ({ host: '127.0.0.1', port }));
const client = new Redis({ sentinels, name: process.env.SENTINEL_NAME });
let isOver = false;
let written = 0;
const errors = [];

client.on('error', () => {}); // of connections: what counts is what becomes of the writes
process.stdin.resume().on('end', () => (isOver = true));

async function main() {
  while (!isOver) {
    try {
      await client.incr('by-ioredis');
      written += 1;
    } catch (error) {
      errors.push(error.message);
    }
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
  client.disconnect();
  console.log(JSON.stringify({ written, errors }));
}

main();
