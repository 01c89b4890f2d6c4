// The Queues view: the queues of all databases with their length, age and trend, and their first jobs.

import {byId, count, drawing, make, span, when} from "./dom.js";
import {streamEntry} from "./jobs.js";
import {LIBRARIES} from "./libraries.js";
import {Refused, TooLong, binary, good, isRefusal, run, shown, visible} from "./redis.js";
import {otherOwner, pointers} from "./shards.js";

const QUEUES_MAX = 200, JOBS_SHOWN = 10, BATCH = 500, FIND_MS = 30000, TREND_MS = 60000, LENGTHS_MS = 600000;
/** The view pauses at least this long between rounds, and longer the more commands a round takes. */
const PAUSE_MS = 2000, PAUSE_PER_COMMAND_MS = 20;
/** Once the oldest job of a queue is found to be bigger than this, its age is not read until it has been empty. */
const HEAD_BYTES_MAX = 256 * 1024;
const SIZES = {list: "LLEN", zset: "ZCARD", hash: "HLEN", stream: "XLEN"};

/** The queues by database, library and name. One that has become empty stays, though its keys are gone. */
let known = new Map();
/** The databases that the user may use. */
let databases = [];
let prefix = null, notes = [], found_ms = -Infinity, round = 0, opened = 0, timer = 0, latest = null, heard = 0, firstStatus;
const hasStatus = new Promise((resolve) => { firstStatus = resolve; });

/** Return the node's time, which is likely nearer to that of the programs than the browser's is. */
const now = () => latest.time_ms + performance.now() - heard;
const home = () => `#queues/${encodeURIComponent(prefix)}`;
const addressOf = (queue, part) => `${home()}/${queue.database}/${encodeURIComponent(part.key)}`;
const titleOf = (queue) => queue.name === "" ? "(any queue)" : shown(queue.name);

async function runAll(commands, database) {
  const replies = [];
  for (let at = 0; at < commands.length; at += BATCH) replies.push(...await run(commands.slice(at, at + BATCH), database));
  return replies;
}

/** Add the queues of all databases to `queues`; return what the user should know about the search. */
async function find(queues, prefix) {
  const said = new Set(), start = binary(prefix);
  for (const [database, keys] of latest.keys_by_database.entries()) {
    if ((database && !keys) || otherOwner(database) || !databases.includes(database)) continue;
    await Promise.all(LIBRARIES.map(async (library) => {
      try {
        const found = await library.find(database, start);
        if (found.partial) said.add(`${library.name} has more queues than are shown.`);
        for (const name of found.names) {
          const id = `${database}/${library.name}/${name}`;
          if (queues.has(id)) continue;
          if (queues.size >= QUEUES_MAX) said.add(`Only ${QUEUES_MAX} queues are shown.`);
          else queues.set(id, {library, database, prefix: start, name, parts: library.parts(start, name, found), lengths: []});
        }
      } catch (error) {
        if (!isRefusal(error)) throw error;
        if (!error.message.startsWith("WRONGTYPE")) said.add(`No search for ${library.name}: ${error.message}`);
      }
    }));
  }
  return [...said];
}

/** Return the command that reads the first `size` elements of a part. */
function first({type, key, reversed}, size) {
  if (type === "list") return reversed ? ["LRANGE", key, -size, -1] : ["LRANGE", key, 0, size - 1];
  if (type === "zset") return [reversed ? "ZREVRANGE" : "ZRANGE", key, 0, size - 1];
  return type === "hash" ? ["HSCAN", key, 0, "COUNT", size] : ["XREVRANGE", key, "+", "-", "COUNT", size];
}

/** Find out since when the next job of each waiting part has been there. */
async function age(queue) {
  const parts = queue.parts.filter((part) => part.waits && part.size), {since} = queue.library;
  for (const part of queue.parts) if (!parts.includes(part) || queue.heavy) part.since_ms = part.head = undefined;
  if (!parts.length) queue.heavy = false;
  if (!parts.length || queue.heavy) return;
  try {
    const heads = (await run(parts.map((part) => first(part, 1)), queue.database)).map((reply) => good(reply)[0] ?? "");
    const values = since ? (await run(heads.map((id) => since[0](queue, id)), queue.database)).map(good) : heads;
    queue.heavy = values.some((value) => value?.length > HEAD_BYTES_MAX);
    parts.forEach((part, at) => {
      const stamp = since && values[at] ? since[1](values[at]) : null;
      if (since) part.since_ms = typeof stamp === "number" && stamp > 0 ? stamp : undefined;
      // Without a time in the message, all that is known is how long this page has seen it at the front.
      else if (part.head !== heads[at]) Object.assign(part, {head: heads[at], since_ms: now()});
    });
  } catch (error) {
    if (!isRefusal(error)) throw error;
    queue.heavy = error instanceof TooLong;
    for (const part of parts) part.since_ms = undefined;
  }
}

async function measure(queues) {
  for (const database of new Set(queues.map((queue) => queue.database))) {
    const parts = queues.filter((queue) => queue.database === database).flatMap((queue) => queue.parts);
    const sizes = await runAll(parts.map(({type, key}) => [SIZES[type], key]), database);
    parts.forEach((part, at) => Object.assign(part, sizes[at] instanceof Refused ? {size: 0, refusal: sizes[at].message} : {size: sizes[at], refusal: null}));
  }
  for (const queue of queues) {
    const waiting = queue.parts.filter((part) => part.waits);
    queue.waiting = waiting.length && !waiting[0].refusal ? waiting.reduce((sum, part) => sum + part.size, 0) : null;
    if (queue.waiting !== null) queue.lengths = [...queue.lengths.filter(([ms]) => now() - ms < LENGTHS_MS), [now(), queue.waiting]];
  }
  await Promise.all(queues.map(age));
}

function oldest(queue) {
  const since_ms = Math.min(...queue.parts.map((part) => part.since_ms ?? Infinity)), ms = Math.max(0, now() - since_ms);
  if (since_ms === Infinity) return queue.waiting ? "unknown" : "–";
  return queue.library.since ? span(ms) : ms < PAUSE_MS ? "unknown" : "≥ " + span(ms);
}
function trend({lengths}) {
  if (lengths.length < 2) return [];
  const [last_ms, last] = lengths.at(-1), [then_ms, then] = lengths.slice(0, -1).find(([ms]) => last_ms - ms <= TREND_MS) ?? lengths.at(-2);
  const rate = 1000 * (last - then) / (last_ms - then_ms), size = Math.abs(rate);
  const text = !rate ? "steady" : (rate > 0 ? "+" : "−") + (size >= 1 ? `${count(Math.round(size))} /s` : `${Math.ceil(size * 60)} /min`);
  const low = Math.min(...lengths.map(([, length]) => length)), high = Math.max(...lengths.map(([, length]) => length));
  const points = lengths.map(([ms, length]) => `${100 * (ms - lengths[0][0]) / (last_ms - lengths[0][0])},${high > low ? 100 * (high - length) / (high - low) : 50}`);
  const figure = drawing("svg", {viewBox: "0 0 100 100", preserveAspectRatio: "none", "aria-hidden": true}, "spark");
  figure.append(drawing("polyline", {points: points.join(" ")}));
  return [figure, make("span", rate > 0 ? "grows" : "", text), ...(rate < 0 && last ? [make("span", "quiet", `, empty in ${span(1000 * last / size)}`)] : [])];
}
function row(queue) {
  const links = queue.parts.filter((part) => part.size).map((part) => {
    const link = make("a", "", `${count(part.size)} ${part.label}`);
    link.href = addressOf(queue, part);
    return link;
  });
  const refusal = queue.parts.find((part) => part.refusal)?.refusal;
  return make("tr", "", make("td", "", make("span", "name", titleOf(queue)), " ", make("span", "badge", `${queue.library.name}, database ${queue.database}`)),
    make("td", "number waiting", queue.waiting === null ? "" : count(queue.waiting)), make("td", "number oldest", queue.waiting === null ? "" : oldest(queue)),
    make("td", "trend", ...trend(queue)), make("td", "parts", ...links, ...(refusal ? [make("span", "problem", refusal)] : [])));
}
function show() {
  const order = (queue) => `${queue.library.name}/${queue.database}/${queue.name || "\uffff"}`;
  const queues = [...known.values()].filter((queue) => queue.waiting !== undefined && (queue.name || queue.parts[0].size)).sort((a, b) => order(a) < order(b) ? -1 : 1);
  const table = byId("queue-list"), focused = table.contains(document.activeElement) ? document.activeElement.hash : null;
  table.tBodies[0].replaceChildren(...queues.map(row));
  table.hidden = !queues.length;
  for (const link of table.querySelectorAll("a")) if (link.hash === focused) link.focus({preventScroll: true});
  const unstamped = queues.some((queue) => queue.waiting && !queue.library.since);
  byId("queue-notes").replaceChildren(...[...(queues.length ? [] : ["No queue of Celery, RQ, Dramatiq or BullMQ was found."]), ...notes,
    ...pointers(home()),
    ...(unstamped ? ["Celery's messages carry no time: ≥ is how long this page has seen the same job at the front."] : [])].map((note) => make("p", "quiet", note)));
}

/** Measure the queues, and again after a pause for as long as the view can be seen. */
async function look() {
  const turn = ++round, queues = known;
  clearTimeout(timer);
  if (byId("queues").hidden) return;
  try {
    if (!document.hidden) {
      await hasStatus;
      for (const [id, queue] of queues) if (otherOwner(queue.database)) queues.delete(id);
      if (performance.now() - found_ms > FIND_MS || !queues.size) {
        const said = await find(queues, prefix);
        if (turn !== round) return;
        [notes, found_ms] = [said, performance.now()];
      }
      await measure([...queues.values()]);
      if (turn !== round) return;
      byId("queue-problem").textContent = "";
      show();
    }
  } catch (error) {
    if (!isRefusal(error)) throw error;
    byId("queue-problem").textContent = error.message;
  }
  const commands = [...queues.values()].reduce((sum, queue) => sum + queue.parts.length, 0);
  if (turn === round) timer = setTimeout(look, queues.size ? Math.max(PAUSE_MS, commands * PAUSE_PER_COMMAND_MS) : 2 * PAUSE_MS);
}

async function elements(queue, part, size) {
  const reply = good((await run([first(part, size)], queue.database))[0]);
  if (part.type === "hash") return reply[1].flatMap((field, at) => at % 2 ? [] : [[field, reply[1][at + 1]]]).slice(0, size);
  return part.type === "list" && part.reversed ? reply.reverse() : reply;
}
function jobBox({title, since_ms, fields}, place) {
  const rows = [...(since_ms ? [["Queued", when(since_ms)]] : []), ...fields];
  const box = make("details", "", make("summary", "name", visible(title.replace(/\s+/g, " "))),
    make("dl", "", ...rows.flatMap(([name, text]) => [make("dt", "", name), make("dd", "", make("pre", "", visible(text)))])));
  box.open = place === 0;
  return box;
}
async function openJobs(database, key) {
  const turn = ++opened, box = byId("jobs");
  const queue = [...known.values()].find((one) => one.database === database && one.parts.some((part) => part.key === key));
  box.hidden = !queue;
  if (!queue) return;
  const part = queue.parts.find((one) => one.key === key), reload = make("button", "", "Reload"), body = make("div", "", make("p", "quiet", "Loading…"));
  const title = make("h2", "name", `${titleOf(queue)} in database ${database}: ${part.label}`);
  title.tabIndex = -1;
  reload.addEventListener("click", () => openJobs(database, key));
  box.replaceChildren(make("div", "tools", title, reload), body);
  const decode = async (element, place) => {
    try {
      return jobBox(part.type === "stream" ? streamEntry(element) : await queue.library.job(queue, part, element), place);
    } catch (error) {
      if (error instanceof Refused) return jobBox({title: "a job that can't be read", fields: [["Error", error.message]]}, place);
      // A RangeError is a stack overflow: the job is nested too deeply, or has too many fields.
      if (!(error instanceof TooLong || error instanceof RangeError)) throw error;
      return jobBox({title: "a job that is too big to show", fields: []}, place);
    }
  };
  try {
    const some = await elements(queue, part, JOBS_SHOWN).catch((error) => error instanceof TooLong ? elements(queue, part, 1) : Promise.reject(error));
    const jobs = await Promise.all(some.map(decode));
    const order = part.waits ? "The next to run comes first." : part.reversed && part.type !== "list" ? "The newest comes first." : "";
    body.replaceChildren(make("p", "quiet", jobs.length ? `${jobs.length} of ${count(Math.max(part.size ?? 0, jobs.length))}. ${order}` : "There is none now."), ...jobs);
  } catch (error) {
    if (!isRefusal(error)) throw error;
    body.replaceChildren(make("p", "problem", error instanceof TooLong ? "The next job is too big to show." : error.message));
  }
  if (turn === opened) title.focus();
}

function build() {
  const named = (id, node) => Object.assign(node, {id});
  const input = named("queue-prefix", make("input")), form = make("form", "tools", make("h2", "", "Queues"), input, make("button", "", "Find"));
  Object.assign(input, {type: "search", placeholder: "key prefix, if any", autocapitalize: "none", spellcheck: false});
  input.setAttribute("aria-label", "The key prefix that your library is configured with");
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    found_ms = -Infinity;
    if (input.value === prefix) look();
    else location.hash = `#queues/${encodeURIComponent(input.value)}`;
  });
  const heads = [["Queue", ""], ["Waiting", "number"], ["Oldest", "number"], ["Trend", ""], ["Jobs", ""]].map(([text, style]) => make("th", style, text));
  byId("queues").replaceChildren(
    make("section", "card", form, named("queue-problem", make("p", "problem")), named("queue-list", make("table", "rows", make("thead", "", make("tr", "", ...heads)), make("tbody"))), named("queue-notes", make("div"))),
    named("jobs", make("section", "card")));
}

export const queues = {
  async open([wanted = "", database, key], session) {
    databases = session.databases;
    if (prefix === null) build();
    if (prefix !== decodeURIComponent(wanted)) {
      [prefix, known, found_ms] = [decodeURIComponent(wanted), new Map(), -Infinity];
      byId("queue-prefix").value = prefix;
      byId("queue-list").hidden = true;
      byId("queue-notes").replaceChildren(make("p", "quiet", "Looking…"));
    }
    byId("jobs").hidden = true;
    const address = location.hash, looking = look();
    if (!known.size) await looking;  // a link to jobs was opened before the queues were found
    if (key !== undefined && address === location.hash) await openJobs(Number(database), decodeURIComponent(key));
    await looking;
  },
  told(status) {
    [latest, heard] = [status, performance.now()];
    firstStatus();
  },
};
