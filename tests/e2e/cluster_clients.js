// Prints what node-redis and ioredis see of a cluster: node cluster_clients.js PORT
const {createCluster} = require("redis");
const {Cluster} = require("ioredis");

const seed = {host: "127.0.0.1", port: Number(process.argv[2])};
const LIBRARY = "#!lua name=lib\nredis.register_function('f', function() return 1 end)";
const NAMES = ["a", "b", "c", "d"];
const seen = {};

async function note(what, call) {
  seen[what] = await call().catch((error) => `error: ${error.message}`);
}

async function until(holds) {
  while (!holds()) await new Promise((done) => setTimeout(done, 10));
}

// `listen` subscribes a new client, which chooses a node at random.
async function channels(publisher, listen) {
  const lists = Array.from({length: 6}, () => []);
  const closers = await Promise.all(lists.map((list) => listen((text) => list.push(text))));
  let count = 0;
  for (const name of NAMES) {
    await publisher.publish(name, name);
    count += 2;
    await until(() => lists.every((list) => list.length >= count));
  }
  closers.forEach((close) => close());
  return lists;
}

async function nodeRedis() {
  const connect = () => createCluster({rootNodes: [{socket: seed}], useReplicas: true}).connect();
  const client = await connect();
  const calls = [
    ["functionLoad", LIBRARY], ["functionLoad", LIBRARY], ["fCall", "f", {keys: ["a"]}],
    ["functionDelete", "lib"], ["functionDelete", "lib"], ["functionFlush"],
    ["scriptLoad", "return 1"], ["scriptExists", ["e0e1f9fabfc9d4800c877a703b823ac0578ff8db"]], ["scriptFlush"],
    ["aclSetUser", "some", "off"], ["configSet", "slowlog-max-len", "99"], ["configResetStat"], ["ping"],
    ["mSet", {a: "1", b: "2"}], ["del", ["a", "b"]], ["set", "a", "1"], ["flushAll"], ["del", "a"], ["flushDb"],
    ...NAMES.map((name) => ["get", `{${name}}none`]),
  ];
  for (const [place, [name, ...words]] of calls.entries()) {
    await note(`node-redis ${place} ${name}`, () => client[name](...words));
  }
  await note("node-redis nodes", async () => [client.masters.length, client.replicas.length]);
  await note("node-redis channels", () => channels(client, async (hear) => {
    const listener = await connect();
    await listener.subscribe(NAMES, hear);
    await listener.pSubscribe("?", hear);
    return () => listener.destroy();
  }));
  client.destroy();
}

async function ioredis() {
  const client = new Cluster([seed], {scaleReads: "slave"});
  await client.ping();
  const calls = [
    ["master", "FUNCTION", "LOAD", LIBRARY], ["master", "FUNCTION", "LOAD", LIBRARY],
    ["master", "FUNCTION", "DELETE", "lib"], ["master", "FUNCTION", "DELETE", "lib"],
    ["master", "FLUSHALL"], ["master", "DBSIZE"], ["all", "SCRIPT", "LOAD", "return 1"], ["all", "PING"],
  ];
  for (const [place, [role, ...words]] of calls.entries()) {
    const ask = (node) => node.call(...words).catch((error) => `error: ${error.message}`);
    await note(`ioredis ${place} ${words[0]}`, () => Promise.all(client.nodes(role).map(ask)));
  }
  await note("ioredis reads", () => Promise.all(NAMES.map((name) => client.get(`{${name}}none`))));
  await note("ioredis channels", () => channels(client, async (hear) => {
    const listener = new Cluster([seed]);
    listener.on("message", (channel, text) => hear(text));
    listener.on("pmessage", (pattern, channel, text) => hear(text));
    await listener.subscribe(...NAMES);
    await listener.psubscribe("?");
    return () => listener.disconnect();
  }));
  client.disconnect();
}

nodeRedis().then(ioredis).then(() => process.stdout.write(JSON.stringify(seen), () => process.exit()));
