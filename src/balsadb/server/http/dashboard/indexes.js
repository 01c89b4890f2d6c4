// The Indexes view: the search indexes of all databases, with their size and progress.

import {byId, bytes, count, make} from "./dom.js";
import {Status, ask, good, isRefusal, run, shown} from "./redis.js";
import {otherOwner} from "./shards.js";

const REFRESH_MS = 2000, INDEXES_MAX = 200, FIELDS_MAX = 12;
const HEADS = [["Index", ""], ["Fields", ""], ["Documents", "number"], ["Not indexable", "number"], ["Size", "number"], ["Progress", ""]];
let timer = 0, round = 0, databases = [];

const word = (reply) => reply instanceof Status ? reply.text : reply;
/** Return a flat array of names and values as an object. */
const facts = (flat) => Object.fromEntries(flat.flatMap((name, at) => at % 2 ? [] : [[word(name), flat[at + 1]]]));

function row(database, info) {
  const fields = info.attributes.map(facts).map((field) => `${shown(field.attribute)} ${field.type}`);
  const kind = `${facts(info.index_definition).key_type}, database ${database}`;
  const progress = Number(info.indexing) ? `indexing, ${Math.floor(100 * info.percent_indexed)} %` : "complete";
  return make("tr", "", make("td", "", make("span", "name", shown(info.index_name)), " ", make("span", "badge", kind)),
    make("td", "", fields.slice(0, FIELDS_MAX).join(", ") + (fields.length > FIELDS_MAX ? ", …" : "")),
    make("td", "number", count(Number(info.num_docs))), make("td", "number", count(Number(info.hash_indexing_failures))),
    make("td", "number", bytes(Math.round(info.total_index_memory_sz_mb * 2 ** 20))), make("td", "", progress));
}

async function look() {
  const rows = [], notes = new Set(), turn = ++round;
  clearTimeout(timer);
  for (const database of databases) {
    if (otherOwner(database)) continue;
    try {
      const names = await ask(database, "FT._LIST"), some = names.slice(0, INDEXES_MAX - rows.length);
      if (some.length < names.length) notes.add(`Only ${INDEXES_MAX} indexes are shown.`);
      for (const reply of some.length ? await run(some.map((name) => ["FT.INFO", name]), database) : []) rows.push(row(database, facts(good(reply))));
    } catch (error) {
      if (!isRefusal(error)) throw error;
      notes.add(error.message);
    }
  }
  if (turn !== round) return;
  if (!rows.length && !notes.size) notes.add("There is no search index. FT.CREATE makes one.");
  const table = make("table", "rows", make("thead", "", make("tr", "", ...HEADS.map(([text, style]) => make("th", style, text)))), make("tbody", "", ...rows));
  table.hidden = !rows.length;
  byId("indexes").replaceChildren(make("section", "card", make("h2", "", "Search indexes"), table, ...[...notes].map((note) => make("p", "quiet", note))));
  timer = setTimeout(() => byId("indexes").hidden || look(), REFRESH_MS);
}

export const indexes = {
  open(_, session) {
    databases = session.databases;
    return look();
  },
};
