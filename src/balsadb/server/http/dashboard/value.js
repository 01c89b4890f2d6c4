// The value of one key: read in pages, changed element by element.

import {byId, bytes, count, make, span, when} from "./dom.js";
import {layOut, packJson} from "./json.js";
import {NAMES, patternOf, refresh} from "./keys.js";
import {Refused, TooLong, ask, binary, good, hex, roughly, run, settings, shown, text, unhex} from "./redis.js";
import {explain} from "./shards.js";

const PAGE = 100, STRING_PAGE = 32 * 1024, CELL_MAX = 300, LINE_MAX = 60, HEX_LINE = 16, SEARCH_MS = 1500;

// Lua scripts that edit a list element by index. They do nothing if that index now holds another value.
const AT_PLACE = "if redis.call('LINDEX', KEYS[1], ARGV[1]) ~= ARGV[2] then return 0 end ";
const SET_PLACE = AT_PLACE + "redis.call('LSET', KEYS[1], ARGV[1], ARGV[3]) return 1";
const REMOVE_PLACE = AT_PLACE + "redis.call('LSET', KEYS[1], ARGV[1], ARGV[3]) redis.call('LREM', KEYS[1], 1, ARGV[3]) return 1";
const DOCUMENT = "ReJSON-RL";
const SET_DOCUMENT = "if redis.call('JSON.GET', KEYS[1]) ~= ARGV[1] then return 0 end redis.call('JSON.SET', KEYS[1], '$', ARGV[2]) return 1";

const pairs = (flat) => Array.from({length: flat.length / 2}, (_, place) => [flat[2 * place], flat[2 * place + 1]]);

/** How each type of collection is read and changed. A row is a list of cells; `next` of the last page is null. */
const COLLECTIONS = {
  hash: {
    size: "HLEN", finds: true, columns: ["Field", "Value"], adds: ["Field", "Value"], edits: 1,
    async page(key, at, size, match) {
      const [next, flat] = await ask("HSCAN", key, at || "0", "MATCH", match || "*", "COUNT", size);
      return {rows: pairs(flat), next: next === "0" ? null : next};
    },
    add: (key, [field, value]) => ["HSET", key, field, value],
    change: (key, [field], value) => ["HSET", key, field, value],
    remove: (key, [field]) => ["HDEL", key, field],
  },
  list: {
    size: "LLEN", columns: ["Index", "Value"], adds: ["Value"], edits: 1,
    async page(key, at, size) {
      const first = at || 0, found = await ask("LRANGE", key, first, first + size - 1);
      return {rows: found.map((value, place) => [String(first + place), value]), next: found.length < size ? null : first + size};
    },
    add: (key, [value]) => ["RPUSH", key, value],
    change: (key, [place, old], value) => ["EVAL", SET_PLACE, 1, key, place, old, value],
    remove: (key, [place, old]) => ["EVAL", REMOVE_PLACE, 1, key, place, old, "removed by the dashboard " + crypto.getRandomValues(new Uint32Array(4)).join("-")],
  },
  set: {
    size: "SCARD", finds: true, columns: ["Member"], adds: ["Member"],
    async page(key, at, size, match) {
      const [next, found] = await ask("SSCAN", key, at || "0", "MATCH", match || "*", "COUNT", size);
      return {rows: found.map((member) => [member]), next: next === "0" ? null : next};
    },
    add: (key, [member]) => ["SADD", key, member],
    remove: (key, [member]) => ["SREM", key, member],
  },
  zset: {
    size: "ZCARD", finds: true, columns: ["Score", "Member"], adds: ["Score", "Member"], edits: 0,
    async page(key, at, size, match) {
      if (match) {
        const [next, flat] = await ask("ZSCAN", key, at || "0", "MATCH", match, "COUNT", size);
        return {rows: pairs(flat).map(([member, score]) => [score, member]), next: next === "0" ? null : next};
      }
      const first = at || 0, found = pairs(await ask("ZRANGE", key, first, first + size - 1, "WITHSCORES"));
      return {rows: found.map(([member, score]) => [score, member]), next: found.length < size ? null : first + size};
    },
    add: (key, [score, member]) => ["ZADD", key, score, member],
    change: (key, [, member], score) => ["ZADD", key, "XX", score, member],
    remove: (key, [, member]) => ["ZREM", key, member],
  },
  stream: {
    size: "XLEN", columns: ["Entry, newest first", "Fields"], adds: ["Field", "Value"],
    async page(key, at, size) {
      const found = await ask("XREVRANGE", key, at || "+", "-", "COUNT", size);
      return {rows: found, next: found.length < size ? null : "(" + found[found.length - 1][0]};
    },
    add: (key, [field, value]) => ["XADD", key, "*", field, value],
    remove: (key, [id]) => ["XDEL", key, id],
  },
};

let opened = 0;  // generation counter, so that a late reply is not shown
let editable = true;

const button = (label, does, name = "") => {
  const one = make("button", name, label);
  one.type = "button";
  one.addEventListener("click", does);
  return one;
};

/** Run an action, and show any error in the element `place`. */
async function attempt(place, does) {
  place.textContent = "";
  try {
    await does();
  } catch (error) {
    if (!(error instanceof Refused || error instanceof TooLong)) throw error;
    place.replaceChildren(explain(error, settings.database, location.hash));
  }
}
const alert = () => {
  const one = make("p", "problem");
  one.setAttribute("role", "alert");
  return one;
};

/** An input field for a binary string: shown as text if it is valid text, else as hexadecimal digits. */
function field(value, label, rows = 1) {
  const plain = text(value), long = value.length > LINE_MAX || (plain || "").includes("\n");
  const area = make(rows > 1 || long ? "textarea" : "input");
  const isHex = plain === null;
  if (rows > 1 || long) area.rows = Math.max(rows, 5);
  area.value = isHex ? hex(value) : plain;
  area.spellcheck = false;
  area.autocapitalize = "none";
  area.setAttribute("aria-label", label + (isHex ? " (hexadecimal)" : ""));
  const read = () => {
    if (!isHex) return binary(area.value);
    const found = unhex(area.value);
    if (found === null) throw new Refused("These are no hexadecimal digits in pairs.");
    return found;
  };
  return {area, read};
}

// ------------------------------------------------------------------------------------------- one key

export function closeValue(mayEdit) {
  opened++;
  editable = mayEdit;
  byId("value").replaceChildren(make("p", "quiet", "Choose a key."), ...(editable ? [maker()] : []));
}

/** A form that opens or creates a key by name. */
function maker() {
  const name = make("input"), form = make("form", "tools", name, make("button", "", "Open or make a key"));
  Object.assign(name, {required: true, placeholder: "name of a key", autocapitalize: "none", spellcheck: false});
  name.setAttribute("aria-label", "Name of a key");
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    location.hash = `#keys/${byId("database").value}/${encodeURIComponent(binary(name.value))}`;
  });
  return form;
}

export async function openValue(key, mayEdit) {
  const turn = ++opened, box = byId("value"), problem = alert();
  editable = mayEdit;
  const back = make("a", "back", "‹ All keys");
  back.href = `#keys/${byId("database").value}`;
  const title = make("h2", "name", shown(key));
  title.tabIndex = -1;
  await attempt(problem, async () => {
    const [kind, ttl, size] = await run([["TYPE", key], ["PTTL", key], ["MEMORY", "USAGE", key]]);
    if (turn !== opened) return;
    const type = good(kind).text;
    if (type === "none") {
      box.replaceChildren(back, title, problem, make("p", "", "There is no such key."), ...(editable ? [beginnings(key)] : []));
      return;
    }
    const facts = make("p", "quiet", `${NAMES[type] || type}, ${typeof size === "number" ? `takes ${bytes(size)}` : "–"}, ` + (ttl >= 0 ? `expires in ${span(ttl)} (${when(Date.now() + ttl)})` : "does not expire"));
    const body = make("div");
    box.replaceChildren(back, title, facts, ...(editable ? [tools(key, ttl, problem)] : []), problem, body);
    await (type === "string" ? showString(key, body, problem) : type === DOCUMENT ? showDocument(key, body, problem)
      : type in COLLECTIONS ? showCollection(key, type, body, problem) : body.replaceChildren("This page does not show this type."));
  });
  if (turn !== opened) return;
  if (!box.contains(problem)) box.replaceChildren(back, title, problem);
  if (!document.activeElement?.offsetParent) title.focus();  // the focused element is gone, or hidden on a phone
}

/** Reload a key's value and its row in the key list after a change. */
async function again(key) {
  await Promise.all([openValue(key, editable), refresh(key)]);
}

function tools(key, ttl, problem) {
  const seconds = make("input", "short"), expire = make("form", "tools", seconds, make("button", "", "Expire"));
  Object.assign(seconds, {type: "number", min: 1, required: true, placeholder: "seconds"});
  seconds.setAttribute("aria-label", "Seconds until the key expires");
  expire.addEventListener("submit", (event) => {
    event.preventDefault();
    attempt(problem, async () => { await ask("EXPIRE", key, seconds.value); await again(key); });
  });
  const change = (...command) => () => attempt(problem, async () => { await ask(...command); await again(key); });
  const row = make("div", "tools", button("Reload", () => again(key)), expire);
  if (ttl >= 0) row.append(button("Keep forever", change("PERSIST", key)));
  row.append(button("Delete", () => { if (confirm(`Delete the key ${shown(key)}?`)) change("DEL", key)(); }, "danger"));
  return row;
}

/** Return the controls that create a key: its type and its first element. */
function beginnings(key) {
  const box = make("div"), problem = alert();
  const begin = (type) => () => {
    const create = type === DOCUMENT ? ["JSON.SET", key, "$"] : ["SET", key];
    const form = !(type in COLLECTIONS)
      ? adder(["Value"], problem, async ([value]) => { if (await ask(...create, value, "NX") === null) throw new Refused("The key is there by now."); await again(key); })
      : adder(COLLECTIONS[type].adds, problem, async (values) => { await ask(...COLLECTIONS[type].add(key, values)); await again(key); });
    box.replaceChildren(form, problem);
    form.querySelector("input").focus();
  };
  return make("div", "", make("div", "tools", "Make it a", ...["string", ...Object.keys(COLLECTIONS), DOCUMENT].map((type) => button(NAMES[type] || type, begin(type)))), box);
}

function adder(labels, problem, add) {
  const fields = labels.map((label) => {
    const one = field("", label);
    one.area.placeholder = label.toLowerCase();
    return one;
  });
  const form = make("form", "tools", ...fields.map((one) => one.area), make("button", "", "Add"));
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    attempt(problem, () => add(fields.map((one) => one.read())));
  });
  return form;
}

// -------------------------------------------------------------------------------------------- strings

async function showString(key, body, problem) {
  const length = await ask("STRLEN", key);
  if (length > STRING_PAGE) return showParts(key, body, problem, length, 0);
  const value = await ask("GET", key), plain = value === null ? null : text(value);
  const laidOut = plain === null ? null : layOut(plain);
  const lines = plain === null ? Math.ceil(length / HEX_LINE) : (laidOut || plain).split("\n").length;
  const editor = field(laidOut === null ? value || "" : binary(laidOut), "Value", Math.min(24, Math.max(3, lines + 1)));
  editor.area.readOnly = !editable;
  body.replaceChildren(make("p", "quiet", `${count(length)} ${length === 1 ? "byte" : "bytes"}` + (laidOut !== null ? ", JSON, laid out here" : plain === null ? ", no text: as hexadecimal digits" : "")), editor.area);
  offerSave(key, editor, body, problem, async () => {
    let fresh = editor.read();
    if (laidOut !== null && packJson(plain) === plain) fresh = binary(packJson(editor.area.value) ?? editor.area.value);
    return await ask("SET", key, fresh, "IFEQ", value, "KEEPTTL") !== null;
  });
}

async function showDocument(key, body, problem) {
  const length = await ask("JSON.DEBUG", "MEMORY", key);
  const size = make("p", "quiet", `${count(length)} ${length === 1 ? "byte" : "bytes"} of JSON`);
  if (length > STRING_PAGE) return body.replaceChildren(size, "It is too long to be shown here. Read its parts with JSON.GET in the console.");
  const value = await ask("JSON.GET", key) ?? "", laidOut = layOut(text(value)) ?? text(value);
  const editor = field(binary(laidOut), "Value", Math.min(24, Math.max(3, laidOut.split("\n").length + 1)));
  editor.area.readOnly = !editable;
  body.replaceChildren(size, editor.area);
  offerSave(key, editor, body, problem, async () => await ask("EVAL", SET_DOCUMENT, 1, key, value, editor.read()) === 1);
}

/** Add a button that calls `store`, which returns false if the key has changed meanwhile. */
function offerSave(key, editor, body, problem, store) {
  if (!editable) return;
  const before = editor.area.value;
  const save = button("Save", () => attempt(problem, async () => {
    if (!await store()) throw new Refused("Not saved: the value has changed since it was read here. Reload to see it.");
    await again(key);
  }));
  save.disabled = true;
  editor.area.addEventListener("input", () => { save.disabled = editor.area.value === before; });
  body.append(make("div", "tools", save));
}

/** Show a part of a long string. */
async function showParts(key, body, problem, length, at) {
  const part = await ask("GETRANGE", key, at, at + STRING_PAGE - 1);
  const readable = roughly(part), broken = readable.split("\ufffd").length - 1 > 2 || /[\x00-\x08]/.test(readable);
  const go = (to) => button(to < at ? "Before" : "Next", () => attempt(problem, () => showParts(key, body, problem, length, to)));
  const content = make("pre", "", broken ? hex(part) : readable);
  content.tabIndex = 0;
  body.replaceChildren(make("p", "quiet", `Bytes ${count(at + 1)} to ${count(at + part.length)} of ${count(length)}, ${broken ? "as hexadecimal digits" : "as text"}. It is too long to be changed here.`), content,
    make("div", "tools", ...(at ? [go(at - STRING_PAGE)] : []), ...(at + STRING_PAGE < length ? [go(at + STRING_PAGE)] : [])));
}

// ---------------------------------------------------------------------------------------- collections

async function showCollection(key, type, body, problem) {
  const kind = COLLECTIONS[type], total = await ask(kind.size, key);
  const rows = make("tbody"), table = make("table", "rows " + type, make("thead", "", make("tr", "", ...kind.columns.map((name) => make("th", "", name)), ...(editable ? [make("td")] : []))), rows);
  const said = make("p", "quiet"), more = button("More", () => attempt(problem, load));
  let at = null, size = PAGE, match = "", turn = 0;
  /** Read the next page, or with a pattern keep scanning until something matches or time is up. */
  async function load() {
    const own = ++turn, until = performance.now() + SEARCH_MS;
    let page;
    do {
      try {
        page = await kind.page(key, at, size, match);
      } catch (error) {
        if (!(error instanceof TooLong) || size === 1) throw error;
        size = Math.ceil(size / 10);  // the reply was too long, so retry with fewer elements
        continue;
      }
      if (own !== turn) return;
      at = page.next;
      rows.append(...page.rows.map((cells) => rowOf(key, kind, cells, problem)));
    } while (!page || (match && at !== null && !page.rows.length && performance.now() < until));
    more.hidden = at === null;
    const there = count(rows.children.length);
    said.textContent = match ? `${there} found${at === null ? "" : " so far"}, of ${count(total)}.` : at === null ? `${count(total)} in all.` : `${there} of ${count(total)}.`;
  }
  function finder() {
    const pattern = make("input"), form = make("form", "tools", pattern, make("button", "", "Find in it"));
    Object.assign(pattern, {type: "search", placeholder: "prefix or *:42", autocapitalize: "none", spellcheck: false});
    pattern.setAttribute("aria-label", "Elements that begin with, or match");
    form.addEventListener("submit", (event) => {
      event.preventDefault();
      match = pattern.value && patternOf(pattern.value);
      at = null;
      rows.replaceChildren();
      attempt(problem, load);
    });
    return form;
  }
  body.replaceChildren(...(editable ? [adder(kind.adds, problem, async (values) => { await ask(...kind.add(key, values)); await again(key); })] : []),
    ...(kind.finds && total > PAGE ? [finder()] : []), said, table, more);
  await load();
}

function cell(value) {
  if (Array.isArray(value)) return make("td", "value", ...pairs(value).map(([name, one]) => make("span", "field", make("b", "", cut(shown(name))), " ", cut(shown(one)))));
  return make("td", "value", cut(shown(value)));
}
const cut = (line) => line.length > CELL_MAX ? line.slice(0, CELL_MAX) + `… (${count(line.length)} characters)` : line;

function rowOf(key, kind, cells, problem) {
  const row = make("tr", "", ...cells.map(cell));
  if (!editable) return row;
  const apply = async (command) => {
    if (await ask(...command) === 0 && command[0] === "EVAL") throw new Refused("Nothing was changed: the list has moved since it was read here. Reload to see it.");
  };
  const remove = () => attempt(problem, async () => {
    await apply(kind.remove(key, cells));
    // Reload a list, whose indexes have shifted, and a collection whose last shown row was removed.
    if (kind === COLLECTIONS.list || row.parentNode.children.length === 1) return again(key); 
    row.remove();
    await refresh(key);
  });
  const what = shown(cells[kind.columns.length === 1 || kind.size === "ZCARD" ? cells.length - 1 : 0]);
  const labelled = (one, label) => { one.setAttribute("aria-label", `${label} ${cut(what)}`); return one; };
  const actions = make("td", "actions", labelled(button("✕", () => { if (confirm(`Remove ${cut(what)}?`)) remove(); }, "small"), "Remove"));
  if (kind.change) actions.prepend(labelled(button("✎", () => edit(), "small"), "Change"));
  row.append(actions);
  function edit() {
    const place = row.children[kind.edits], editor = field(cells[kind.edits], kind.columns[kind.edits]);
    const form = make("form", "tools", editor.area, make("button", "", "Save"), button("Cancel", () => row.replaceWith(rowOf(key, kind, cells, problem))));
    form.addEventListener("submit", (event) => {
      event.preventDefault();
      attempt(problem, async () => {
        const fresh = editor.read();
        await apply(kind.change(key, cells, fresh));
        row.replaceWith(rowOf(key, kind, cells.with(kind.edits, fresh), problem));
        await refresh(key);
      });
    });
    place.replaceChildren(form);
    editor.area.focus();
  }
  return row;
}
