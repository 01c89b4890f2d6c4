// The Keys view: a database's keys as a tree, filtered by prefix and type, and the value of the selected one.

import {byId, bytes, count, make, span} from "./dom.js";
import {Refused, binary, run, settings, shown} from "./redis.js";
import {explain, otherOwner, spreadOver} from "./shards.js";
import {Level} from "./tree.js";
import {closeValue, openValue} from "./value.js";

const DESCRIBED_AT_ONCE = 300, INDENT_REM = 0.9, PATTERN = /[*?[]/;
/** A request has at most 2 MiB. It names each key three times, and a byte may take six in JSON. */
const DESCRIBED_BYTES_MAX = 100000;
const TYPES = ["string", "hash", "list", "set", "zset", "stream", "ReJSON-RL"];
export const NAMES = {zset: "sorted set", "ReJSON-RL": "JSON document"};

/** The top of the tree, and the type, TTL and size of the keys that it shows. */
let root = null, facts = new Map();
let built = false, editable = true, bySize = false;

/** Return the URL fragment of a key on this page. */
export const addressOf = (key) => `#keys/${settings.database}/${encodeURIComponent(key)}`;
/** Turn a prefix into a glob pattern; input that is already a pattern is kept. */
export const patternOf = (typed) => PATTERN.test(typed) ? binary(typed) : binary(typed.replace(/\\/g, "\\\\")) + "*";

function option(value, label = value) {
  const one = make("option", "", label);
  one.value = value;
  return one;
}
/** Return a column heading that sorts the listed keys when clicked. */
function sorter(text, style, sizes) {
  const button = make("button", "sort", text), head = make("th", style, button);
  const note = () => head.setAttribute("aria-sort", sizes ? "descending" : "ascending");
  if (sizes === bySize) note();
  button.addEventListener("click", () => {
    bySize = sizes;
    for (const other of head.parentNode.children) other.removeAttribute("aria-sort");
    note();
    show();
  });
  return head;
}
function build() {
  built = true;
  const filter = make("form", "tools");
  const pattern = make("input"), type = make("select", "", option("", "all types"), ...TYPES.map((one) => option(one, NAMES[one])));
  const database = make("select", "", ...settings.sizes.map((_, number) => option(number, `database ${number}`)));
  Object.assign(pattern, {id: "pattern", type: "search", placeholder: "prefix or *:42", autocapitalize: "none", spellcheck: false});
  pattern.setAttribute("aria-label", "Keys that begin with, or match");
  type.id = "type";
  type.setAttribute("aria-label", "Type");
  database.id = "database";
  database.setAttribute("aria-label", "Database");
  filter.append(database, pattern, type, make("button", "", "Find"));
  filter.addEventListener("submit", (event) => { event.preventDefault(); find(); });
  type.addEventListener("change", find);
  database.addEventListener("change", () => { location.hash = `#keys/${database.value}`; });
  const list = make("table", "rows", make("thead", "", make("tr", "", sorter("Key", "", false), make("th", "", "Type"), sorter("Size", "number", true), make("th", "number", "Expires"))), make("tbody"));
  list.id = "found";
  const more = make("button", "", "Find more");
  more.id = "more";
  more.addEventListener("click", () => read(root));
  const said = make("p", "quiet");
  said.id = "said";
  said.setAttribute("role", "status");
  const left = make("div", "card", filter, said, list, more), right = make("div", "card");
  right.id = "value";
  byId("keys").replaceChildren(left, right);
  showSizes();
}
function showSizes() {
  const database = byId("database");
  if (database) settings.sizes.forEach((keys, number) => {
    const owner = otherOwner(number);
    database.options[number].textContent = `database ${number}` + (spreadOver(number).length ? " (spread)" : owner ? ` (in ${owner.name})` : keys ? ` (${count(keys)})` : "");
  });
}

async function find() {
  const typed = byId("pattern").value, type = byId("type").value;
  const level = root = PATTERN.test(typed) ? new Level(settings.database, "", type, binary(typed)) : new Level(settings.database, binary(typed), type);
  facts = new Map();
  await read(level);
  if (level === root && level.done && level.folders.length === 1 && !level.keys.length) await read(level.unfold(level.folders[0]));
}

/** Read more of a level of the tree, and show it. */
async function read(level) {
  const top = root;
  let problem = null;
  level.loading = true;
  show();
  try {
    await level.read();
    if (top === root) await describe(level.keys.filter((key) => !facts.has(key)));
  } catch (error) {
    if (!(error instanceof Refused)) throw error;
    problem = explain(error, top.database, `#keys/${top.database}`);
  }
  level.loading = false;
  if (top === root) show(problem);
}
async function describe(keys) {
  const [top, known] = [root, facts];
  for (let at = 0; at < keys.length;) {
    let total = 0;
    const some = keys.slice(at, at + DESCRIBED_AT_ONCE).filter((key, place) => (total += key.length) <= DESCRIBED_BYTES_MAX || !place);
    at += some.length;
    const replies = await run(some.flatMap((key) => [["TYPE", key], ["PTTL", key], ["MEMORY", "USAGE", key]]), top.database);
    some.forEach((key, place) => {
      const [type, ttl, size] = replies.slice(3 * place, 3 * place + 3);
      if (type.text === "none") top.remove(key);  // the key was deleted since the scan
      else known.set(key, {type: type.text || "–", ttl, size});
    });
  }
}

function rowOf(depth, first, ...cells) {
  const cell = make("td", "", first);
  cell.style.paddingLeft = depth * INDENT_REM + "rem";
  cell.colSpan = 4 - cells.length;
  return make("tr", "", cell, ...cells);
}
function keyRow(key, depth, above) {
  const {type = "–", ttl, size} = facts.get(key) ?? {}, link = make("a", "name", shown(key.slice(above) || key));
  link.href = addressOf(key);
  link.title = link.ariaLabel = shown(key);
  return rowOf(depth, link, make("td", "", NAMES[type] || type),
    make("td", "number", typeof size === "number" ? bytes(size) : "–"), make("td", "number", ttl >= 0 ? span(ttl) : "–"));
}
function folderRows(level, group, depth, above) {
  const button = make("button", "folder name", shown(group.prefix.slice(above))), inner = group.level;
  button.dataset.place = group.prefix;
  button.setAttribute("aria-expanded", inner !== null);
  button.addEventListener("click", () => {
    if (inner === null) return read(level.unfold(group));
    group.level = null;
    show();
  });
  const size = make("td", "number quiet", `${count(group.keys.size)}${group.skipped ? "+" : ""} keys`);
  const rows = [rowOf(depth, button, size)];
  if (inner === null) return rows;
  rows.push(...rowsOf(inner, depth + 1, group.prefix.length));
  if (inner.loading) rows.push(rowOf(depth + 1, make("span", "quiet", "Looking…")));
  else if (!inner.done) {
    const more = make("button", "small", "Find more here");
    more.addEventListener("click", () => read(inner));
    rows.push(rowOf(depth + 1, more));
  }
  return rows;
}
/** Return the rows of a level, folders first. Names are shown without their first `above` bytes. */
function rowsOf(level, depth, above) {
  const weight = (key) => bySize && typeof facts.get(key)?.size === "number" ? facts.get(key).size : 0;
  return [
    ...level.folders.sort((a, b) => a.prefix < b.prefix ? -1 : 1).flatMap((group) => folderRows(level, group, depth, above)),
    ...level.keys.sort((a, b) => weight(b) - weight(a) || (a < b ? -1 : 1)).map((key) => keyRow(key, depth, above)),
  ];
}
function show(problem = null) {
  const table = byId("found"), rows = rowsOf(root, 0, 0), focused = document.activeElement?.dataset.place;
  table.tBodies[0].replaceChildren(...rows);
  table.hidden = !rows.length;
  for (const button of table.querySelectorAll(".folder")) if (button.dataset.place === focused) button.focus({preventScroll: true});
  byId("more").hidden = root.done || (root.loading && !rows.length);
  byId("more").disabled = root.loading;
  const seen = root.folders.reduce((sum, group) => sum + group.keys.size, root.keys.length), skipped = root.folders.some((group) => group.skipped);
  byId("said").replaceChildren(problem ?? (root.loading ? "Looking…" : (seen ? `${count(seen)}${skipped ? "+" : ""} ${seen === 1 ? "key" : "keys"}` : "No key found")
    + (root.done ? "." : seen ? "; there may be more." : " yet; there are more to look at.")));
  mark();
}
function mark() {
  for (const link of document.querySelectorAll("#found a")) {
    if (link.hash === location.hash) link.setAttribute("aria-current", "true");
    else link.removeAttribute("aria-current");
  }
}

export const keys = {
  async open([database = String(settings.database), key], session) {
    editable = !session.reads_only;
    const moved = Number(database) !== settings.database;
    settings.database = Math.min(Math.max(Math.trunc(Number(database)) || 0, 0), settings.sizes.length - 1);
    const first = !built;
    if (first) build();
    byId("database").value = settings.database;
    byId("keys").classList.toggle("chosen", key !== undefined);
    if (key === undefined) closeValue(editable);
    const looking = first || moved ? find() : mark();
    if (key !== undefined) await openValue(decodeURIComponent(key), editable);
    await looking;
  },
  told(status) {
    settings.sizes = status.keys_by_database;
    showSizes();
  },
};

/** Update a key's row, or remove it if the key is gone. */
export async function refresh(key) {
  if (!built) return;
  root.add(key);
  await describe([key]);
  show();
}
