// The open key of the Keys view: its name, database, size and TTL, above its value.

import {COLLECTIONS, showCollection} from "./collections.js";
import {addressOf} from "./databases.js";
import {button, byId, bytes, keepingFocus, make, problemLine, span, when} from "./dom.js";
import {EDITS, expire} from "./edits.js";
import {adder, form} from "./fields.js";
import {ask, binary, good, isPassing, isRefusal, run, shown} from "./redis.js";
import {explain} from "./shards.js";
import {showDocument, showString} from "./strings.js";

/** The names of the types, by what TYPE replies. */
export const TYPES = {string: "string", hash: "hash", list: "list", set: "set", zset: "sorted set", stream: "stream", "ReJSON-RL": "JSON document"};

/** The key that is open, if any. */
let current = null;

/** A key of one database, with its own elements of the page. A late reply can therefore never show under another name. */
class Key {
  /** The type of the value that is drawn. */
  #type = null;
  /** The error of the last `reload`, if it failed. */
  failure = null;
  #facts = make("p", "quiet");
  #problem = problemLine();
  #body = make("div");
  #changers = make("div", "tools");
  #persist = button("Keep forever", () => this.#run(() => this.ask("PERSIST", this.name)));
  #changed;

  /** `changed` is called when the key may have changed. */
  constructor(database, name, editable, changed) {
    Object.assign(this, {database, name, editable});
    this.#changed = changed;
    const back = make("a", "back", "‹ All keys");
    back.href = addressOf(database);
    this.title = make("h2", "name", shown(name));
    this.title.tabIndex = -1;
    this.#facts.textContent = `Database ${database}`;
    this.#changers.hidden = true;
    if (editable) this.#changers.append(this.#expirer(), this.#persist, button("Delete", () => {
      if (confirm(`Delete the key ${shown(name)} of database ${database}?`)) this.#run(() => this.ask("DEL", name));
    }, "danger"));
    this.box = make("div", "", back, this.title, this.#facts, make("div", "tools", button("Reload", () => this.attempt(() => this.reload())), this.#changers), this.#problem, this.#body);
  }

  ask(...command) { return ask(this.database, ...command); }

  /** Run an action, and show its error. */
  async attempt(does) {
    this.#problem.textContent = "";
    try {
      await does();
    } catch (error) {
      if (!isRefusal(error)) throw error;
      this.#problem.replaceChildren(explain(error, this.database, addressOf(this.database, this.name)));
      this.#problem.scrollIntoView({block: "nearest"});
    }
  }

  /** Show all as it is stored now. */
  async reload() {
    this.#type = this.failure = null;
    try {
      await this.describe();
    } catch (error) {
      this.failure = error;
      throw error;
    }
  }

  /** Show the size and TTL. The value is drawn only if the type has changed, so that an unsaved edit stays. */
  async describe() {
    const [kind, ttl, size] = await run([["TYPE", this.name], ["PTTL", this.name], ["MEMORY", "USAGE", this.name]], this.database);
    const type = good(kind).text, isNew = type !== this.#type, body = make("div");
    this.#type = type;
    this.#facts.textContent = type === "none" ? `There is no such key in database ${this.database}.`
      : `Database ${this.database}, ${TYPES[type] || type}, ${typeof size === "number" ? `takes ${bytes(size)}` : "–"}, `
        + (ttl >= 0 ? `expires in ${span(ttl)} (${when(Date.now() + ttl)})` : "does not expire");
    keepingFocus(this.box, () => {
      this.#changers.hidden = type === "none";
      this.#persist.hidden = !(ttl >= 0);
    });
    try {
      if (isNew) await this.#draw(type, body);
    } finally {
      if (isNew) keepingFocus(this.box, () => this.#body.replaceChildren(body));
    }
    await this.#changed();
  }

  async #draw(type, body) {
    if (type === "string") await showString(this, body);
    else if (type === "ReJSON-RL") await showDocument(this, body);
    else if (type in COLLECTIONS) await showCollection(this, type, body);
    else if (type !== "none") body.append("This page does not show this type.");
    else if (this.editable) body.append(...this.#beginnings());
  }

  /** Change the key as a whole, and show the outcome. */
  #run(change) {
    return this.attempt(async () => {
      await change();
      await this.describe();
    });
  }

  #expirer() {
    const seconds = make("input", "short");
    Object.assign(seconds, {type: "number", min: 1, required: true, placeholder: "seconds"});
    seconds.setAttribute("aria-label", "Seconds until the key expires");
    return form([seconds], "Expire", () => this.#run(() => expire(this, seconds.valueAsNumber)));
  }

  /** Return the controls that create the key: its type and its first element. */
  #beginnings() {
    const box = make("div");
    const begin = (type) => () => {
      const isSmall = type in COLLECTIONS;
      box.replaceChildren(adder(this, isSmall ? COLLECTIONS[type].adds : ["Value"], async (values) => {
        await EDITS[type].create(this, values);
        await this.reload();
      }, {isSmall}));
      box.querySelector("textarea").focus();
    };
    return [make("div", "tools", "Make it a", ...Object.entries(TYPES).map(([type, name]) => button(name, begin(type)))), box];
  }
}

export async function openValue(database, name, editable, changed) {
  const key = current = new Key(database, name, editable, changed);
  byId("value").replaceChildren(key.box);
  byId("value").scrollTop = 0;
  key.title.focus();
  await key.attempt(() => key.reload());
}

/** Read the open key again, if that has failed only because the node was away. */
export function retryValue() {
  if (current?.failure && isPassing(current.failure)) current.attempt(() => current.reload());
}

export function closeValue(database, editable) {
  current = null;
  const name = make("input");
  Object.assign(name, {required: true, placeholder: "name of a key", autocapitalize: "none", spellcheck: false});
  name.setAttribute("aria-label", "Name of a key");
  const opener = form([name], "Open or make a key", () => { location.hash = addressOf(database, binary(name.value)); });
  byId("value").replaceChildren(make("p", "quiet", "Choose a key."), ...(editable ? [opener] : []));
}
