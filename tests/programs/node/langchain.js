// Both vector stores of LangChain.js with all kinds of filters, its chat history and its cache.
const assert = require("node:assert/strict");
const {createClient} = require("redis");
const {FluentRedisVectorStore, RedisCache, RedisChatMessageHistory, RedisVectorStore} = require("@langchain/redis");
const {Custom, Geo, Num, Tag, Text, Timestamp} = require("@langchain/redis");

const embed = (text) => ["buy", "milk", "oat", "call", "office", "pens"].map((word) => Number(text.includes(word)));
const embeddings = {embedQuery: async (text) => embed(text), embedDocuments: async (texts) => texts.map(embed)};
const QUERY = "buy milk";
// In the order of their distance from the query.
const NOTES = [
  {pageContent: "buy oat milk", metadata: {place: "home", price: 2, title: "my weekly shopping list", at: [13.4, 52.5], due: 100}},
  {pageContent: "buy milk and pens for the office", metadata: {place: "co-working space", price: 9, title: "more office supplies", at: [2.35, 48.85], due: 200}},
  {pageContent: "call the dentist", metadata: {place: "home", price: 80, title: "the yearly visit", at: [13.5, 52.4], due: 300}},
];
const letters = (found) => found.map((one) => "abc"[NOTES.findIndex((note) => note.pageContent === one.pageContent)]).join("");

async function useStore(redisClient, indexOptions, distance) {
  const customSchema = {place: {type: "TAG"}, price: {type: "NUMERIC", SORTABLE: true}, title: {type: "TEXT"}};
  const settings = {redisClient, indexName: "notes", indexOptions, customSchema, ttl: 600};
  await RedisVectorStore.fromDocuments(NOTES.slice(0, 2), embeddings, settings);
  const store = new RedisVectorStore(embeddings, settings);
  await store.addDocuments(NOTES.slice(2));  // numbers its keys by FT.INFO
  assert.equal(letters(await store.asRetriever(9).invoke(QUERY)), "abc");
  const [[best, far]] = await store.similaritySearchWithScore(QUERY, 1);
  assert.deepEqual(best.metadata, NOTES[0].metadata);
  assert.ok(Math.abs(far - distance) < 1e-4, `the distance is ${far}`);
  assert.equal(letters(await store.similaritySearch(QUERY, 9, ["office", "yearly"])), "bc");
  assert.equal(letters(await store.similaritySearch(QUERY, 9, "*home*")), "ac");
  for (const [filter, expected] of [
    [{place: "home"}, "ac"],
    [{place: ["co-working space", "garden"]}, "b"],
    [{price: 9}, "b"],
    [{place: "home", price: {min: 5}}, "c"],
    [{title: "shop lists", price: {min: 1, max: 50}}, "a"],
  ]) {
    const found = await store.similaritySearchVectorWithScoreAndMetadata(embed(QUERY), 9, filter);
    assert.equal(letters(found.map(([one]) => one)), expected, JSON.stringify(filter));
  }
  await store.delete({ids: ["0"]});
  assert.equal(letters(await store.similaritySearch(QUERY, 9)), "bc");
  await store.delete({deleteAll: true});
  assert.deepEqual([await store.checkIndexExists(), await redisClient.keys("doc:notes:*")], [false, []]);
}

async function useFluentStore(redisClient) {
  const types = {place: "tag", price: "numeric", title: "text", at: "geo", due: "numeric"};
  const customSchema = Object.entries(types).map(([name, type]) => ({name, type}));
  const store = new FluentRedisVectorStore(embeddings, {redisClient, indexName: "fluent", customSchema});
  for (const note of NOTES) await store.addDocuments([note]);
  for (const [filter, expected] of [
    [Tag("place").eq(["co-working space", "garden"]), "b"],
    [Tag("place").ne("home"), "b"],
    [Num("price").gt(2), "bc"],
    [Num("price").ne(9), "ac"],
    [Text("title").eq("shopping list"), "a"],
    [Text("title").ne("shopping list"), "bc"],
    [Text("title").match("supply"), "b"],
    [Text("title").wildcard("*ly"), "ac"],
    [Text("title").fuzzy("ofice"), "b"],
    [Geo("at").within(13, 52, 100), "ac"],
    [Geo("at").outside(13, 52, 100), "b"],
    [Timestamp("due").between(new Date(150_000), new Date(300_000)), "bc"],
    [Tag("place").eq("home").and(Num("price").gte(80)).or(Custom("@content:pen")), "bc"],
  ]) assert.equal(letters(await store.similaritySearch(QUERY, 9, filter)), expected, `${filter}`);
  assert.ok(await store.dropIndex(true));
}

async function useHistoryAndCache(client) {
  const history = new RedisChatMessageHistory({client, sessionId: "session-1", sessionTTL: 600});
  await history.addUserMessage("hello");
  await history.addAIMessage("hello to you");
  assert.deepEqual((await history.getMessages()).map((one) => one.content), ["hello", "hello to you"]);
  await history.clear();
  assert.deepEqual(await history.getMessages(), []);
  const cache = new RedisCache(client);
  await cache.update("the capital of France", "model", [{text: "Paris"}]);
  assert.deepEqual(await cache.lookup("the capital of France", "model"), [{text: "Paris"}]);
}

(async () => {
  const client = createClient({url: process.env.REDIS_URL});
  await client.connect();
  await useFluentStore(client);
  await useHistoryAndCache(client);
  await useStore(client, undefined, 1 - 2 / Math.sqrt(6));
  await useStore(client, {ALGORITHM: "FLAT", DISTANCE_METRIC: "L2", INITIAL_CAP: 10}, 1);
  await client.quit();
})();
