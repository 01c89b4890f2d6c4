// node-redis 4 reads FT.INFO by position, 5 and 6 by name.
const assert = require("node:assert/strict");

async function use(major, RESP) {
  console.log(`node-redis ${major}, RESP${RESP}`);
  const client = require(`redis${major}`).createClient({url: process.env.REDIS_URL, RESP, unstableResp3: true});
  await client.connect();
  const {ft} = client;
  const create = () => ft.create("notes", {text: "TEXT", kind: "TAG", price: "NUMERIC"}, {PREFIX: "note:", STOPWORDS: ["und"]});
  await assert.rejects(ft.dropIndex("notes"), {message: "Unknown index name"});
  await create();
  await assert.rejects(create(), {message: "Index already exists"});
  await assert.rejects(client.sendCommand(["FT.ALIASDEL", "now"]), {message: "Alias does not exist"});
  await ft.aliasAdd("now", "notes");
  await assert.rejects(ft.aliasAdd("now", "notes"), {message: "Alias already exists"});
  await client.hSet("note:1", {text: "oat milk", kind: "food", price: 2});
  await client.hSet("note:2", {text: "milk jug", kind: "tool", price: 9});
  await client.hSet("note:bad", {price: "dear"});

  const info = await ft.info("now");
  const figures = major === 4
    ? [info.numDocs, info.numTerms, info.hashIndexingFailures, info.indexing, info.percentIndexed, info.gcStats.totalCycles]
    : [info.num_docs, info.num_terms, info.hash_indexing_failures, info.indexing, info.percent_indexed, info.gc_stats.total_cycles];
  assert.deepEqual(figures.map(Number), [2, 3, 1, 0, 1, 0]);
  assert.deepEqual(info.stopWords ?? info.stopwords_list, ["und"]);
  assert.deepEqual(info.attributes.map((field) => field.attribute), ["text", "kind", "price"]);

  const found = await ft.search("now", "milk", {SORTBY: {BY: "price", DIRECTION: "DESC"}});
  assert.deepEqual((found.documents ?? found.results).map((one) => one.id), ["note:2", "note:1"]);
  const sum = {type: "GROUPBY", REDUCE: {type: "SUM", property: "@price", AS: "sum"}};
  const [row] = (await ft.aggregate("now", "milk", {STEPS: [sum]})).results;
  assert.equal((row.extra_attributes ?? row).sum, "11");
  await ft.dropIndex("notes", {DD: true});
  await client.quit();
}

(async () => {
  for (const [major, RESP] of [[4, 2], [5, 2], [5, 3], [6, 2], [6, 3]]) await use(major, RESP);
})();
