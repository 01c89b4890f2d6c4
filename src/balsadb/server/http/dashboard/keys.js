// The Keys view: a database's keys, filtered by prefix and type, and the value of the selected one.

import {byId, bytes, count, make, span} from "./dom.js";
import {Refused, ask, binary, run, settings, shown} from "./redis.js";
import {closeValue, openValue} from "./value.js";

const FOUND_MIN = 100, SCAN_COUNT = 100, SEARCH_MS = 1500;
const TYPES = ["string", "hash", "list", "set", "zset", "stream"];
export const NAMES = {zset: "sorted set"};

let cursor = "0", found = new Map(), search = 0, built = false, editable = true, bySize = false;

/** Return the URL fragment of a key on this page. */
export const addressOf = (key) => `#keys/${settings.database}/${encodeURIComponent(key)}`;
/** Turn a prefix into a glob pattern; input that is already a pattern is kept. */
export const patternOf = (typed) => /[*?[]/.test(typed) ? binary(typed) : binary(typed.replace(/\\/g, "\\\\")) + "*";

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
  more.addEventListener("click", () => go_on());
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
  if (database) settings.sizes.forEach((keys, number) => { database.options[number].textContent = `database ${number}` + (keys ? ` (${count(keys)})` : ""); });
}

async function find() {
  cursor = "0";
  found = new Map();
  byId("found").tBodies[0].replaceChildren();
  await go_on();
}

/** Scan until enough keys are found or time is up, since a filter may match few keys. */
async function go_on() {
  const turn = ++search, until = performance.now() + SEARCH_MS, fresh = [];
  const type = byId("type").value, match = patternOf(byId("pattern").value);
  byId("more").disabled = true;
  byId("said").textContent = "Looking…";
  try {
    do {
      const [next, keys] = await ask("SCAN", cursor, "MATCH", match, "COUNT", SCAN_COUNT, ...(type ? ["TYPE", type] : []));
      if (turn !== search) return;
      cursor = next;
      for (const key of keys) {
        if (found.has(key)) continue;
        found.set(key, null);
        fresh.push(key);
      }
    } while (cursor !== "0" && fresh.length < FOUND_MIN && performance.now() < until);
    for (let at = 0; at < fresh.length; at += 300) await describe(fresh.slice(at, at + 300));
    if (turn !== search) return;
    show();
  } catch (error) {
    if (!(error instanceof Refused)) throw error;
    byId("said").textContent = error.message;
  } finally {
    if (turn === search) byId("more").disabled = false;
  }
}
async function describe(keys) {
  const replies = await run(keys.flatMap((key) => [["TYPE", key], ["PTTL", key], ["MEMORY", "USAGE", key]]));
  keys.forEach((key, place) => {
    const [type, ttl, size] = replies.slice(3 * place, 3 * place + 3);
    if (type.text === "none") found.delete(key);  // the key was deleted since the scan
    else found.set(key, {type: type.text || "–", ttl, size});
  });
}

function show() {
  const weight = ({size}) => bySize && typeof size === "number" ? size : 0;
  const described = [...found].filter(([, facts]) => facts);
  const rows = described.sort(([a, ofA], [b, ofB]) => weight(ofB) - weight(ofA) || (a < b ? -1 : 1)).map(([key, {type, ttl, size}]) => {
    const link = make("a", "name", shown(key));
    link.href = addressOf(key);
    return make("tr", "", make("td", "", link), make("td", "", NAMES[type] || type),
      make("td", "number", typeof size === "number" ? bytes(size) : "–"), make("td", "number", ttl >= 0 ? span(ttl) : "–"));
  });
  byId("found").tBodies[0].replaceChildren(...rows);
  byId("found").hidden = !rows.length;
  byId("more").hidden = cursor === "0";
  byId("said").textContent = (rows.length ? `${count(rows.length)} ${rows.length === 1 ? "key" : "keys"}` : "No key found")
    + (cursor === "0" ? "." : rows.length ? "; there may be more." : " yet; there are more to look at.");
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
  found.set(key, null);
  await describe([key]);
  show();
}
