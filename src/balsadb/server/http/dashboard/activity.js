// The Activity view: slow commands, clients, hot and big keys of the node that serves this page.

import {addressOf, chooser} from "./databases.js";
import {button, byId, bytes, count, folded, make, span, when} from "./dom.js";
import {TooLong, ask, good, isRefusal, roughly, run, scan, shown} from "./redis.js";
import {explain} from "./shards.js";

const SLOW_SHOWN = 25, CLIENTS_SHOWN = 100, BIG_SHOWN = 20, SCAN_COUNT = 300, LISTEN_SECONDS = 3, LINE_MAX = 300;
/** So many entries of the slow log fit one response, however long they are. */
const SLOW_FITTING = 800;
const CONTROLS = {n: "\n", r: "\r", t: "\t", b: "\b", a: "\x07"};
let looking = 0;

/** Make a table; a heading that begins with ">" marks a numeric column. */
function table(heads, rows, none) {
  if (!rows.length) return make("p", "quiet", none);
  return make("table", "rows", make("thead", "", make("tr", "", ...heads.map((head) => head[0] === ">" ? make("th", "number", head.slice(1)) : make("th", "", head)))), make("tbody", "", ...rows));
}
function linkTo(database, key) {
  const link = make("a", "name", shown(key));
  link.href = addressOf(database, key);
  return link;
}
function panel(title, id, ...actions) {
  const content = make("div");
  content.id = id;
  const box = make("section", "card", make("div", "tools", make("h2", "", title), ...actions), content);
  box.tabIndex = 0;  // on a phone the table is wider than the page; let the keyboard scroll it
  box.setAttribute("aria-label", title);
  return box;
}
/** Run a panel's action and show any error in that panel: a user's ACL may deny only that panel's command. */
async function attempt(id, does, database = 0) {
  try {
    await does();
  } catch (error) {
    if (!isRefusal(error)) throw error;
    byId(id).replaceChildren(make("p", "problem", explain(error, database, "#activity")));
  }
}
const fill = (id, make_content) => attempt(id, async () => byId(id).replaceChildren(await make_content()));

async function slow() {
  const found = await ask(0, "SLOWLOG", "GET", -1).catch((error) => error instanceof TooLong ? ask(0, "SLOWLOG", "GET", SLOW_FITTING) : Promise.reject(error));
  const rows = found.sort((a, b) => b[2] - a[2]).slice(0, SLOW_SHOWN).map(([, second, us, words, address, name]) => make("tr", "",
    make("td", "time", when(second * 1000)), make("td", "number", `${(us / 1000).toFixed(1)} ms`),
    make("td", "value", folded(words.map((word) => shown(word)).join(" "), LINE_MAX)), make("td", "", roughly(name || address))));
  return make("div", "", ...(found.length > SLOW_SHOWN ? [make("p", "quiet", `The ${SLOW_SHOWN} slowest of the last ${count(found.length)}.`)] : []),
    table(["When", ">Took", "Command", "Client"], rows, "No command has taken as long as slowlog-log-slower-than."));
}

async function clients() {
  const lines = roughly(await ask(0, "CLIENT", "LIST")).trim().split("\n");
  const found = lines.map((line) => Object.fromEntries(line.split(" ").map((part) => [part.slice(0, part.indexOf("=")), part.slice(part.indexOf("=") + 1)])));
  const rows = found.sort((a, b) => a.idle - b.idle).slice(0, CLIENTS_SHOWN).map((client) => make("tr", "",
    make("td", "", client.addr), make("td", "", client.name || "–"), make("td", "", client.user), make("td", "", client.cmd),
    make("td", "number", span(client.idle * 1000)), make("td", "number", bytes(Number(client["tot-mem"])))));
  return make("div", "", make("p", "quiet", `${count(found.length)} ${found.length === 1 ? "client" : "clients"}, the busiest first.`),
    table(["Address", "Name", "User", "Last command", ">Idle", ">Memory"], rows, ""));
}

/** Scan a database for the biggest keys, until it is done, stopped or restarted. */
async function big(database) {
  const turn = ++looking;
  let cursor = "0", seen = 0, biggest = [];
  do {
    const [next, keys] = await scan(database, "*", {cursor}, SCAN_COUNT);
    cursor = next;
    seen += keys.length;
    const sizes = keys.length ? await run(keys.map((key) => ["MEMORY", "USAGE", key]), database) : [];
    const sized = keys.map((key, place) => [key, sizes[place]]).filter(([, size]) => typeof size === "number");
    biggest = [...new Map([...biggest, ...sized])].sort((a, b) => b[1] - a[1]).slice(0, BIG_SHOWN);
    if (turn !== looking) return;
    byId("big").replaceChildren(make("p", "quiet", `${count(seen)} keys of database ${database} looked at${cursor === "0" ? "." : "…"}`),
      table(["Key", ">Size"], biggest.map(([key, size]) => make("tr", "", make("td", "", linkTo(database, key)), make("td", "number", bytes(size)))), ""));
  } while (cursor !== "0");
}

/** Return the arguments in a line of MONITOR, which quotes each and escapes all but printable ASCII. */
const monitored = (line) => [...line.matchAll(/"((?:[^"\\]|\\.)*)"/g)].map(([, word]) =>
  word.replace(/\\(?:x(..)|(.))/g, (_, digits, one) => digits ? String.fromCharCode(parseInt(digits, 16)) : CONTROLS[one] ?? one));

/** Run MONITOR for a few seconds, and count how often each key is used. */
async function hot() {
  byId("hot").replaceChildren(make("p", "quiet", `Listening for ${LISTEN_SECONDS} seconds…`));
  const [first, ...heard] = await run([["MONITOR"]], 0, LISTEN_SECONDS);
  good(first);
  const commands = heard.map(({text}) => /^\S+ \[(\d+) [^\]]*\] (.*)$/s.exec(text)).filter(Boolean).map(([, database, line]) => [database, monitored(line)]);
  const names = [...new Set(commands.map(([, [name]]) => name.toLowerCase()))];
  const places = new Map((names.length ? await ask(0, "COMMAND", "INFO", ...names) : []).filter(Boolean).map(([name, , , from, to, step]) => [name, [from, to, step]]));
  const uses = new Map();
  for (const [database, words] of commands) {
    const [from, to, step] = places.get(words[0].toLowerCase()) || [0];
    for (let at = from; from && at <= (to < 0 ? words.length + to : to); at += step) {
      const use = `${database}/${words[at]}`;
      uses.set(use, (uses.get(use) || 0) + 1);
    }
  }
  const most = [...uses].sort((a, b) => b[1] - a[1]).slice(0, BIG_SHOWN);
  byId("hot").replaceChildren(make("p", "quiet", `${count(commands.length)} ${commands.length === 1 ? "command" : "commands"} came to this node meanwhile.`),
    table(["Key", "Database", ">Uses"], most.map(([use, times]) => {
      const database = use.slice(0, use.indexOf("/")), key = use.slice(database.length + 1);
      return make("tr", "", make("td", "", linkTo(database, key)), make("td", "", database), make("td", "number", count(times)));
    }), "None was about a key."));
}

export const activity = {
  async open(_, session) {
    if (!byId("slow")) {
      const database = chooser("Database of the biggest keys"), look = (number) => attempt("big", () => big(number), number);
      database.value = session.database;
      byId("activity").replaceChildren(
        panel("Slow commands", "slow", button("Reload", () => fill("slow", slow))),
        panel("Clients", "clients", button("Reload", () => fill("clients", clients))),
        panel("Most used keys", "hot", button("Listen", () => attempt("hot", hot))),
        panel("Biggest keys", "big", database, button("Look at all keys", () => look(Number(database.value))), button("Stop", () => { looking++; })));
      for (const id of ["slow", "clients"]) byId(id).append(make("p", "quiet", "Loading…"));
    }
    await Promise.all([fill("slow", slow), fill("clients", clients)]);
  },
};
