// The Commands view: a command line that completes commands, keywords and keys.

import {databaseIn} from "./databases.js";
import {button, byId, folded, make} from "./dom.js";
import {Refused, Status, binary, isElsewhere, isRefusal, literal, roughly, runLine, scan, shown} from "./redis.js";
import {explain, ownShard} from "./shards.js";

const LINES_MAX = 200, OFFERED_MAX = 12, HISTORY_MAX = 200, ANSWER_MAX = 50000;
/** Commands that concern only the shard of this node. */
const ADMINISTRATIVE = /^ *(CONFIG|INFO|LATENCY|RAFT|SLOWLOG|CLIENT +(KILL|LIST|PAUSE|UNPAUSE)|SCRIPT +(FLUSH|KILL))( |$)/i;
/** Commands whose reply is a text of several lines. */
const AS_TEXT = /^ *(INFO|CLIENT +LIST)( |$)/i;

/** The database and the open transaction, as the node told them with its last answer. */
let state = null;
let commands = null, history = [], position = 0, asked = 0, pending = Promise.resolve();

const promptOf = ({database, transaction}) => `database ${database}${transaction ? ", in MULTI" : ""} ›`;

function build() {
  const input = make("input"), form = make("form", "prompt", make("label"), input, make("button", "", "Run"));
  Object.assign(input, {id: "line", autocapitalize: "none", spellcheck: false, autocomplete: "off"});
  Object.assign(form.querySelector("label"), {id: "prompt", htmlFor: "line"});
  input.setAttribute("aria-label", "Command");
  input.setAttribute("aria-describedby", "prompt syntax");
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

function say(typed, style, ...reply) {
  const log = byId("answers");
  log.append(make("div", "", make("p", "typed", typed), make("pre", style, ...reply)));
  while (log.children.length > LINES_MAX) log.firstChild.remove();
  log.scrollTop = log.scrollHeight;
}

/** Return a reply as redis-cli prints it. */
function printed(reply, indent = "") {
  if (reply === null) return "(nil)";
  if (reply instanceof Status) return reply.text;
  if (reply instanceof Refused) return `(error) ${reply.message}`;
  if (typeof reply === "string") return shown(reply, true);
  if (!Array.isArray(reply)) return `(integer) ${reply}`;
  if (!reply.length) return "(empty array)";
  const width = String(reply.length).length;
  const lines = reply.map((one, place) => {
    const head = `${String(place + 1).padStart(width)}) `;
    return (place ? indent : "") + head + printed(one, indent + " ".repeat(head.length));
  });
  return lines.join("\n");
}

function enter(input) {
  const line = input.value;
  if (/^[ \t]*$/.test(line)) return;
  input.value = "";
  offer(input);
  if (!/^\W*(auth|hello|acl)\b/i.test(line)) history = [...history, line].slice(-HISTORY_MAX);
  position = history.length;
  inTurn(() => answer(line));
}

/** Do something after all lines that were entered before, since each of them may change the state. */
function inTurn(does) {
  const done = pending.then(does).then(() => {
    byId("prompt").textContent = promptOf(state);
    offer(byId("line"));
  });
  pending = done.catch(() => {});
  return done.then();  // a promise without a handler, so that an ended login reloads the page
}

async function answer(line) {
  const typed = `${promptOf(state)} ${line}`;
  let reply, isCut;
  try {
    ({state, reply, isCut} = await runLine(line, state));
  } catch (error) {
    if (!isRefusal(error)) throw error;
    return say(typed, "bad", `(error) ${error.message}`);
  }
  if (isElsewhere(reply)) return say(typed, "bad", explain(reply, state.database, `#commands/${state.database}`));
  if (reply instanceof Refused) return say(typed, "bad", printed(reply));
  const text = typeof reply === "string" && AS_TEXT.test(line) ? roughly(reply) : printed(reply);
  say(typed, "", folded(text, ANSWER_MAX), isCut ? "\n(The command has run. Its reply is too long, and this is only the beginning.)" : "", shardNote(line));
}

/** Return a line that names the shard of an administrative command, if the cluster has several. */
function shardNote(line) {
  const shard = ADMINISTRATIVE.test(line) && ownShard();
  const advice = /maxmemory/i.test(line) ? "; balsadb shard limit sets and shows a database's limit over all its shards" : "";
  return shard ? `\n(only the shard ${shard}${advice})` : "";
}

// ------------------------------------------------------------------------------------------ completion

/** Show completions of the last word, and the command's syntax. */
async function offer(input) {
  const turn = ++asked, typed = input.value, words = typed.split(/[ \t]+/), last = words[words.length - 1];
  const command = (commands || []).find(([name]) => name === words[0].toUpperCase());
  const sub = command && command[3].find(([name]) => name === (words[1] || "").toUpperCase());
  byId("syntax").textContent = !command ? "Type a command; the arrow keys bring back earlier ones."
    : sub ? `${command[0]} ${sub[0]}: ${sub[1]}.` : `${command[0]} ${command[1]}: ${command[2]}.`;
  let found;
  if (words.length === 1) found = last ? (commands || []).map(([name]) => name).filter((name) => name.startsWith(last.toUpperCase()) && name !== last.toUpperCase()) : [];
  else if (!command) found = [];
  else if (command[3].length && words.length === 2) found = command[3].map(([name]) => name).filter((name) => name.startsWith(last.toUpperCase()));
  else if (/^(key|source|destination)/.test(command[1]) && words.length === 2) found = await findKeys(last);
  else found = last ? [...new Set(command[1].match(/\b[A-Z][A-Z-]+\b/g))].filter((word) => word.startsWith(last.toUpperCase()) && !words.slice(1).includes(word)) : [];
  if (turn !== asked) return;
  byId("offers").replaceChildren(...found.slice(0, OFFERED_MAX).map((word) => button(word, () => {
    input.value = typed.slice(0, typed.length - last.length) + word + " ";
    input.focus();
    offer(input);
  }, "small")));
}
async function findKeys(begun) {
  try {
    const [, keys] = await scan(state.database, literal(binary(begun)) + "*", {}, 1000);
    return keys.map((key) => shown(key, /[ "']/.test(key))).sort();
  } catch (error) {
    if (isRefusal(error)) return [];
    throw error;
  }
}

export const shell = {
  async open([database], session) {
    if (state === null) {
      state = {database: session.database, transaction: ""};
      build();
    }
    byId("line").focus();
    // A link from another shard's page names a database. It must not move an open transaction.
    inTurn(() => { if (!state.transaction) state.database = databaseIn(database) ?? state.database; });
    commands ??= await (await fetch("commands")).json();
    offer(byId("line"));
  },
};
