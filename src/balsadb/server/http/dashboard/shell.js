// The Commands view: a command line that completes commands, keywords and keys.

import {byId, make} from "./dom.js";
import {Refused, Status, TooLong, binary, isElsewhere, roughly, run, settings, shown} from "./redis.js";
import {explain, ownShard} from "./shards.js";
import {split} from "./words.js";

const LINES_MAX = 200, OFFERED_MAX = 12, ELEMENTS_MAX = 500, HISTORY_MAX = 200;
/** Commands that need a persistent connection; the dashboard opens a new connection for each line. */
const LASTING = ["SUBSCRIBE", "PSUBSCRIBE", "SSUBSCRIBE", "MONITOR", "WATCH", "CLIENT TRACKING"];
/** Commands that concern only the shard of this node. */
const ADMINISTRATIVE = /^(CONFIG|INFO|LATENCY|RAFT|SLOWLOG|CLIENT (KILL|LIST|PAUSE|UNPAUSE)|SCRIPT (FLUSH|KILL))( |$)/i;

let commands = null, history = [], position = 0, queued = null, asked = 0;

function build() {
  const input = make("input"), form = make("form", "prompt", make("label", "", "›"), input, make("button", "", "Run"));
  Object.assign(input, {id: "line", autocapitalize: "none", spellcheck: false, autocomplete: "off"});
  form.querySelector("label").htmlFor = "line";
  input.setAttribute("aria-label", "Command");
  input.setAttribute("aria-describedby", "syntax");
  const syntax = make("p", "quiet"), offers = make("div", "offers"), log = make("div", "log");
  syntax.id = "syntax";
  offers.id = "offers";
  offers.setAttribute("role", "group");
  offers.setAttribute("aria-label", "Completions");
  log.id = "answers";
  log.setAttribute("role", "log");
  log.tabIndex = 0;
  log.setAttribute("aria-label", "Answers");
  form.addEventListener("submit", (event) => { event.preventDefault(); enter(input); });
  input.addEventListener("input", () => offer(input));
  input.addEventListener("keydown", (event) => {
    const step = {ArrowUp: -1, ArrowDown: 1}[event.key];
    if (!step || !history.length) return;
    event.preventDefault();
    position = Math.min(history.length, Math.max(0, position + step));
    input.value = history[position] || "";
    offer(input);
  });
  byId("commands").replaceChildren(make("div", "card", log, form, syntax, offers));
  offer(input);
}

// --------------------------------------------------------------------------------------------- answers

function say(line, reply, style = "") {
  const log = byId("answers");
  log.append(make("div", "", make("p", "typed", `› ${line}`), make("pre", style, reply)));
  while (log.children.length > LINES_MAX) log.firstChild.remove();
  log.scrollTop = log.scrollHeight;
}

/** Return a reply as redis-cli prints it. */
export function printed(reply, indent = "") {
  if (reply === null) return "(nil)";
  if (reply instanceof Status) return reply.text;
  if (reply instanceof Refused) return `(error) ${reply.message}`;
  if (typeof reply === "string") return shown(reply, true);
  if (!Array.isArray(reply)) return `(integer) ${reply}`;
  if (!reply.length) return "(empty array)";
  const width = String(reply.length).length;
  const lines = reply.slice(0, ELEMENTS_MAX).map((one, place) => {
    const head = `${String(place + 1).padStart(width)}) `;
    return (place ? indent : "") + head + printed(one, indent + " ".repeat(head.length));
  });
  if (reply.length > ELEMENTS_MAX) lines.push(`${indent}… ${reply.length - ELEMENTS_MAX} more`);
  return lines.join("\n");
}

async function enter(input) {
  const line = input.value.trim();
  if (!line) return;
  const words = split(binary(line));
  input.value = "";
  offer(input);
  if (!/^(auth|hello|acl)\b/i.test(line)) history = [...history, line].slice(-HISTORY_MAX);
  position = history.length;
  if (words === null) return say(line, "(error) a quote is not closed, or something follows a closing quote", "bad");
  try {
    say(line, ...await answer(words));
  } catch (error) {
    if (!(error instanceof Refused || error instanceof TooLong)) throw error;
    say(line, `(error) ${error.message}`, "bad");
  }
}

/** Run a command. The page keeps the connection state itself: the selected database and an open MULTI. */
async function answer(words) {
  const name = words[0].toUpperCase(), full = words.slice(0, 2).join(" ").toUpperCase();
  if (LASTING.includes(name) || LASTING.includes(full)) return ["(error) each line is a connection of its own here: use redis-cli or balsadb shell for this", "bad"];
  if (name === "MULTI" && !queued) return queued = [], ["OK"];
  if (name === "DISCARD" && queued) return queued = null, ["OK"];
  if (queued && name !== "EXEC") return queued.push(words), ["QUEUED"];
  const batch = queued ? [["MULTI"], ...queued, words] : [words];
  queued = null;
  const replies = await run(batch), reply = replies[replies.length - 1];
  if (name === "SELECT" && reply instanceof Status) settings.database = Number(words[1]);
  const refusal = replies.find(isElsewhere);
  if (refusal) return [explain(refusal, settings.database, `#commands/${settings.database}`), "bad"];
  const text = name === "INFO" && typeof reply === "string" || full === "CLIENT LIST" ? roughly(reply) : printed(reply);
  return reply instanceof Refused ? [text, "bad"] : [text + shardNote(batch)];
}

/** Return a line that names the shard of administrative commands, if the cluster has several. */
function shardNote(batch) {
  const lines = batch.map((words) => words.join(" ")).filter((line) => ADMINISTRATIVE.test(line));
  const shard = lines.length && ownShard();
  const advice = lines.some((line) => /maxmemory/i.test(line)) ? "; balsadb shard limit sets and shows a database's limit over all its shards" : "";
  return shard ? `\n(only the shard ${shard}${advice})` : "";
}

// ------------------------------------------------------------------------------------------ completion

/** Show completions of the last word, and the command's syntax. */
async function offer(input) {
  const turn = ++asked, typed = input.value, words = typed.split(/\s+/), last = words[words.length - 1];
  const command = (commands || []).find(([name]) => name === words[0].toUpperCase());
  const sub = command && command[3].find(([name]) => name === (words[1] || "").toUpperCase());
  byId("syntax").textContent = !command ? `Database ${settings.database}. Type a command; the arrow keys bring back earlier ones.`
    : sub ? `${command[0]} ${sub[0]}: ${sub[1]}.` : `${command[0]} ${command[1]}: ${command[2]}.`;
  let found;
  if (words.length === 1) found = last ? (commands || []).map(([name]) => name).filter((name) => name.startsWith(last.toUpperCase()) && name !== last.toUpperCase()) : [];
  else if (!command) found = [];
  else if (command[3].length && words.length === 2) found = command[3].map(([name]) => name).filter((name) => name.startsWith(last.toUpperCase()));
  else if (/^(key|source|destination)/.test(command[1]) && words.length === 2) found = await findKeys(last);
  else found = last ? [...new Set(command[1].match(/\b[A-Z][A-Z-]+\b/g))].filter((word) => word.startsWith(last.toUpperCase()) && !words.slice(1).includes(word)) : [];
  if (turn !== asked) return;
  byId("offers").replaceChildren(...found.slice(0, OFFERED_MAX).map((word) => {
    const one = make("button", "small", word);
    one.type = "button";
    one.addEventListener("click", () => {
      input.value = typed.slice(0, typed.length - last.length) + word + " ";
      input.focus();
      offer(input);
    });
    return one;
  }));
}
async function findKeys(begun) {
  try {
    const [reply] = await run([["SCAN", "0", "MATCH", binary(begun.replace(/[*?[\]\\]/g, "\\$&")) + "*", "COUNT", "1000"]]);
    return Array.isArray(reply) ? reply[1].map((key) => shown(key)).map((key) => /[\s"']/.test(key) && key[0] !== '"' ? `"${key}"` : key).sort() : [];
  } catch (error) {
    if (error instanceof Refused || error instanceof TooLong) return [];
    throw error;
  }
}

export const shell = {
  async open([database]) {
    if (Object.keys(settings.sizes).includes(database)) settings.database = Number(database);
    if (!byId("line")) build();
    byId("line").focus();
    commands ??= await (await fetch("commands")).json();
    offer(byId("line"));
  },
};
