// node node_client.js LIBRARY URL OPTIONS: increments each key that it reads, and prints the reply or the error.
const readline = require("node:readline");

async function main(library, url, options) {
  const ignore = () => {};
  const client =
    library === "ioredis"
      ? new (require("ioredis"))(url, options).on("error", ignore)
      : await require("redis").createClient({ url, ...options }).on("error", ignore).connect();
  for await (const key of readline.createInterface({ input: process.stdin }).on("close", process.exit)) {
    const outcome = await client.incr(key).then(
      (reply) => ({ reply }),
      (error) => ({ error: `${error.constructor.name}: ${error.message}` }),
    );
    console.log(JSON.stringify(outcome));
  }
}

main(process.argv[2], process.argv[3], JSON.parse(process.argv[4]));
