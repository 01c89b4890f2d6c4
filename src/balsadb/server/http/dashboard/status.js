// The Status view: all nodes of the cluster, as this node reports them once a second.

import {charts, colourOf, millis, rateOf, record} from "./charts.js";
import {byId, bytes, clock, count, make, span, when} from "./dom.js";
import {longReadsOf, memoryNotices, memoryOf, showMemory} from "./memory.js";
import {notices, presence, showShards} from "./shards.js";

const SILENT_MS = 2000, STALE_MS = 3000, FRESH_MS = 3000, RECONNECT_MS = 10000, WINDOW_MIN = 100, RECENT_MS = 600000;
const EXPIRY_WARNING_MS = 28 * 86400000, STANDBY_LAG_MS = 60000;
/** The `unready` of a removed node, whose own list of members may still include it. */
const REMOVED = "this node was removed from the cluster";
const shown = {};
// Skip redrawing unchanged parts, to keep text selections and not disturb screen readers.
function known(part, ...facts) { 
  const text = JSON.stringify(facts), before = shown[part];
  shown[part] = text;
  return before === text;
}
/** The end of the longest log at the last three updates. */
let recent = [];
let latest = null, heard = null, began = performance.now(), source = null, connected = 0;

const names = (ids) => (ids.length === 1 ? "node " : "nodes ") + ids.join(", ");

/** Return a node's current status fields; null if this node has none. */
function figuresOf(status, id) {
  const peer = status.peers[id];
  return id === status.id ? status : peer && peer.age_ms !== null && peer.age_ms < FRESH_MS ? peer : null;
}
/** Return whether a member answers, as {state, text, style}. */
export function reach(status, member) {
  if (member.id === status.id) return {state: "self", text: "this node", style: ""};
  // A follower's connection to another follower stays open while that one hangs. Only the leader notices.
  const told = status.leader === status.id ? null : figuresOf(status, status.leader)?.silent_ms[member.id];
  const silent_ms = member.silent_ms === null ? null : Math.max(member.silent_ms, told ?? 0), figures = figuresOf(status, member.id);
  if (silent_ms === null) return {state: "silent", text: "not heard of since this node started", style: "silent"};
  if (silent_ms >= SILENT_MS) return {state: "silent", text: "no answer for " + span(silent_ms), style: "silent"};
  if (!member.connected) return {state: "silent", text: "connection lost", style: "silent"};
  if (figures || status.leader === status.id || status.leader === member.id) return {state: "answers", text: "answers", style: ""};
  return {state: "connected", text: "connected", style: "unsure"};
}
function roleOf(status, member) {
  if (member.newcomer_of) return "newcomer";
  if (member.id === status.id) return status.role;
  if (member.leader) return "leader";
  if (member.role !== "voter") return member.role;
  return status.leader !== 0 && reach(status, member).state !== "silent" ? "follower" : "voter";
}
/** Return `text` as a link to a node's dashboard, if its address is known. */
function linked(status, id, text, view = "") {
  const address = status.peers[id]?.dashboard ?? "", link = make("a", "", text);
  link.href = address + view;
  return /^https?:/.test(address) ? link : text;
}

/** Return the notices about failed commands and diverged states, each as [level, sentence]. */
function faults(status) {
  const found = [], lately = (age_ms) => age_ms < RECENT_MS ? "warn" : "good";
  const awaited = status.awaited_nodes.length ? names(status.awaited_nodes) : "";
  const skip = `restart all nodes with --skip-entry ${status.stuck_index}, which loses that entry's writes`;
  if (status.stuck_index) found.push([status.waits_for === "snapshot" && awaited ? "warn" : "bad", `This node can't get past log entry ${status.stuck_index}. ` + ({
    "snapshot": awaited ? `It takes a snapshot from ${awaited}.` : "Another node has applied it: start the nodes that don't answer.",
    "reports": `It may have been applied on ${awaited}, from where no report comes. Bring that back; if you can't, ${skip}.`,
    "operator": `It may have been acknowledged: restart one node with the cause removed (more memory, a fixed version). Otherwise ${skip}.`,
    "skip-entry": `Give --skip-entry ${status.stuck_index} to all nodes, or to none.`,
  }[status.waits_for] || "It waits for the cluster's verdict.")]);
  if (status.diverged_index) found.push(["bad", `This node has diverged from the majority at log entry ${status.diverged_index}.`]);
  if (status.disputed_index) found.push(["bad", `This node differs from ${names(status.disputed_nodes)} since log entry ${status.disputed_index}, and no majority agrees. `
    + "Start the nodes that don't answer, or restart those with the wrong data with --trust-node and the id of a right one."]);
  if (status.failed_commands) found.push([lately(status.failure_age_ms), `${status.failure_command} in ${status.failure_index ? "log entry " + status.failure_index : "a read"} raised ${status.failure_error} here`
    + (status.failed_commands > 1 ? `, the last of ${count(status.failed_commands)} failures` : "") + ". The traceback is in RAFT STATUS, balsadb doctor and the log."]);
  if (status.skipped_entries) found.push(["good", `Commands of log entry ${status.skipped_index} were skipped by a verdict.`]);
  if (status.repairs) found.push([lately(status.repair_age_ms), "This node was repaired by a snapshot: "
    + (status.repair_diverged_index ? `it had diverged at log entry ${status.repair_diverged_index}. Its old state is in group-0/diverged/.` : "an entry had failed here.")]);
  return found;
}

/** Return the status of scheduled backups, as [level, sentence]. */
function backups(status) {
  const age = status.cluster_backup_age_ms, limit = status.backup_age_limit_ms, found = [];
  // Show the age in minutes, not seconds, because a screen reader reads the headline out whenever it changes.
  const old = age < 120000 ? "less than 2 min" : span(age);
  if (limit && age > limit) found.push(["warn", `The newest good backup is older than ${span(limit)}: it is ${old} old.`]);
  else if (age >= 0) found.push(["good", `The newest good backup is ${old} old.`]);
  else if (limit && status.uptime_ms > limit) found.push(["warn", "There is no good backup."]);
  if (status.backup_problem) found.push(["warn", `This node can't make backups: ${status.backup_problem}.`]);
  if (status.backup_retention) found.push(["good", `${status.backup_retention}.`]);
  return found;
}

/** Return the notices about standbys that are far behind, as [level, sentence]. Their cards have the seconds. */
function standbys(status) {
  return status.standbys.filter((_, at) => status.standby_lag_ms[at] < 0 || status.standby_lag_ms[at] > STANDBY_LAG_MS)
    .map((id) => ["warn", `The standby, node ${id}, may lack the writes of more than ${span(STANDBY_LAG_MS)}.`]);
}

/** Return the notice about an upgrade that waits to be finished, as [level, sentence]. */
function upgrade(status) {
  if (!(status.ready && status.feature_level < status.supported_level)) return [];
  return [["good", `The upgrade is not finished: the feature level is ${status.feature_level} of ${status.supported_level}. balsadb upgrade status tells whether nodes can go back, and balsadb upgrade finish ends it.`]];
}

/** Return the notices about disk space, as [level, sentence]. */
function disks(status) {
  const found = [];
  if (status.writes_refused) found.push(["bad", "The cluster refuses commands that add data: too few voters have room on their disks. Delete data or enlarge the disks."]);
  if (status.disk_state === "full") found.push(["warn", "This node's disk is full: only its reserve is free."]);
  if (status.disk_state === "low") found.push(["warn", "This node's disk is filling up. Delete data or enlarge the disk, before the cluster refuses writes."]);
  return found;
}

/** Return the notice about the certificate that expires first on any node, as [level, sentence]. */
function certificates(status) {
  const nodes = [status, ...status.members.map(({id}) => figuresOf(status, id))].filter((one) => one?.certificate_expiry_ms);
  const first = nodes.sort((one, other) => one.certificate_expiry_ms - other.certificate_expiry_ms)[0];
  const left = first ? first.certificate_expiry_ms - status.time_ms : Infinity;
  if (left > EXPIRY_WARNING_MS) return [];
  const date = new Date(first.certificate_expiry_ms).toISOString().slice(0, 10);
  return [[left > 0 ? "warn" : "bad", `On node ${first.id}, ${first.certificate} ${left > 0 ? "expires" : "expired"} on ${date}. Renew it.`]];
}

/** Return the notices about the other nodes, as [level, sentence]. Their own pages have the details. */
function others(status) {
  return status.members.flatMap(({id}) => {
    const figures = id === status.id ? null : figuresOf(status, id), found = [];
    if (figures?.unready && status.leader && !status.newcomers.includes(id)) found.push(["warn", `Node ${id} can't serve now: ${figures.unready}.`]);
    if (figures && figures.disk_state !== "ok") found.push(["warn", `The disk of node ${id} is ${figures.disk_state === "full" ? "full" : "filling up"}.`]);
    if (figures) found.push(...memoryNotices(figures));
    return found;
  });
}

function headline(status) {
  const silent = status.members.filter((member) => reach(status, member).state === "silent").map((member) => member.id);
  const there = status.members.length - silent.length;
  const led = status.leader !== 0 && !silent.includes(status.leader);
  const box = byId("headline");
  const answering = status.voters.filter((voter) => !silent.includes(voter)).length, needed = Math.floor(status.voters.length / 2) + 1;
  const found = [...faults(status), ...disks(status), ...memoryNotices(status), ...certificates(status), ...others(status), ...backups(status), ...standbys(status), ...upgrade(status), ...notices(status)], has = (level) => found.some((one) => one[0] === level);
  const everywhere = status.shards > 1 ? presence(status, there) : "";
  if (known("headline", found, everywhere, silent, status.voters, status.members.length, status.leader, status.term, status.ready, status.unready)) return;
  box.dataset.level = !led || has("bad") ? "bad" : silent.length || !status.ready || has("warn") ? "warn" : "good";
  // The members don't talk to a node outside the cluster, so their silence says nothing about them.
  const outside = status.unready === REMOVED ? "was removed from the cluster"
    : !status.leader && !status.members.some(({id}) => id === status.id) && "is not a member of the cluster yet";
  if (outside) return box.replaceChildren(`Node ${status.id} ${outside}. Open the dashboard of a member to see the cluster.`);
  const head = status.leader === 0 && answering < needed
    ? `There is no majority: ${answering} of ${status.voters.length} voters ${answering === 1 ? "answers" : "answer"}, and ${needed} are needed.`
    : status.leader === 0 ? "No leader is known: an election is in progress."
    : !led ? `Node ${status.leader} led last and does not answer.` : `Node ${status.leader} leads in term ${status.term}.`;
  const rest = silent.length ? ` ${there} of ${status.members.length} nodes are there; ${names(silent)} ${silent.length === 1 ? "does" : "do"} not answer.`
    : status.members.length === 1 ? " It is the only node." : ` All ${status.members.length} nodes are there.`;
  if (everywhere) box.replaceChildren(everywhere, make("p", "", `This shard, ${status.shard}: ${head}${silent.length ? rest : ""}`));
  else box.replaceChildren(head + rest);
  if (!status.ready) box.append(make("p", "", `This node can't serve now: ${status.unready}.`));
  box.append(...found.map((one) => make("p", "", one[1])));
}

/** A bar for a log position. A full one means that the node is at the end of the longest log. */
function bar(label, style, value, behind, size) {
  const fill = make("div", "fill " + style);
  fill.style.width = Math.max(0, Math.min(100, 100 * (1 - behind / size))) + "%";
  return make("div", "bar", make("span", "", label), make("div", "track", fill), make("span", "", count(value)));
}
function nodes(status) {
  const ends = status.members.map(({id}) => figuresOf(status, id)?.last_index ?? 0);
  // Other nodes' figures are up to a second old. What the log grew by in the last seconds is not lag.
  recent = [...recent.slice(-2), Math.max(...ends)];
  const end = recent.at(-1), growth = Math.max(0, end - recent[0]), size = Math.max(WINDOW_MIN, 10 * growth);
  const focused = byId("nodes").contains(document.activeElement) ? document.activeElement.href : null;
  const hostOf = ({peer_address: address}) => (address ?? "").replace(/:\d+$/, "");
  const isNamed = status.members.length > 1 && new Set(status.members.map(hostOf).filter(Boolean)).size === status.members.length;
  byId("nodes").replaceChildren(...status.members.map((member) => {
    const at = reach(status, member), role = roleOf(status, member), self = member.id === status.id;
    const figures = at.state === "silent" ? null : figuresOf(status, member.id), problem = status.peers[member.id]?.problem;
    const lines = [make("p", "where", ...(isNamed ? [make("span", "", "node " + member.id), " "] : []), make("span", "", "clients " + (member.client_address || "not known yet")), " ", make("span", "", "peers " + (member.peer_address || "–")))];
    const lag_ms = status.standby_lag_ms[status.standbys.indexOf(member.id)];
    if (lag_ms !== undefined) lines.push(make("p", "load", make("b", "", lag_ms < 0 ? "An unknown time" : `${(lag_ms / 1000).toFixed(1)} s`), " behind"));
    if (figures) {
      const rate = rateOf(status, member.id), behind = (index) => end - index - (self ? 0 : growth);
      const lag = self || member.lag === null ? behind(figures.durable_index) : member.lag;
      lines.push(make("p", "load", make("b", "", rate === null ? "–" : count(Math.round(rate))), ` commands/s · ${count(figures.connections)} ${figures.connections === 1 ? "client" : "clients"} · ${memoryOf(figures)}`),
        ...[["on disk", "", figures.durable_index], ["committed", "commit", figures.commit_index], ["applied", "applied", figures.applied_index]]
          .map(([label, style, index]) => bar(label, style, index, behind(index), size)),
        make("p", "note", (lag > size / 10 ? `${count(lag)} entries behind. ` : "")
          + (figures.role === "leader" ? `Commit p50 ${millis(figures.commit_p50_us)} ms, p99 ${millis(figures.commit_p99_us)} ms.` : `Disk sync p99 ${millis(figures.sync_p99_us)} ms.`)
          + longReadsOf(figures) + (figures.version === status.version ? "" : ` Version ${figures.version}.`)));
    } else {
      if (member.matched_index !== null) {
        lines.push(bar("on disk", "", member.matched_index, member.lag, size),
          make("p", "note", !member.lag ? "Has everything." : member.lag === 1 ? "One entry behind." : `${count(member.lag)} entries behind.`));
      } else if (status.leader === status.id) lines.push(make("p", "note", "It has not said how far it is since this node leads."));
      if (at.state !== "silent") lines.push(make("p", "note", problem ? `No figures: ${problem}.` : "Asking for its figures…"));
      else if (status.peers[member.id]?.applied_index) lines.push(make("p", "note", `When it last answered, it had applied entry ${count(status.peers[member.id].applied_index)}.`));
    }
    const badge = make("span", "badge" + (role === "leader" ? " leader" : ""), role), name = isNamed ? hostOf(member) : "Node " + member.id;
    const title = make("span", "key", at.state === "silent" ? name : linked(status, member.id, name));
    const card = make("article", "card node " + colourOf(status, member.id), make("h2", "", title, badge, make("span", "reach " + at.style, at.text)), make("div", "dims", ...lines));
    card.id = "node-" + member.id;
    card.dataset.state = at.state;
    card.dataset.role = role;
    return card;
  }));
  for (const link of byId("nodes").querySelectorAll("a")) if (link.href === focused) link.focus({preventScroll: true});
}

function doing(status) {
  if (known("doing", status.change, status.learners, status.newcomers, status.fenced_databases, status.transfers, status.receiving, status.loading)) return;
  const lines = [];
  if (status.change) {
    const parts = [];
    if (status.change.adding.length) parts.push("adding " + names(status.change.adding));
    if (status.change.removing.length) parts.push("removing " + names(status.change.removing));
    lines.push(`Members: ${parts.join(", ") || "a change"}; ${status.change.step}.`);
  }
  for (const learner of status.learners) {
    const shard = status.members.find(({id}) => id === learner)?.newcomer_of;
    if (shard) lines.push(`Node ${learner} copies the data, and waits for the split of the shard ${shard}.`);
    else if (!status.standbys.includes(learner) && !status.change?.adding.includes(learner)) lines.push(`Node ${learner} learns and does not vote.`);
  }
  for (const database of status.fenced_databases) lines.push(`Database ${database} pauses for a split.`);
  for (const move of status.transfers) lines.push(`Sending a snapshot to node ${move.to}: ${bytes(move.sent_bytes)} of ${bytes(move.total_bytes)}.`);
  if (status.receiving) lines.push(`Receiving a snapshot: ${bytes(status.receiving.received_bytes)} of ${bytes(status.receiving.total_bytes)}.`);
  if (status.loading) lines.push("Replaying the log.");
  byId("doing").replaceChildren(...(lines.length ? lines.map((line) => make("p", "", line)) : [make("p", "quiet", "Nothing: no membership change, no snapshot transfer.")]));
}
function figures(status) {
  const waiting = Object.values(status.queues).reduce((sum, value) => sum + value, 0);
  const databases = status.keys_by_database.map((keys, number) => [`in database ${number}`, count(keys), keys]).filter((row) => row[2]);
  const types = Object.entries(status.keys_by_type).map(([type, keys]) => [`of type ${type}`, count(keys), keys]).filter((row) => row[2]);
  const rows = [
    ["Keys", count(status.keys)], ...(status.keys_by_database.slice(1).some((keys) => keys) ? databases : []),
    ...(status.keys_by_type.string < status.keys ? types : []), ["Sessions", count(status.sessions)], ["Client connections", count(status.connections)],
    ["Waiting requests and entries", count(waiting)], ["Log on disk", bytes(status.log_bytes)],
    ["State on disk", bytes(status.state_bytes)], ["Free on disk", bytes(status.disk_free_bytes)],
    ["Left for data", bytes(status.disk_spare_bytes)],
    ["Up for", span(status.uptime_ms)],
  ];
  byId("figures-title").textContent = `This node (${status.id})`;
  byId("figures").replaceChildren(...rows.map(([name, value]) => make("tr", "", make("th", "", name), make("td", "number", value))));
}
function changes(status) {
  if (known("changes", status.leader_changes)) return;
  const rows = status.leader_changes.slice().reverse().map((change) => make("tr", "",
    make("td", "time", when(change.time_ms)),
    make("td", "", change.leader ? `node ${change.leader}` : "none"),
    make("td", "", `${change.reason[0].toUpperCase()}${change.reason.slice(1)}.`)));
  byId("changes").replaceChildren(...(rows.length ? rows : [make("tr", "", make("td", "", make("p", "quiet", "None since this node started.")))]));
}

function show(status) {
  byId("about").textContent = `node ${status.id}` + (status.shards > 1 ? ` · shard ${status.shard}` : "") + (status.cluster_id ? ` · cluster ${status.cluster_id.slice(0, 8)}` : "") + ` · version ${status.version}`;
  document.title = `BalsaDB · node ${status.id} · ${status.role}`;
  for (const part of [showShards, headline, nodes, doing, showMemory, figures, changes]) part(status);
  charts(status, status.members.filter((member) => reach(status, member).state !== "silent").map(({id}) => figuresOf(status, id)).filter(Boolean));
}
/** Say that the node of this page is silent, and where else to look. All that the page shows is old by now. */
function gone() {
  if (known("gone", location.hash)) return;
  const others = latest ? latest.members.filter((member) => member.id !== latest.id && reach(latest, member).state !== "silent") : [];
  const places = others.flatMap(({id, client_address}) => {
    const link = linked(latest, id, `node ${id}`, location.hash);
    return [", ", link instanceof Node ? link : `node ${id} (clients ${client_address})`];
  }).slice(1);
  byId("gone").replaceChildren(`${latest ? "Node " + latest.id : "The node"}, which serves this page, does not answer.`,
    make("p", "", "It is down, hangs, or can't be reached from here. " + (latest ? `The page shows how things were at ${clock(latest.time_ms)}, and` : "The page") + " reconnects by itself."),
    ...(places.length ? [make("p", "elsewhere", "See the cluster on a node that answered then: ", ...places, ".")] : []));
  if (!latest) return;
  document.title = `BalsaDB · node ${latest.id} · no answer`;
  byId("headline").replaceChildren();
  delete shown.headline;
}
function age() {
  const silent = performance.now() - (heard === null ? began : heard);
  const stale = silent > STALE_MS;
  document.body.classList.toggle("stale", stale);
  byId("gone").hidden = !stale;
  if (stale) gone();
  else delete shown.gone;
  for (const card of stale && latest ? byId("nodes").children : []) {
    const own = card.id === `node-${latest.id}`, word = card.querySelector(".reach");
    word.textContent = own ? `no answer for ${span(silent)}` : "not known now";
    word.className = own ? "reach silent" : "reach unsure";
    if (own) card.dataset.state = "silent";
  }
  const text = stale ? `no answer for ${span(silent)}` : heard === null ? "connecting" : "live";
  if (!known("live", text)) byId("live").textContent = text;
}

/** Subscribe to this node's /events; `tell` is called with each status update. */
export function follow(tell) {
  connect(tell);
  setInterval(() => {
    age();
    // EventSource does not retry after an HTTP error, and never notices that the node's machine has vanished.
    const wait_ms = source.readyState === EventSource.CLOSED ? SILENT_MS : RECONNECT_MS;
    if (performance.now() - Math.max(connected, heard ?? 0) > wait_ms) connect(tell);
  }, 500);
}
function connect(tell) {
  source?.close();
  source = new EventSource("events");
  connected = performance.now();
  source.addEventListener("history", (event) => record(JSON.parse(event.data), true));
  source.addEventListener("status", (event) => {
    latest = JSON.parse(event.data);
    heard = performance.now();
    record(latest.samples, false);
    show(latest);
    age();
    tell(latest);
  });
}
