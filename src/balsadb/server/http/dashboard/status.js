// The Status view: the cluster as this node sees it, updated once a second.

import {byId, bytes, clock, count, make, span, when} from "./dom.js";

const SILENT_MS = 2000, STALE_MS = 3000, SAMPLES_MAX = 300, WINDOW_MIN = 100, RECENT_MS = 600000;
const SVG = "http://www.w3.org/2000/svg";
const shown = {};
// Skip redrawing unchanged parts, to keep text selections and not disturb screen readers.
function known(part, ...facts) { 
  const text = JSON.stringify(facts), before = shown[part];
  shown[part] = text;
  return before === text;
}
let samples = [], latest = null, heard = null, began = performance.now();

function drawing(tag, attributes, name) {
  const node = document.createElementNS(SVG, tag);
  for (const [key, value] of Object.entries(attributes)) node.setAttribute(key, value);
  if (name) node.setAttribute("class", name);
  return node;
}
const ms = (us) => us ? us / 1000 : null;
function millis(value) { return value === null || value === undefined ? "–" : value < 10 ? value.toFixed(2) : value.toFixed(0); }
const names = (ids) => (ids.length === 1 ? "node " : "nodes ") + ids.join(", ");

function reach(status, member) {
  if (member.id === status.id) return {state: "self", text: "this node", style: ""};
  if (member.silent_ms === null) return {state: "silent", text: "not heard of since this node started", style: "silent"};
  if (member.silent_ms >= SILENT_MS) return {state: "silent", text: "no answer for " + span(member.silent_ms), style: "silent"};
  if (status.leader === status.id || status.leader === member.id) return {state: "answers", text: "answers", style: ""};
  return {state: "connected", text: "connected", style: "unsure"};
}
function roleOf(status, member) {
  if (member.id === status.id) return status.role;
  if (member.leader) return "leader";
  if (member.role === "learner") return "learner";
  return status.leader !== 0 && reach(status, member).state !== "silent" ? "follower" : "voter";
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

/** Return the notices about disk space, as [level, sentence]. */
function disks(status) {
  const found = [];
  if (status.writes_refused) found.push(["bad", "The cluster refuses commands that add data: too few voters have room on their disks. Delete data or enlarge the disks."]);
  if (status.disk_state === "full") found.push(["warn", "This node's disk is full: only its reserve is free."]);
  if (status.disk_state === "low") found.push(["warn", "This node's disk is filling up. Delete data or enlarge the disk, before the cluster refuses writes."]);
  return found;
}

function headline(status) {
  const silent = status.members.filter((member) => reach(status, member).state === "silent").map((member) => member.id);
  const there = status.members.length - silent.length;
  const led = status.leader !== 0 && !silent.includes(status.leader);
  const box = byId("headline");
  const answering = status.voters.filter((voter) => !silent.includes(voter)).length, needed = Math.floor(status.voters.length / 2) + 1;
  const found = [...faults(status), ...disks(status), ...backups(status)], has = (level) => found.some((one) => one[0] === level);
  if (known("headline", found, silent, status.voters, status.members.length, status.leader, status.term, status.ready, status.unready)) return;
  box.dataset.level = !led || has("bad") ? "bad" : silent.length || !status.ready || has("warn") ? "warn" : "good";
  const head = status.leader === 0 && answering < needed
    ? `There is no majority: ${answering} of ${status.voters.length} voters ${answering === 1 ? "answers" : "answer"}, and ${needed} are needed.`
    : status.leader === 0 ? "No leader is known: an election is in progress."
    : !led ? `Node ${status.leader} led last and does not answer.` : `Node ${status.leader} leads in term ${status.term}.`;
  const rest = silent.length ? ` ${there} of ${status.members.length} nodes are there; ${names(silent)} ${silent.length === 1 ? "does" : "do"} not answer.`
    : status.members.length === 1 ? " It is the only node." : ` All ${status.members.length} nodes are there.`;
  box.replaceChildren(head + rest);
  if (!status.ready) box.append(make("p", "", `This node can't serve now: ${status.unready}.`));
  box.append(...found.map((one) => make("p", "", one[1])));
}

function bar(label, style, value, last, size) {
  const fill = make("div", "fill " + style);
  fill.style.width = Math.max(0, Math.min(100, 100 * (1 - (last - value) / size))) + "%";
  return make("div", "bar", make("span", "", label), make("div", "track", fill), make("span", "", count(value)));
}
function nodes(status) {
  const lags = status.members.map((member) => reach(status, member).state === "silent" ? 0 : member.lag || 0);
  const size = Math.max(WINDOW_MIN, 2 * Math.max(...lags, status.last_index - status.applied_index));
  byId("nodes").replaceChildren(...status.members.map((member) => {
    const at = reach(status, member), role = roleOf(status, member), self = member.id === status.id;
    const dims = make("div", "dims");
    const lines = [make("p", "where", "clients " + (member.client_address || "not known yet") + " · peers " + (member.peer_address || "–"))];
    if (self) {
      lines.push(bar("on disk", "", status.durable_index, status.last_index, size),
        bar("committed", "commit", status.commit_index, status.last_index, size),
        bar("applied", "applied", status.applied_index, status.last_index, size),
        make("p", "note", `Term ${status.term}. The bars span the newest ${count(size)} entries.`));
    } else if (member.matched_index !== null) {
      lines.push(bar("on disk", "", member.matched_index, status.last_index, size),
        make("p", "note", !member.lag ? "Has everything." : member.lag === 1 ? "One entry behind." : `${count(member.lag)} entries behind.`));
    } else {
      lines.push(make("p", "note", status.leader === status.id ? "It has not said how far it is since this node leads."
        : status.leader === member.id ? "Its log is the one that the others follow."
        : status.leader ? `How far it is only the leader knows, node ${status.leader}.` : "How far it is only a leader would know."));
    }
    dims.append(...lines);
    const badge = make("span", "badge" + (role === "leader" ? " leader" : ""), role);
    const card = make("article", "card node", make("h2", "", "Node " + member.id, badge, make("span", "reach " + at.style, at.text)), dims);
    card.id = "node-" + member.id;
    card.dataset.state = at.state;
    card.dataset.role = role;
    return card;
  }));
}

function curve(title, unit, now, keys, help) {
  const most = Math.max(1e-9, ...samples.flatMap((sample) => keys.map((key) => sample[key.field] || 0)));
  const width = samples.length <= 60 ? 60 : SAMPLES_MAX;
  const figure = drawing("svg", {viewBox: `0 0 ${width} 100`, preserveAspectRatio: "none", role: "img", "aria-label": `${title}, at most ${millis(most)} ${unit}`});
  for (const y of [0, 50, 100]) figure.append(drawing("line", {x1: 0, x2: width, y1: y, y2: y}));
  for (const key of keys) {
    let points = [];
    const flush = () => {
      // An isolated sample is drawn as a dot.
      if (points.length === 1) figure.append(drawing("polyline", {points: `${points[0]} ${points[0]}`}, key.style + " alone"));
      else if (points.length) figure.append(drawing("polyline", {points: points.join(" ")}, key.style));
      points = [];
    };
    samples.forEach((sample, place) => {
      const value = sample[key.field];
      if (value === null) return flush();
      const x = width - (samples.length - 1 - place);
      points.push(`${x},${(100 - 100 * value / most).toFixed(1)}`);
    });
    flush();
  }
  const legend = keys.length > 1 ? make("div", "", ...keys.map((key) => make("span", "key " + key.style, key.label))) : "";
  const top = most < 1e-6 ? "" : `line at the top: ${unit === "/s" ? count(Math.round(most)) : millis(most)} ${unit}`;
  return make("div", "card", make("h2", "", title), make("div", "now", now, make("small", "", unit + help)), figure,
    make("div", "axis", make("span", "", width === 60 ? "1 min ago" : "5 min ago"), make("span", "", top), make("span", "", "now")), legend);
}
function curves(status) {
  const last = samples[samples.length - 1];
  const rate = last ? count(Math.round(last.commands_per_second)) : "–";
  byId("curves").replaceChildren(
    curve("Commands that arrived at this node", "/s", rate, [{field: "commands_per_second", style: ""}], ""),
    curve("Time to commit", "ms", millis(ms(status.commit_p99_us)), [
      {field: "commit_p99_ms", style: "", label: "p99"}, {field: "commit_p50_ms", style: "second", label: "p50"},
    ], ", p99 of the last minute"),
    curve("Disk sync of this node", "ms", millis(ms(status.sync_p99_us)), [{field: "sync_p99_ms", style: ""}], ", p99 of the last minute"));
}

function doing(status) {
  if (known("doing", status.change, status.learners, status.transfers, status.receiving, status.loading)) return;
  const lines = [];
  if (status.change) {
    const parts = [];
    if (status.change.adding.length) parts.push("adding " + names(status.change.adding));
    if (status.change.removing.length) parts.push("removing " + names(status.change.removing));
    lines.push(`Members: ${parts.join(", ") || "a change"}; ${status.change.step}.`);
  }
  for (const learner of status.learners) if (!status.change || !status.change.adding.includes(learner)) lines.push(`Node ${learner} learns and does not vote.`);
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
    ["Memory", bytes(status.memory_bytes)], ["Up for", span(status.uptime_ms)],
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
  byId("about").textContent = `as node ${status.id} sees it` + (status.cluster_id ? ` · cluster ${status.cluster_id.slice(0, 8)}` : "") + ` · version ${status.version}`;
  document.title = `BalsaDB · node ${status.id} · ${status.role}`;
  for (const part of [headline, nodes, curves, doing, figures, changes]) part(status);
}
function age() {
  const silent = performance.now() - (heard === null ? began : heard);
  const stale = silent > STALE_MS;
  document.body.classList.toggle("stale", stale);
  const own = latest && document.querySelector(`#node-${latest.id} .reach`);
  if (stale && own) {
    own.textContent = `no answer for ${span(silent)}`;
    own.className = "reach silent";
    own.closest(".node").dataset.state = "silent";
  }
  const text = stale
    ? `no answer for ${span(silent)}` + (latest ? `; this is as of ${clock(latest.time_ms)}` : "")
    : heard === null ? "connecting" : "live";
  if (!known("live", text)) byId("live").textContent = text;
}

/** Subscribe to this node's /events; `tell` is called with each status update. */
export function follow(tell) {
  connect(tell);
  setInterval(age, 500);
}
function connect(tell) {
  const source = new EventSource("events");
  source.addEventListener("history", (event) => { samples = JSON.parse(event.data); });
  source.addEventListener("status", (event) => {
    latest = JSON.parse(event.data);
    heard = performance.now();
    const newest = samples.length ? samples[samples.length - 1].number : 0;
    samples = samples.concat(latest.samples.filter((sample) => sample.number > newest)).slice(-SAMPLES_MAX);
    show(latest);
    age();
    tell(latest);
  });
  source.addEventListener("error", () => {
    // EventSource does not retry after an HTTP error.
    if (source.readyState === EventSource.CLOSED) setTimeout(connect, 2000, tell); 
  });
}
