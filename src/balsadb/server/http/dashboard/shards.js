// The shards: their table in the Status view, and pointers to the one that has a database.

import {byId, count, make} from "./dom.js";
import {isElsewhere} from "./redis.js";

/** A fence and a shard that lacks a change of the users are normal for less than this. */
const LASTING_MS = 5000;

let latest = null, before = "";
/** The function that draws each pointer. */
const drawers = new WeakMap();

export const otherShards = () => latest?.shard_list.filter(({name}) => name !== latest.shard) ?? [];
/** Return the shard of a database, unless that is this node's. */
export const otherOwner = (database) => otherShards().find(({databases}) => databases.includes(database));
const healthOf = (shard) => latest.shard_health?.[shard.name];
const spell = (databases) => databases.map((number, at) => databases[at - 1] !== number - 1 ? `, ${number}` : databases[at + 1] !== number + 1 ? `–${number}` : "").join("").slice(2);

/** Return a shard's name, as a link to a view of its dashboard if that is known. */
function linked(shard, view = "") {
  const address = healthOf(shard)?.dashboard ?? "", link = make("a", "", shard.name);
  link.href = address + view;
  return /^https?:/.test(address) ? link : shard.name;
}

/** Return a sentence that says where databases of one shard are. It gets its link once that is known. */
export function pointer(databases, view) {
  const span = make("span", "pointer"), subject = databases.length === 1 ? `Database ${databases[0]} is` : `Databases ${spell(databases)} are`;
  drawers.set(span, () => {
    const owner = otherOwner(databases[0]);
    span.replaceChildren(...(owner ? [`${subject} in the shard `, linked(owner, view), ` (clients ${owner.servers.join(", ")}).`] : [`${subject} in another shard.`]));
  });
  drawers.get(span)();
  return span;
}
/** Return the name of this node's shard, if there are several. */
export const ownShard = () => otherShards().length ? latest.shard : "";
/** Return what to show for an error of a command in `database`. */
export const explain = (error, database, view) => isElsewhere(error) && error.message.includes(` database ${database} `) ? pointer([database], view) : error.message;

/** Return a shard's health as [level, words]. */
function judge(shard) {
  const health = healthOf(shard);
  if (!health) return ["", "asking…"];
  const problems = health.problems.join("; ");
  if (!health.ready) return ["bad", `does not serve: ${problems}`];
  return problems ? ["warn", `serves, but ${problems}`] : ["good", "serves"];
}

/** Return the notices about shards for the headline, as [level, sentence]. */
export function notices(status) {
  const found = otherShards().map((shard) => [shard.name, ...judge(shard)]).filter(([, level]) => level === "bad" || level === "warn")
    .map(([name, level, words]) => [level, `The shard ${name} ${words}.`]);
  if (status.fence_age_ms > LASTING_MS) found.push(["bad", `Database ${spell(status.fenced_databases)} pauses for a split that is not decided.`]);
  if (status.shards_behind_ms > LASTING_MS) found.push(["warn", `The newest users and functions have not reached ${status.shards_behind}.`]);
  return found;
}

function row(shard) {
  const health = healthOf(shard), [level, words] = judge(shard);
  const line = make("tr", "", make("td", "", shard.name === latest.shard ? `${shard.name} (this one)` : linked(shard)), make("td", "", spell(shard.databases)),
    make("td", "health", words), make("td", "", health ? `${health.ready} of ${shard.servers.length}` : "–"), make("td", "", health?.leader ? `node ${health.leader}` : "–"), make("td", "number"));
  line.dataset.level = level;
  return line;
}

/** Take a status update. Links are redrawn only if something has changed, so that they keep the focus. */
export function showShards(status) {
  latest = status;
  const box = byId("shards"), facts = JSON.stringify([status.shard, status.shard_list, status.shard_list.map((shard) => ({...healthOf(shard), keys: 0}))]);
  box.hidden = status.shards < 2;
  if (box.hidden) return;
  if (facts !== before) {
    before = facts;
    const heads = ["Shard", "Databases", "Health", "Ready nodes", "Leader", "Keys"].map((head) => make("th", head === "Keys" ? "number" : "", head));
    box.replaceChildren(make("h2", "", "Shards"), make("table", "rows", make("thead", "", make("tr", "", ...heads)), make("tbody", "", ...status.shard_list.map(row))));
    for (const span of document.querySelectorAll(".pointer")) drawers.get(span)();
  }
  box.querySelectorAll("td.number").forEach((cell, at) => {
    const keys = healthOf(status.shard_list[at])?.keys ?? null;
    cell.textContent = keys === null ? "–" : count(keys);
  });
}
