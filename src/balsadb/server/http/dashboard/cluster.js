// The Cluster view: members, membership changes and backup download.

import {byId, make, problemLine} from "./dom.js";
import {allow, card, offer} from "./members.js";
import {NO_ANSWER} from "./redis.js";
import {reach} from "./status.js";

let latest = null, before = "";
const backupCommand = make("div"), backupCard = make("section", "card", make("h2", "", "Backup"),
  make("p", "", "The whole database as of now, in one file for balsadb restore. The download begins when the file is made."),
  ...download(), make("p", "", "The same without a browser:"), backupCommand);
byId("cluster").append(card, backupCard);

/** Return a link that loads the backup into a hidden frame. The browser saves a file itself, but a refusal can be read there. */
function download() {
  const link = make("a", "button", "Download a backup"), frame = make("iframe"), problem = problemLine();
  Object.assign(link, {href: "backup", target: "backup-file"});
  Object.assign(frame, {name: link.target, hidden: true});
  link.addEventListener("click", () => {
    problem.textContent = "";
    frame.onload = () => { problem.textContent = `There is no backup: ${frame.contentDocument?.body.textContent ?? NO_ANSWER}`; };
  });
  return [link, frame, problem];
}

const command = (text) => {
  const copy = make("button", "small", "Copy");
  copy.addEventListener("click", async () => {
    await navigator.clipboard.writeText(text);
    copy.textContent = "Copied";
  });
  // An element for each word, so that no line ends in the middle of a flag.
  const words = text.split(" ").flatMap((word) => [" ", make("span", "", word)]).slice(1);
  // Browsers expose the clipboard only over HTTPS and on localhost.
  return make("div", "command", make("code", "", ...words), ...(navigator.clipboard ? [copy] : []));
};

function show() {
  const {members, leader, id, removed} = latest, servers = members.map((member) => member.client_address).filter(Boolean).join(",");
  const silent = members.filter((member) => reach(latest, member).state === "silent");
  // The example commands name an unreachable node, if there is one.
  const replaceable = members.filter((member) => member.role !== "standby");
  const lost = replaceable.find((member) => silent.includes(member)) ?? replaceable.at(-1);
  const facts = JSON.stringify([members.map((member) => [member.id, member.role, member.newcomer_of, member.client_address, member.peer_address]), leader, silent.map((member) => member.id)]);
  if (facts === before) return;
  before = facts;
  const free = Math.max(...members.map((member) => member.id), ...removed) + 1, port = (address, usual) => (address || "").split(":").pop() || usual;
  const own = members.find((member) => member.id === id) ?? members[0], clients = port(own.client_address, 7001), peers = port(own.peer_address, 8001);
  const newcomer = `${free}=HOST:${peers},HOST:${clients}`;
  const change = (words) => command(`balsadb ${words} --servers ${servers}`);
  const rows = members.map((member) => make("tr", "", make("td", "", `Node ${member.id}`), make("td", "", member.id === leader ? "leader" : member.newcomer_of ? "newcomer" : member.role,
    ...(silent.includes(member) ? [make("span", "problem", ", does not answer")] : [])),
    make("td", "", member.client_address || "–"), make("td", "", member.peer_address || "–")));
  backupCommand.replaceChildren(change("backup FILE"));
  offer(members, free);
  // Redraw everything except the membership form, which would lose the keyboard focus, and a download.
  for (const other of [...byId("cluster").children]) if (other !== card && other !== backupCard) other.remove();
  card.before(
    make("section", "card", make("h2", "", "Members"), make("table", "rows", make("thead", "", make("tr", "", ...["Node", "Role", "Client address", "Peer address"].map((head) => make("th", "", head)))), make("tbody", "", ...rows))));
  card.after(
    make("section", "card", make("h2", "", "Add a node"), make("p", "", "Add its name to --peers on all machines, and start it with the cluster's settings and its own --name. If the cluster has fixed ids instead, start it with the cluster's secrets, and wait until it has the data:"),
      command(`balsadb serve --id ${free} --data-dir /var/lib/balsadb --listen HOST:${clients} --peer-listen HOST:${peers} --join ${own.client_address}`), change(`member add ${newcomer}`)),
    make("section", "card", make("h2", "", "Replace or remove a node"), make("p", "", "A node with --name replaces its lost disk by starting on an empty directory. With fixed ids, start the new node as above. One command puts it in the place of another, for example node " + lost.id + ":"),
      change(`member replace ${lost.id} ${newcomer}`), make("p", "", "Without a new one:"), change(`member remove ${lost.id}`)));
}

export const cluster = {
  async open(_, session) {
    allow(session.member_changes);
    if (latest) show();
  },
  told(status) {
    latest = status;
    if (!byId("cluster").hidden) show();
  },
};
