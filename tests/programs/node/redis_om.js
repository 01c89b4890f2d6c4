// Every type of field and every kind of condition of redis-om, and a change of the schema.
const assert = require("node:assert/strict");
const {createClient} = require("redis");
const {EntityId, Repository, Schema} = require("redis-om");

const FIELDS = {
  artist: {type: "string"},
  code: {type: "string", caseSensitive: true},
  title: {type: "text", sortable: true, weight: 2},
  notes: {type: "text", stemming: false},
  year: {type: "number", sortable: true},
  genres: {type: "string[]"},
  live: {type: "boolean"},
  bought: {type: "date", sortable: true},
  studio: {type: "point"},
  shelf: {type: "string", indexed: false},
};
const ALBUMS = {
  a: {artist: "Ada & the Bits", code: "X-1", title: "Running Rivers", notes: "loud drums", year: 1984, genres: ["rock", "hip hop"],
    live: true, bought: new Date("2020-01-01"), studio: {longitude: 13.4, latitude: 52.5}, shelf: "top"},
  b: {artist: "bo@example.com", code: "x-1", title: "The River Runs Dry", notes: "one drum", year: 1999, genres: ["jazz"],
    live: false, bought: new Date("2021-06-01"), studio: {longitude: 2.35, latitude: 48.85}},
  c: {artist: "Ada & the Bits", title: "Night at the “Café”", year: 2010, genres: ["rock", "jazz"], live: false, bought: new Date("2023-03-01")},
};

async function search(albums) {
  const where = (field) => albums.search().where(field);
  for (const [query, ids] of [
    [albums.search(), "abc"],
    [where("artist").equals("ada & the bits"), "ac"],
    [where("artist").equals("bo@example.com"), "b"],
    [where("artist").does.not.equal("Ada & the Bits"), "b"],
    [where("code").equals("x-1"), "b"],
    [where("year").equals(1999), "b"],
    [where("year").gt(1999), "c"],
    [where("year").lte(1999), "ab"],
    [where("year").is.not.between(1990, 2000), "ac"],
    [where("live").is.true(), "a"],
    [where("live").is.false(), "bc"],
    [where("genres").contains("hip hop"), "a"],
    [where("genres").containsOneOf("hip hop", "jazz"), "abc"],
    [where("genres").contains("ja*"), "bc"],
    [where("bought").after("2021-01-01"), "bc"],
    [where("bought").on(ALBUMS.a.bought), "a"],
    [where("studio").inRadius((circle) => circle.origin(13, 52).radius(100).kilometers), "a"],
    [where("title").matches("run"), "ab"],
    [where("title").matches("dry river"), "b"],
    [where("title").matches("riv*"), "ab"],
    [where("title").matches("cafe"), "c"],
    [where("title").matches("nigt", {fuzzyMatching: true, levenshteinDistance: 1}), "c"],
    [where("title").matchesExactly("river runs"), "b"],
    [where("title").does.not.match("river"), "c"],
    [where("notes").matches("drum"), "b"],
    [where("live").true().or("year").gt(2000).and("genres").contains("jazz"), "c"],
    [where("title").matches("dry").or((inner) => inner.where("genres").contains("rock").and("live").false()), "bc"],
    [albums.searchRaw("@year:[1990 +inf] river"), "b"],
  ]) {
    assert.equal((await query.return.allIds()).sort().join(""), ids, query.query);
    assert.equal(await query.return.count(), ids.length, query.query);
  }
  assert.deepEqual(await albums.search().sortDescending("bought").return.allIds({pageSize: 2}), ["c", "b", "a"]);
  assert.deepEqual(await albums.search().sortAscending("title").return.pageOfIds(1, 2), ["a", "b"]);
  assert.equal((await albums.search().return.max("year"))[EntityId], "c");
  assert.deepEqual(await albums.search().return.min("year"), await albums.fetch("a"));
  assert.equal(await where("year").lt(0).return.first(), null);
}

async function use(client, dataStructure) {
  const repository = (fields) => new Repository(new Schema(dataStructure, fields, {dataStructure}), client);
  const albums = repository(FIELDS);
  await albums.createIndex();
  await albums.createIndex();
  for (const [id, album] of Object.entries(ALBUMS)) await albums.save(id, album);
  assert.deepEqual(Object.fromEntries(Object.entries(await albums.fetch("a"))), ALBUMS.a);
  await search(albums);

  const nested = {city: {type: "string", path: "$.label.city"}, ratings: {type: "number[]"}};
  const wider = repository({...FIELDS, shelf: {type: "string"}, ...dataStructure === "JSON" && nested});
  await wider.createIndex();
  assert.deepEqual(await wider.search().where("shelf").equals("top").return.allIds(), ["a"]);
  if (dataStructure === "JSON") {
    await wider.save("b", {...ALBUMS.b, label: {city: "Oslo"}, ratings: [2, 5]});
    assert.deepEqual(await wider.search().where("city").equals("Oslo").and("ratings").gt(4).return.allIds(), ["b"]);
  }
  await wider.save("c", {...ALBUMS.c, title: "Down by the River"});
  await wider.remove("a");
  await wider.expire("b", 0);
  assert.deepEqual(await wider.search().where("title").matches("river").return.allIds(), ["c"]);
  await wider.dropIndex();
  await wider.dropIndex();
}

(async () => {
  const client = createClient({url: process.env.REDIS_URL});
  await client.connect();
  for (const dataStructure of ["HASH", "JSON"]) await use(client, dataStructure);
  await client.quit();
})();
