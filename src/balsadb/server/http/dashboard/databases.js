// Choosing a database, and linking to its keys. No two views share a database: each names its own.

import {count, make} from "./dom.js";
import {otherOwner, spreadOver} from "./shards.js";

const DATABASES = 16;
const choosers = [];
let sizes = [];

/** Return the URL fragment of a database's list of keys, or of one key. */
export const addressOf = (database, key) => `#keys/${database}` + (key === undefined ? "" : `/${encodeURIComponent(key)}`);
/** Return the database that a part of the URL fragment names; undefined if it names none. */
export const databaseIn = (part) => /^\d+$/.test(part) && Number(part) < DATABASES ? Number(part) : undefined;

/** Return a selector of the databases, whose labels follow the status. */
export function chooser(label) {
  const select = make("select", "", ...Array.from({length: DATABASES}, (_, number) => new Option("", number)));
  select.setAttribute("aria-label", label);
  choosers.push(select);
  showSizes(sizes);
  return select;
}

export function showSizes(keysByDatabase) {
  sizes = keysByDatabase;
  for (const select of choosers) [...select.options].forEach((option, number) => {
    const owner = otherOwner(number);
    option.textContent = `database ${number}` + (spreadOver(number).length ? " (spread)" : owner ? ` (in ${owner.name})` : sizes[number] ? ` (${count(sizes[number])})` : "");
  });
}
