// The Keys view: a database's keys as a tree, filtered by prefix and type, and the value of the selected one.

import {addressOf, chooser, databaseIn} from "./databases.js";
import {button, byId, bytes, count, keepingFocus, make, span} from "./dom.js";
import {binary, isPassing, isRefusal, patternsOf, run, shown} from "./redis.js";
import {explain} from "./shards.js";
import {Level} from "./tree.js";
import {TYPES, closeValue, openValue, retryValue} from "./value.js";

const DESCRIBED_AT_ONCE = 300, INDENT_REM = 0.9;
/** A request has at most 2 MiB. It names each key three times, and a byte may take six in JSON. */
const DESCRIBED_BYTES_MAX = 100000;

/** The top of the tree, which knows its database, and the type, TTL and size of the keys that it shows. */
let root = null, facts = new Map();
/** The error of the last reading, if it failed. */
let problem = null;
/** The address of the open key, and how far the page was scrolled before a key was opened. */
let chosen = null, scrolled = 0;
let bySize = false, drawings = 0;

/** Return a column heading that sorts the listed keys when clicked. */
function sorter(text, style, sizes) {
  const note = () => head.setAttribute("aria-sort", sizes ? "descending" : "ascending");
  const head = make("th", style, button(text, () => {
    bySize = sizes;
    for (const other of head.parentNode.children) other.removeAttribute("aria-sort");
    note();
    show();
  }, "sort"));
  if (sizes === bySize) note();
  return head;
}
function build() {
  const filter = make("form", "tools");
  const pattern = make("input"), type = make("select", "", new Option("all types", ""), ...Object.entries(TYPES).map(([one, name]) => new Option(name, one)));
  const database = chooser("Database");
  Object.assign(pattern, {id: "pattern", type: "search", placeholder: "prefix or *:42", autocapitalize: "none", spellcheck: false});
  pattern.setAttribute("aria-label", "Keys that begin with, or match");
  type.id = "type";
  type.setAttribute("aria-label", "Type");
  database.id = "database";
  filter.append(database, pattern, type, make("button", "", "Find"));
  filter.addEventListener("submit", (event) => { event.preventDefault(); find(); });
  type.addEventListener("change", () => find());
  database.addEventListener("change", () => { location.hash = addressOf(database.value); });
  const list = make("table", "rows", make("thead", "", make("tr", "", sorter("Key", "", false), make("th", "", "Type"), sorter("Size", "number", true), make("th", "number", "Expires"))), make("tbody"));
  list.id = "found";
  const more = button("Find more", () => read(root));
  more.id = "more";
  const said = make("p", "quiet");
  said.id = "said";
  said.setAttribute("role", "status");
  const left = make("div", "card", filter, said, list, more), right = make("div", "card");
  right.id = "value";
  byId("keys").replaceChildren(left, right);
}

async function find(database = root.database) {
  const typed = byId("pattern").value, type = byId("type").value;
  const level = root = /[*?[]/.test(typed) ? new Level(database, "", type, patternsOf(typed)) : new Level(database, binary(typed), type);
  facts = new Map();
  await read(level);
  if (level === root && level.done && level.folders.length === 1 && !level.keys.length) await read(level.unfold(level.folders[0]));
}

/** Show that a level is loading while `work` runs, and then its outcome. */
async function load(level, work) {
  if (level.loading) return;
  const known = facts;  // a new search has new facts
  [level.loading, problem] = [true, null];
  show();
  try {
    await work();
  } catch (error) {
    if (!isRefusal(error)) throw error;
    if (known === facts) problem = error;
  }
  level.loading = false;
  if (known === facts) show();
}
/** Read more of a level of the tree. */
const read = (level) => load(level, async () => {
  const [top, known] = [root, facts];
  await level.read();
  await describe(top, known, level.keys.filter((key) => !known.has(key)));
});
/** Read again all that is listed. The old rows stay until then. */
const renew = () => load(root, async () => {
  const [top, known] = [root, facts];
  while (top === root) {
    const before = drawings, fresh = await top.renewed();
    await describe(fresh, known, fresh.listed);
    if (drawings === before) root = fresh;  // else the user has changed the tree meanwhile
  }
});
/** Update the row of the open key. */
async function refresh(database, key) {
  const [top, known] = [root, facts];
  if (database !== top.database) return;
  known.delete(key);
  await describe(top, known, [key]);
  if (top.patterns === null && known.has(key)) top.add(key);
  show();
}
/** Put the facts of keys into `known`, and take those out of the tree that no longer belong there. */
async function describe(top, known, keys) {
  for (let at = 0; at < keys.length;) {
    let total = 0;
    const some = keys.slice(at, at + DESCRIBED_AT_ONCE).filter((key, place) => (total += key.length) <= DESCRIBED_BYTES_MAX || !place);
    at += some.length;
    const replies = await run(some.flatMap((key) => [["TYPE", key], ["PTTL", key], ["MEMORY", "USAGE", key]]), top.database);
    some.forEach((key, place) => {
      const [{text: type}, ttl, size] = replies.slice(3 * place, 3 * place + 3);
      if (type === "none" || (type && top.type && type !== top.type)) top.remove(key);
      else known.set(key, {type, ttl, size});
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
  link.href = link.dataset.place = addressOf(root.database, key);
  link.title = link.ariaLabel = shown(key);
  return rowOf(depth, link, make("td", "", TYPES[type] || type),
    make("td", "number", typeof size === "number" ? bytes(size) : "–"), make("td", "number", ttl >= 0 ? span(ttl) : "–"));
}
function folderRows(level, group, depth, above) {
  const inner = group.level, folder = button(shown(group.prefix.slice(above)), () => {
    if (inner === null) return read(level.unfold(group));
    group.level = null;
    show();
  }, "folder name");
  folder.dataset.place = `folder ${group.prefix}`;
  folder.setAttribute("aria-expanded", inner !== null);
  const size = make("td", "number quiet", `${count(group.keys.size)}${group.skipped ? "+" : ""} keys`);
  const rows = [rowOf(depth, folder, size)];
  if (inner === null) return rows;
  rows.push(...rowsOf(inner, depth + 1, group.prefix.length));
  if (inner.loading || !inner.done) {
    const more = button(inner.loading ? "Looking…" : "Find more here", () => read(inner), "small");
    more.dataset.place = `more ${group.prefix}`;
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
function summary() {
  if (problem) return explain(problem, root.database, addressOf(root.database));
  if (root.loading) return "Looking…";
  const seen = root.folders.reduce((sum, group) => sum + group.keys.size, root.keys.length), skipped = root.folders.some((group) => group.skipped);
  return (seen ? `${count(seen)}${skipped ? "+" : ""} ${seen === 1 ? "key" : "keys"}` : "No key found")
    + (root.done ? "." : seen ? "; there may be more." : " yet; there are more to look at.");
}
function show() {
  const table = byId("found"), rows = rowsOf(root, 0, 0);
  drawings++;
  keepingFocus(table.parentNode, () => {
    byId("database").value = root.database;
    table.tBodies[0].replaceChildren(...rows);
    table.hidden = !rows.length;
    byId("more").hidden = root.done || (root.loading && !rows.length);
    byId("said").replaceChildren(summary());
  });
  mark();
}
const linkTo = (address) => [...byId("found").querySelectorAll("a")].find((link) => link.getAttribute("href") === address);
function mark() {
  byId("found").querySelector("[aria-current]")?.removeAttribute("aria-current");
  linkTo(chosen)?.setAttribute("aria-current", "true");
}

export const keys = {
  async open([named, encoded], session, wasHidden) {
    const database = databaseIn(named) ?? root?.database ?? session.database, editable = !session.reads_only;
    const key = encoded === undefined ? undefined : decodeURIComponent(encoded), left = chosen;
    if (root === null) build();
    // A phone shows the value in place of the list.
    if (byId("found").offsetParent) scrolled = wasHidden ? 0 : scrollY;
    chosen = key === undefined ? null : addressOf(database, key);
    byId("keys").classList.toggle("chosen", chosen !== null);
    const looking = database !== root?.database ? find(database) : wasHidden || chosen === null ? renew() : mark();
    if (chosen !== null) await openValue(database, key, editable, () => refresh(database, key));
    else {
      closeValue(database, editable);
      if (!wasHidden && linkTo(left)) {
        scrollTo(0, scrolled);
        linkTo(left).focus({preventScroll: true});
      }
    }
    await looking;
  },
  told() {
    if (byId("keys").hidden) return;
    if (problem && isPassing(problem)) renew();
    retryValue();
  },
};
