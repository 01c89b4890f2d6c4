// The shards: their table by machines in the Status view, and pointers to the one that has a database.

import {byId, bytes, count, make} from "./dom.js";
import {isElsewhere} from "./redis.js";

/** A fence and a shard that lacks a change of the users are normal for less than this. */
const LASTING_MS = 5000;

let latest = null, before = "";
/** The function that draws each pointer. */
const drawers = new WeakMap();

export const otherShards = () => latest?.shard_list.filter(({name}) => name !== latest.shard) ?? [];
/** Return the shard of a database, unless that is this node's. */
export const otherOwner = (database) => otherShards().find(({databases}) => databases.includes(database));
/** Return the shards that have a part of a database; none unless it is spread. */
export const spreadOver = (database) => latest?.shard_list.filter(({slots}) => slots[database]) ?? [];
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
    const owner = otherOwner(databases[0]), parts = spreadOver(databases[0]);
    if (parts.length) span.replaceChildren(`${subject} spread over the shards `, ...parts.flatMap((shard, at) => [at ? ", " : "", linked(shard, view)]), ".");
    else span.replaceChildren(...(owner ? [`${subject} in the shard `, linked(owner, view), ` (clients ${owner.servers.join(", ")}).`] : [`${subject} in another shard.`]));
  });
  drawers.get(span)();
  return span;
}
/** Return a sentence for each other shard's whole databases, and one for each spread database. */
export function pointers(view) {
  const whole = otherShards().map(({databases, slots}) => databases.filter((number) => !slots[number]));
  const spread = new Set(otherShards().flatMap(({slots}) => Object.keys(slots).map(Number)));
  return [...whole, ...[...spread].map((number) => [number])].filter(({length}) => length).map((databases) => pointer(databases, view));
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
  if (found.some(([level]) => level === "bad")) found.push(["bad", "balsadb doctor says what to do, also if a shard is lost for good."]);
  if (status.fence_age_ms > LASTING_MS) found.push(["bad", `Database ${spell(status.fenced_databases)} pauses for a split that is not decided.`]);
  if (status.shards_behind_ms > LASTING_MS) found.push(["warn", `The newest users and functions have not reached ${status.shards_behind}.`]);
  return found;
}

/** Return a shard's voters. One that does not answer has the role null, and one that is still being asked has none. */
const nodesOf = (shard) => healthOf(shard)?.nodes ?? shard.servers.map((address) => ({address}));
const hostOf = ({address}) => address.slice(0, address.lastIndexOf(":"));
const leads = (shard, node) => node.role === "leader" && node.id === healthOf(shard).leader;
const shown = (value, format) => value === null || value === undefined ? "–" : format(value);
const rounded = (value) => count(Math.round(value));
const load = (nodes) => nodes.some(({role}) => role) ? rounded(nodes.reduce((sum, {rate}) => sum + (rate ?? 0), 0)) : "–";

/** Return the sentence about the nodes of all shards, given how many members of this one are `there`. */
export function presence(status, there) {
  if (!otherShards().every(healthOf)) return `Asking the nodes of ${status.shards} shards…`;
  const others = otherShards().flatMap(nodesOf), all = status.members.length + others.length;
  const answering = there + others.filter(({role}) => role).length;
  return `${answering === all ? "All" : answering + " of"} ${all} nodes in ${status.shards} shards are there.`;
}

/** Return the columns of nodes, each with its head and what picks a shard's nodes for it. */
function columns(shards) {
  const nodes = shards.flatMap(nodesOf), hosts = [...new Set(nodes.map(hostOf))].sort((one, other) => one.localeCompare(other, "en", {numeric: true}));
  // On one machine, or with a host name for each node as on Kubernetes, machines would not order anything.
  if (hosts.length === 1 || hosts.length === nodes.length) {
    const length = Math.max(...shards.map((shard) => nodesOf(shard).length));
    return Array.from({length}, (_, at) => ({head: [at ? "" : "Nodes"], pick: (shard) => nodesOf(shard).slice(at, at + 1)}));
  }
  return hosts.map((host) => {
    const pick = (shard) => nodesOf(shard).filter((node) => hostOf(node) === host);
    const led = shards.filter((shard) => pick(shard).some((node) => leads(shard, node))).length;
    return {head: [make("b", "", host), make("small", "", `leads ${led} · ${load(shards.flatMap(pick))}/s`)], pick, host};
  });
}

function place(shard, node, host = "") {
  const [style, word] = node.role === null ? ["absent", "not there"] : node.unready ? ["unready", "can't serve"]
    : leads(shard, node) ? ["leader", "leader"] : ["", node.role ?? "asking…"];
  const figures = node.role ? [make("small", "", `${shown(node.rate, rounded)}/s · ${bytes(node.memory_used_bytes || node.memory_bytes)} RAM`)] : [];
  return make("div", "place", make("span", "badge " + style, word), " " + node.address.slice(host.length), ...figures);
}

function row(shard, machines) {
  const [level, words] = judge(shard), nodes = nodesOf(shard), sizes = nodes.map((node) => node.state_bytes).filter(Number.isInteger);
  const whole = spell(shard.databases.filter((number) => !shard.slots[number]));
  const spread = Object.entries(shard.slots).map(([number, [first, last]]) => make("div", "", `${number}: slots ${first}–${last}`));
  const line = make("tr", "",
    make("td", "", shard.name === latest.shard ? `${shard.name} (this one)` : linked(shard), make("small", "health", words.split(/[:,]/)[0])),
    make("td", "", whole, ...spread),
    ...machines.map(({pick, host}) => make("td", "", ...pick(shard).map((node) => place(shard, node, host)))),
    ...[shown(healthOf(shard)?.keys, count), sizes.length ? bytes(Math.max(...sizes)) : "–", load(nodes)].map((text) => make("td", "number", text)));
  line.dataset.level = level;
  return line;
}

/** Take a status update. Only what has changed is redrawn, so that links keep the focus. */
export function showShards(status) {
  latest = status;
  const box = byId("shards"), shards = status.shard_list;
  box.hidden = byId("own-shard").hidden = status.shards < 2;
  if (box.hidden) return;
  const machines = columns(shards);
  const heads = [make("th", "", "Shard"), make("th", "", "Databases"), ...machines.map(({head}) => make("th", "", ...head)),
    ...["Keys", "On disk", "Commands/s"].map((head) => make("th", "number", head))];
  const table = make("table", "rows", make("thead", "", make("tr", "", ...heads)), make("tbody", "", ...shards.map((shard) => row(shard, machines))));
  const facts = JSON.stringify([status.shard, shards, machines.length, shards.map((shard) => [judge(shard)[0], healthOf(shard)?.dashboard])]);
  if (facts === before) {
    const cells = table.querySelectorAll("th, td");
    box.querySelectorAll("th, td").forEach((cell, at) => cell.isEqualNode(cells[at]) || cell.replaceWith(cells[at]));
    return;
  }
  before = facts;
  box.replaceChildren(make("h2", "", "Shards"), table);
  byId("own-shard").textContent = `The shard ${status.shard}`;
  for (const span of document.querySelectorAll(".pointer")) drawers.get(span)();
}
