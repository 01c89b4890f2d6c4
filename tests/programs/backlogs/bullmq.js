// The BullMQ calls of bullmq_backlog.py: `node bullmq.js ACTION`.
const fs = require("fs");
const { setTimeout: sleep } = require("timers/promises");
const { Queue, Worker } = require("bullmq");

const sentinels = process.env.SENTINELS.split(",").map((address) => {
  const [host, port] = address.split(":");
  return { host, port: Number(port) };
});
const connection = { sentinels, name: "mymaster" };
const queue = new Queue("backlog", { connection });
queue.on("error", () => {}); // ioredis reconnects by itself

const actions = {
  async samples() {
    const worker = new Worker("backlog", async (job) => {
      if (job.name === "failed") throw new Error("as planned");
    }, { connection });
    for (const state of ["completed", "failed"]) {
      await queue.add(state, { to: "ada@example.com" }, { jobId: `${state}-sample` });
      while (!(await queue.getJobCountByTypes(state))) await sleep(50);
    }
    await worker.close();
  },
  async work() {
    const worker = new Worker("backlog", async (job) => {
      await sleep(20);
      fs.appendFileSync(process.env.RAN, `${job.id}\n`);
    }, { connection, stalledInterval: 2000 });
    worker.on("error", console.error);
    await new Promise((resolve) => process.on("SIGTERM", resolve));
    await worker.close();
  },
  retry: () => queue.retryJobs(),
  drain: () => queue.drain(),
  clean: () => queue.clean(0, 0, "completed"),
  obliterate: () => queue.obliterate({ force: true }),
};

actions[process.argv[2]]().then(
  () => process.exit(0),
  (error) => {
    console.error(error.message);
    process.exit(1);
  },
);
