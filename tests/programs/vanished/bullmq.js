// BullMQ for vanish.py: `node bullmq.js send` or `node bullmq.js work`.
const fs = require("fs");
const { setTimeout: sleep } = require("timers/promises");
const { Queue, Worker } = require("bullmq");

const url = new URL(process.env.REDIS_URL);
const connection = { host: url.hostname, port: Number(url.port), db: Number(url.pathname.slice(1)) };
const now = () => Number(process.hrtime.bigint()) / 1e9; // the clock of Python's time.monotonic
const note = (file, ...words) => fs.appendFileSync(file, words.join(" ") + "\n");
const failed = (error) => note(process.env.SENT, 0, now(), now(), "error", JSON.stringify(error.message));

async function send() {
  const queue = new Queue("vanish", { connection }).on("error", failed);
  for (let number = 1; !fs.existsSync(process.env.STOP); number++) {
    const began = now();
    await queue.add("work", { number }, { removeOnComplete: true }).then(
      () => note(process.env.SENT, number, began, now()),
      failed,
    );
    await sleep(1000 * Number(process.env.INTERVAL));
  }
  process.exit(0);
}

if (process.argv[2] === "send") send();
else new Worker("vanish", async (job) => note(process.env.RAN, job.data.number, now()), { connection }).on("error", failed);
