// Keys grouped by prefix. SCAN returns keys in byte order, so a big group is skipped, not read to its end.

import {after, literal, scan} from "./redis.js";

const FOLD_MIN = 3, ROWS_MIN = 100, SCAN_COUNT = 200, SEARCH_MS = 1500;
/** A prefix must fit a SCAN pattern, even if each of its bytes is escaped. */
const PREFIX_MAX = 120;
const SEPARATOR = /[:./|_-]/, TO_LAST_SEPARATOR = /^.*[:./|_-]/s;

/** The keys of a level that have the same next part. `prefix` is all that they share, up to a separator. */
class Group {
  keys = new Set();
  /** Whether keys were skipped, so that there may be more than `keys`. */
  skipped = false;
  /** Its own level, while it is unfolded. */
  level = null;
  prefix = null;

  add(key) {
    this.keys.add(key);
    if (this.prefix === null || !key.startsWith(this.prefix)) {
      let shared = this.prefix ?? key.slice(0, PREFIX_MAX);
      while (!key.startsWith(shared)) shared = shared.slice(0, -1);
      this.prefix = TO_LAST_SEPARATOR.exec(shared)[0];
      this.level = null;
    }
  }
  get folded() { return this.skipped || this.keys.size >= FOLD_MIN; }
}

/** The keys that begin with a prefix, as far as they have been read. Those of `patterns` are not grouped. */
export class Level {
  #single = new Set();
  #groups = new Map();
  #place = {cursor: "0"};
  /** How many of the patterns are scanned to their end, and how often `read` has run. */
  #finished = 0;
  #reads = 0;
  done = false;
  loading = false;

  constructor(database, prefix, type, patterns = null) {
    Object.assign(this, {database, prefix, type, patterns});
  }
  get folders() { return [...this.#groups.values()].filter((group) => group.folded); }
  /** The keys that are in no folder. */
  get keys() { return [...this.#single, ...[...this.#groups.values()].flatMap((group) => group.folded ? [] : [...group.keys])]; }

  /** Return the key's beginning up to the next separator; null if it belongs to no group. */
  #partOf(key) {
    const at = this.patterns === null ? key.slice(this.prefix.length, PREFIX_MAX).search(SEPARATOR) : -1;
    return at < 0 ? null : key.slice(0, this.prefix.length + at + 1);
  }
  add(key) {
    if (!key.startsWith(this.prefix)) return;
    const part = this.#partOf(key);
    if (part === null) this.#single.add(key);
    else {
      if (!this.#groups.has(part)) this.#groups.set(part, new Group());
      this.#groups.get(part).add(key);
      this.#groups.get(part).level?.add(key);
    }
  }
  remove(key) {
    const group = this.#groups.get(this.#partOf(key));
    (group?.keys ?? this.#single).delete(key);
    group?.level?.remove(key);
  }
  unfold(group) {
    return group.level = new Level(this.database, group.prefix, this.type);
  }

  /** Return a new level that is read as far as this one, with the same folders unfolded. */
  async renewed() {
    const fresh = new Level(this.database, this.prefix, this.type, this.patterns);
    do await fresh.read(); while (!fresh.done && fresh.#reads < this.#reads);
    for (const [part, {level}] of this.#groups) {
      const group = fresh.#groups.get(part);
      if (level && group?.prefix === level.prefix) group.level = await level.renewed();
    }
    return fresh;
  }
  /** The keys that have a row, here or in an unfolded folder. */
  get listed() { return [...this.keys, ...this.folders.flatMap((group) => group.level?.listed ?? [])]; }

  /** Scan until there are enough new rows or time is up, since a filter may match few keys. */
  async read() {
    const rows = () => this.folders.length + this.keys.length, enough = rows() + ROWS_MIN, until = performance.now() + SEARCH_MS;
    const patterns = this.patterns ?? [literal(this.prefix) + "*"];
    do {
      const [cursor, keys] = await scan(this.database, patterns[this.#finished], this.#place, SCAN_COUNT, this.type);
      for (const key of keys) this.add(key);
      this.done = cursor === "0" && ++this.#finished === patterns.length;
      this.#place = {cursor};
      const last = !this.done && keys.length ? this.#groups.get(this.#partOf(keys.at(-1))) : null;
      if (last?.folded) {
        last.skipped = true;
        this.#place = {from: after(last.prefix)};
      }
    } while (!this.done && rows() < enough && performance.now() < until);
    this.#reads++;
  }
}
