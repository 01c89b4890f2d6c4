// Shows hashes, lists, sets, sorted sets and streams in pages, and edits them element by element.

import {button, count, folded, keepingFocus, make, shortened} from "./dom.js";
import {EDITS} from "./edits.js";
import {adder, field, form} from "./fields.js";
import {TooLong, patternsOf, shown} from "./redis.js";

const PAGE = 100, CELL_MAX = 300, SEARCH_MS = 1500;

const pairs = (flat) => Array.from({length: flat.length / 2}, (_, place) => [flat[2 * place], flat[2 * place + 1]]);
const scored = (flat) => pairs(flat).map(([member, score]) => [score, member]);
async function scanned(key, command, at, size, match, rowsOf) {
  const [next, found] = await key.ask(command, key.name, at || "0", "MATCH", match || "*", "COUNT", size);
  return {rows: rowsOf(found), next: next === "0" ? null : next};
}

/**
 * How each type is read. A row is a list of cells, of which the one at `names` identifies it and the one at
 * `edits` can be changed. `next` of the last page is null.
 */
export const COLLECTIONS = {
  hash: {
    size: "HLEN", finds: true, columns: ["Field", "Value"], adds: ["Field", "Value"], names: 0, edits: 1,
    page: (key, at, size, match) => scanned(key, "HSCAN", at, size, match, pairs),
  },
  list: {
    size: "LLEN", columns: ["Index", "Value"], adds: ["Value"], names: 0, edits: 1,
    async page(key, at, size) {
      const first = at || 0, found = await key.ask("LRANGE", key.name, first, first + size - 1);
      return {rows: found.map((value, place) => [String(first + place), value]), next: found.length < size ? null : first + size};
    },
  },
  set: {
    size: "SCARD", finds: true, columns: ["Member"], adds: ["Member"], names: 0,
    page: (key, at, size, match) => scanned(key, "SSCAN", at, size, match, (found) => found.map((member) => [member])),
  },
  zset: {
    size: "ZCARD", finds: true, columns: ["Score", "Member"], adds: ["Score", "Member"], names: 1, edits: 0,
    async page(key, at, size, match) {
      if (match) return scanned(key, "ZSCAN", at, size, match, scored);
      const first = at || 0, rows = scored(await key.ask("ZRANGE", key.name, first, first + size - 1, "WITHSCORES"));
      return {rows, next: rows.length < size ? null : first + size};
    },
  },
  stream: {
    size: "XLEN", columns: ["Entry, newest first", "Fields"], adds: ["Field", "Value"], names: 0,
    async page(key, at, size) {
      const rows = await key.ask("XREVRANGE", key.name, at || "+", "-", "COUNT", size);
      return {rows, next: rows.length < size ? null : "(" + rows.at(-1)[0]};
    },
  },
};

/** The elements of a collection that match a search, or all of them, as far as they have been read. */
class Elements {
  /** The cells of each element, by its name. */
  rows = new Map();
  total = 0;
  #pages = 0;
  #size = PAGE;
  #at = null;
  #patterns;

  constructor(key, kind, typed) {
    Object.assign(this, {key, kind, typed});
    this.#patterns = typed ? patternsOf(typed) : [""];
  }
  get done() { return !this.#patterns.length; }

  async #readPage() {
    try {
      const {rows, next} = await this.kind.page(this.key, this.#at, this.#size, this.#patterns[0]);
      for (const cells of rows) this.rows.set(cells[this.kind.names], cells);
      this.#at = next;
      if (next === null) this.#patterns.shift();
      this.#pages++;
    } catch (error) {
      if (!(error instanceof TooLong) || this.#size === 1) throw error;
      this.#size = Math.ceil(this.#size / 10);
      await this.#readPage();
    }
  }
  /** Read the next page. A search goes on until it has filled one, or time is up. */
  async read() {
    const enough = this.rows.size + PAGE, until = performance.now() + SEARCH_MS;
    do await this.#readPage();
    while (!this.done && this.typed && this.rows.size < enough && performance.now() < until);
    this.total = await this.key.ask(this.kind.size, this.key.name);
    return this;
  }
  /** Return the same elements as they are now. */
  async renewed() {
    const fresh = new Elements(this.key, this.kind, this.typed);
    while (!fresh.done && fresh.#pages < this.#pages) await fresh.#readPage();
    fresh.total = await this.key.ask(this.kind.size, this.key.name);
    return fresh;
  }
}

export async function showCollection(key, type, body) {
  const kind = COLLECTIONS[type], rows = make("tbody"), said = make("p", "quiet");
  const table = make("table", "rows " + type, make("thead", "", make("tr", "", ...kind.columns.map((name) => make("th", "", name)), ...(key.editable ? [make("td")] : []))), rows);
  let elements = null, drawn = new Map(), reading = Promise.resolve();

  /** Show the elements that `read` returns, after any earlier reading. Unchanged rows stay, with their unsaved edits. */
  function show(read) {
    const done = reading.then(async () => {
      elements = await read();
      drawn = new Map([...elements.rows.values()].map((cells) => {
        const content = JSON.stringify(cells);
        return [content, drawn.get(content) ?? rowOf(key, type, cells, changed)];
      }));
      keepingFocus(body, () => {
        rows.replaceChildren(...drawn.values());
        more.hidden = elements.done;
      });
      const there = count(drawn.size), total = count(elements.total);
      said.textContent = elements.typed ? `${there} found${elements.done ? "" : " so far"}, of ${total}.` : elements.done ? `${there} in all.` : `${there} of ${total}.`;
    });
    reading = done.catch(() => {});
    return done;
  }
  const changed = () => Promise.all([show(() => elements.renewed()), key.describe()]);
  const more = button("More", () => key.attempt(() => show(() => elements.done ? elements : elements.read())));
  function finder() {
    const pattern = make("input");
    Object.assign(pattern, {type: "search", placeholder: "prefix or *:42", autocapitalize: "none", spellcheck: false});
    pattern.setAttribute("aria-label", "Elements that begin with, or match");
    return form([pattern], "Find in it", () => key.attempt(() => show(() => new Elements(key, kind, pattern.value).read())));
  }
  const add = async (values) => {
    await EDITS[type].add(key, values);
    key.attempt(changed);  // an error of this reading must not look as if nothing was added
  };

  if (key.editable) body.append(adder(key, kind.adds, add));
  await show(() => new Elements(key, kind, "").read());
  body.append(...(kind.finds && elements.total > PAGE ? [finder()] : []), said, table, more);
}

const textOf = (value) => folded(shown(value), CELL_MAX);
const cell = (value) => make("td", "value", ...(Array.isArray(value)
  ? pairs(value).map(([name, one]) => make("span", "field", make("b", "", textOf(name)), " ", textOf(one))) : [textOf(value)]));

/** Return the row of an element. It calls `changed` after it has changed or removed the element. */
function rowOf(key, type, cells, changed) {
  const kind = COLLECTIONS[type], edits = EDITS[type], row = make("tr", "", ...cells.map(cell));
  if (!key.editable) return row;
  const name = shortened(shown(cells[kind.names]), CELL_MAX);
  const action = (sign, label, does) => {
    const one = button(sign, does, "small");
    one.setAttribute("aria-label", one.dataset.place = `${label} ${name}`);
    return one;
  };
  const remove = action("✕", "Remove", () => confirm(`Remove ${name}?`) && key.attempt(async () => {
    await edits.remove(key, cells);
    await changed();
  }));
  const change = action("✎", "Change", () => {
    const place = row.children[kind.edits], editor = field(cells[kind.edits], kind.columns[kind.edits]);
    const close = () => {
      place.replaceChildren(textOf(cells[kind.edits]));
      change.focus();
    };
    const editing = form([editor.box], "Save", () => key.attempt(async () => {
      await edits.change(key, cells, editor.read());
      close();
      await changed();
    }));
    editing.append(button("Cancel", close));
    place.replaceChildren(editing);
    editor.area.focus();
  });
  row.append(make("td", "actions", ...(edits.change ? [change] : []), remove));
  return row;
}
