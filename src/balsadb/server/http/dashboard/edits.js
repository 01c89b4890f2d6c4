// The changes that the Keys view makes to a key. Each is one atomic command, keeps all TTLs, and does nothing
// unless the key is still as the user saw it. Where no command has that condition, a script checks it.

import {Refused} from "./redis.js";

const CHANGED = "Nothing was changed: the value has changed since it was read here. Reload to see it.";
const GONE = "Nothing was changed: the key is gone.";
const GONE_OR_THERE = "Nothing was added: the key is gone, or has this element already. Reload to see it.";
const THERE = "Nothing was changed: the key is there by now. Reload to see it.";

/** Run a command that replies 0 or nil if it has done nothing, and throw `refusal` in that case. */
async function must(key, refusal, ...command) {
  if (!await key.ask(...command)) throw new Refused(refusal);
}
/** Return the command for a script in which `on` runs a command on the key, and `a`, `b` and `c` are the arguments. */
const script = (key, body, ...values) =>
  ["EVAL", `local function on(name, ...) return redis.call(name, KEYS[1], ...) end local a, b, c = unpack(ARGV) ${body}`, 1, key.name, ...values];
const provided = (key, refusal, condition, action, ...values) =>
  must(key, refusal, ...script(key, `if not (${condition}) then return 0 end ${action} return 1`, ...values));

/** Run `action` if `read` still gives `shown`. The script compares a digest, since a long value would not fit a request. */
async function ifStill(key, read, shown, action, a, b = "") {
  const [now, digest] = await key.ask(...script(key, `local now = ${read} return {now, redis.sha1hex(now or '')}`, a));
  if (now !== shown) throw new Refused(CHANGED);
  await provided(key, CHANGED, `${read} and redis.sha1hex(${read}) == c`, action, a, b, digest);
}
const creating = (action) => (key, values) => provided(key, THERE, "on('EXISTS') == 0", action, ...values);

/** The edits by type. `create` and `add` take the values of a form; `change` and `remove` take what is shown. */
export const EDITS = {
  string: {
    create: (key, [value]) => must(key, THERE, "SET", key.name, value, "NX"),
    change: (key, old, value) => must(key, CHANGED, "SET", key.name, value, "IFEQ", old, "KEEPTTL"),
  },
  "ReJSON-RL": {
    create: (key, [value]) => must(key, THERE, "JSON.SET", key.name, "$", value, "NX"),
    change: (key, old, value) => ifStill(key, "on('JSON.GET')", old, "on('JSON.SET', a, b)", "$", value),
  },
  hash: {
    create: creating("on('HSET', a, b)"),
    add: (key, values) => provided(key, GONE_OR_THERE, "on('HLEN') > 0 and on('HEXISTS', a) == 0", "on('HSET', a, b)", ...values),
    change: (key, [field, old], value) => ifStill(key, "on('HGET', a)", old, "on('HSETEX', 'KEEPTTL', 'FIELDS', 1, a, b)", field, value),
    remove: (key, [field, old]) => ifStill(key, "on('HGET', a)", old, "on('HDEL', a)", field),
  },
  list: {
    create: creating("on('RPUSH', a)"),
    add: (key, [value]) => must(key, GONE, "RPUSHX", key.name, value),
    change: (key, [index, old], value) => ifStill(key, "on('LINDEX', a)", old, "on('LSET', a, b)", index, value),
    // No command removes by index, so the element first gets a value that no other has.
    remove: (key, [index, old]) => ifStill(key, "on('LINDEX', a)", old, "on('LSET', a, b) on('LREM', 1, b)", index,
      "removed by the dashboard " + crypto.getRandomValues(new Uint32Array(4)).join("-")),
  },
  set: {
    create: creating("on('SADD', a)"),
    add: (key, values) => provided(key, GONE_OR_THERE, "on('SCARD') > 0 and on('SISMEMBER', a) == 0", "on('SADD', a)", ...values),
    remove: (key, [member]) => must(key, CHANGED, "SREM", key.name, member),
  },
  zset: {
    create: creating("on('ZADD', a, b)"),
    add: (key, values) => provided(key, GONE_OR_THERE, "on('ZCARD') > 0 and not on('ZSCORE', b)", "on('ZADD', a, b)", ...values),
    change: (key, [old, member], score) => ifStill(key, "on('ZSCORE', a)", old, "on('ZADD', b, a)", member, score),
    remove: (key, [old, member]) => ifStill(key, "on('ZSCORE', a)", old, "on('ZREM', a)", member),
  },
  stream: {
    create: creating("on('XADD', '*', a, b)"),
    add: (key, values) => must(key, GONE, "XADD", key.name, "NOMKSTREAM", "*", ...values),
    remove: (key, [id]) => must(key, CHANGED, "XDEL", key.name, id),
  },
};

export const expire = (key, seconds) => must(key, GONE, "EXPIRE", key.name, seconds);
