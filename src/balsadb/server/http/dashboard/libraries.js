// Where Celery, RQ, Dramatiq and BullMQ keep their queues. Nothing here reads all keys or a whole queue.
//
// A library has
//   find(database, prefix)            {names, partial}: its queues; `partial` if the search was cut short
//   parts(prefix, name)               the keys of one queue
//   job(queue, part, element)         the decoded job for an element of a part
//   since                             if jobs have a time: [the command that reads it, its parser]
//
// A part is {label, key, type}. `waits` marks jobs that wait for a worker, and `reversed` a part that is
// shown from its end: a list that is consumed there, or a record of the past.

import {BULLMQ_FIELDS, RQ_FIELDS, bullmqJob, celeryJob, dramatiqJob, parsed, rqJob} from "./jobs.js";
import {after, ask, good, literal, run, scan} from "./redis.js";

const PAGES_MAX = 4, PAGE = 500, BULLMQ_PAGES_MAX = 100, BULLMQ_PAGE = 100;
const KOMBU_SEPARATOR = "\x06\x16", PRIORITIES = [1, 2, 3, 4, 5, 6, 7, 8, 9];
/** The exchanges through which workers are controlled and watched. */
const NOT_TASKS = /(?:\.pidbox|\.celeryev)$/;

const part = (label, key, type, more = {}) => ({label, key, type, ...more});
/** Return the start of a library's keys, with its colon: the user's prefix, or the library's own. */
const spaceOf = (prefix, usual) => (prefix || usual).replace(/:?$/, ":");

/** Collect the first pages of a scan; `next` returns the page at a cursor. */
async function collect(next) {
  let cursor = "0";
  const names = [];
  for (let pages = 0; pages < PAGES_MAX && (!pages || cursor !== "0"); pages++) {
    const page = await next(cursor);
    cursor = page[0];
    names.push(...page[1]);
  }
  return {names, partial: cursor !== "0"};
}

/**
 * Return the queue of a binding, which joins a routing key, a pattern and a queue. The separator is the default
 * or, as Celery's manual suggests, a colon, which the parts may have too. But the routing key is usually the
 * queue's name, and the pattern is either empty or ^...$.
 */
function queueOf(binding) {
  if (binding.includes(KOMBU_SEPARATOR)) return binding.split(KOMBU_SEPARATOR).at(-1);
  return (/^(.*)::\1$/s.exec(binding) ?? /:\^.*?\$:(.*)$/s.exec(binding) ?? /::(.*)$/s.exec(binding) ?? /([^:]*)$/.exec(binding))[1];
}

const celery = {
  name: "Celery",
  async find(database, prefix) {
    const found = await collect((cursor) => scan(database, literal(prefix) + "_kombu.binding.*", {cursor}, PAGE, "set"));
    const tables = found.names.filter((key) => !NOT_TASKS.test(key)).slice(0, PAGE);
    const replies = tables.length ? await run(tables.map((key) => ["SSCAN", key, 0, "COUNT", PAGE]), database) : [];
    const names = replies.flatMap((reply) => good(reply)[1]).map(queueOf);
    // Jobs that workers have taken are in one hash for all queues. The empty name stands for it.
    return {names: names.length ? [...names, ""] : [], partial: found.partial, colons: replies.some((reply) => reply[1].some((binding) => !binding.includes(KOMBU_SEPARATOR)))};
  },
  parts: (prefix, name, {colons}) => name === "" ? [part("taken by workers", prefix + "unacked", "hash")] : [
    part("waiting", prefix + name, "list", {waits: true, reversed: true}),
    ...PRIORITIES.map((step) => part(`of priority ${step}`, prefix + name + (colons ? ":" : KOMBU_SEPARATOR) + step, "list", {waits: true, reversed: true})),
  ],
  job: (_, {type}, element) => celeryJob(type === "hash" ? element[1] : element),
};

const rqKey = ({prefix}, id) => `${spaceOf(prefix, "rq")}job:${id}`;
const rq = {
  name: "RQ",
  async find(database, prefix) {
    const space = spaceOf(prefix, "rq"), found = await collect((cursor) => ask(database, "SSCAN", space + "queues", cursor, "COUNT", PAGE));
    return {...found, names: found.names.filter((key) => key.startsWith(space + "queue:")).map((key) => key.slice(`${space}queue:`.length))};
  },
  parts(prefix, name) {
    const key = (kind) => `${spaceOf(prefix, "rq")}${kind}:${name}`;
    return [part("waiting", key("queue"), "list", {waits: true}), part("running", key("wip"), "zset"), part("scheduled", key("scheduled"), "zset"),
      part("deferred", key("deferred"), "zset"), part("failed", key("failed"), "zset", {reversed: true}), part("finished", key("finished"), "zset", {reversed: true})];
  },
  since: [(queue, id) => ["HGET", rqKey(queue, id), "enqueued_at"], Date.parse],
  async job(queue, {label}, element) {
    const id = label === "running" ? element.split(":")[0] : element;  // followed by the id of its execution
    const fields = await ask(queue.database, "HMGET", rqKey(queue, id), "enqueued_at", ...RQ_FIELDS);
    // The result of a finished job can be large. A user who may not read results still sees the job.
    const [results] = label === "finished" ? [] : await run([["XREVRANGE", `${spaceOf(queue.prefix, "rq")}results:${id}`, "+", "-", "COUNT", 1]], queue.database);
    return rqJob(id, fields, Array.isArray(results) ? results[0] : undefined);
  },
};

const dramatiq = {
  name: "Dramatiq",
  async find(database, prefix) {
    const space = spaceOf(prefix, "dramatiq");
    if (!await ask(database, "EXISTS", space + "__heartbeats__")) return {names: []};
    const found = await collect((cursor) => scan(database, literal(space) + "*.msgs", {cursor}, PAGE));
    return {...found, names: found.names.map((key) => key.slice(space.length).replace(/(?:\.DQ|\.XQ)?\.msgs$/, ""))};
  },
  parts(prefix, name) {
    const key = spaceOf(prefix, "dramatiq") + name;
    // Workers take delayed messages from their list long before they are due, so the hash is counted.
    return [part("waiting", key, "list", {waits: true}), part("delayed", key + ".DQ.msgs", "hash"), part("dead", key + ".XQ", "zset", {reversed: true})];
  },
  since: [(queue, id) => ["HGET", queue.parts[0].key + ".msgs", id], (message) => parsed(message).message_timestamp],
  job: async ({database}, {type, key}, element) => type === "hash" ? dramatiqJob(...element) : dramatiqJob(element, await ask(database, "HGET", key + ".msgs", element)),
};

const bullmqKey = ({prefix, name}, end) => `${spaceOf(prefix, "bull")}${name}:${end}`;
const bullmq = {
  name: "BullMQ",
  /** There is no list of queues, and each job is a key under its queue's name. So skip from name to name. */
  async find(database, prefix) {
    const space = spaceOf(prefix, "bull"), seen = new Set();
    const nameOf = (key) => /^([^:]{1,120}):/s.exec(key.slice(space.length))?.[1];
    let place = {cursor: "0"};
    for (let pages = 0; place && pages < BULLMQ_PAGES_MAX && seen.size < PAGE; pages++) {
      const [cursor, keys] = await scan(database, literal(space) + "*", place, BULLMQ_PAGE);
      for (const name of keys.map(nameOf)) if (name) seen.add(name);
      const last = keys.length && nameOf(keys.at(-1));
      place = cursor === "0" ? null : last ? {from: after(`${space}${last}:`)} : {cursor};
    }
    const replies = seen.size ? await run([...seen].map((name) => ["EXISTS", ...["meta", "id"].map((end) => bullmqKey({prefix, name}, end))]), database) : [];
    const names = [...seen].filter((_, at) => good(replies[at]));
    return {names, partial: place !== null && names.length > 0};
  },
  parts(prefix, name) {
    const key = (end) => bullmqKey({prefix, name}, end);
    return [part("waiting", key("wait"), "list", {waits: true, reversed: true}), part("paused", key("paused"), "list", {waits: true, reversed: true}),
      part("prioritized", key("prioritized"), "zset", {waits: true}), part("running", key("active"), "list", {reversed: true}),
      part("delayed", key("delayed"), "zset"), part("waiting for children", key("waiting-children"), "zset"),
      part("failed", key("failed"), "zset", {reversed: true}), part("completed", key("completed"), "zset", {reversed: true}),
      part("events", key("events"), "stream", {reversed: true})];
  },
  since: [(queue, id) => ["HGET", bullmqKey(queue, id), "timestamp"], Number],
  job: async (queue, _, id) => bullmqJob(id, await ask(queue.database, "HMGET", bullmqKey(queue, id), "timestamp", ...BULLMQ_FIELDS)),
};

export const LIBRARIES = [celery, rq, dramatiq, bullmq];
