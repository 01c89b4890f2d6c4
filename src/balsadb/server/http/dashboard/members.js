// The form that adds, replaces and removes a member.

import {make, problemLine} from "./dom.js";
import {Refused, binary, good, run} from "./redis.js";

const CHANGES = {ADD: "Add a node", REPLACE: "Replace a node", REMOVE: "Remove a node"};

const change = make("select"), leaving = make("select"), id = make("input"), peers = make("input"), clients = make("input");
const button = make("button"), said = make("p"), problem = problemLine();
const label = (text, field) => {
  field.setAttribute("aria-label", text);  // otherwise the label would include a select's options
  return make("label", "", text, field);
};
const old = label("Node that leaves", leaving);
const fresh = [label("Id of the new node", id), label("Its peer address", peers), label("Its client address", clients)];
const form = make("form", "fields", label("Change", change), old, ...fresh, button);
Object.assign(id, {type: "number", min: 1, max: 65535, required: true});
for (const field of [peers, clients]) Object.assign(field, {required: true, placeholder: "HOST:PORT", autocapitalize: "none", spellcheck: false});
leaving.required = true;
said.setAttribute("role", "status");

export const card = make("section", "card", make("h2", "", "Change the members"), form, said, problem);
card.hidden = true;

/** Show the form fields that the selected membership change needs. */
function arrange() {
  const use = (label, used) => { label.hidden = label.lastChild.disabled = !used; };
  use(old, change.value !== "ADD");
  for (const label of fresh) use(label, change.value !== "REMOVE");
  button.textContent = CHANGES[change.value] || "";
}
change.addEventListener("change", arrange);

form.addEventListener("submit", async (event) => {
  event.preventDefault();
  const newcomer = [id.value, peers.value.trim(), clients.value.trim()];
  const named = `node ${id.value} (peers ${newcomer[1]}, clients ${newcomer[2]})`, final = `Node ${leaving.value} can never be a member again.`;
  const [words, question, done] = {
    ADD: [newcomer, `Add ${named}?`, `Node ${id.value} is added.`],
    REPLACE: [[leaving.value, ...newcomer], `Replace node ${leaving.value} by ${named}? ${final}`, `Node ${id.value} has replaced node ${leaving.value}.`],
    REMOVE: [[leaving.value], `Remove node ${leaving.value}? ${final}`, `Node ${leaving.value} is removed.`],
  }[change.value];
  if (!confirm(question)) return;
  button.disabled = true;
  problem.textContent = "";
  said.textContent = "Waiting for the cluster…";
  try {
    const [reply] = await run([["RAFT", change.value, ...words.map(binary)]], 0);
    said.textContent = good(reply).text === "OK" ? done
      : "The change has begun and goes on by itself. A new node is a learner until it runs and has the data.";
  } catch (error) {
    said.textContent = "";
    if (!(error instanceof Refused)) throw error;
    problem.textContent = error.message;
  } finally {
    button.disabled = false;
  }
});

/** Offer the membership changes for which the user has the ACL permission. */
export function allow(changes) {
  card.hidden = !changes.length;
  change.replaceChildren(...changes.map((name) => new Option(CHANGES[name], name)));
  arrange();
}

/** Fill the form with the current members and an unused id, keeping the user's input. */
export function offer(members, free) {
  const chosen = leaving.value;
  leaving.replaceChildren(new Option("choose", ""), ...members.map(({id}) => new Option(`Node ${id}`, id, false, String(id) === chosen)));
  id.defaultValue = free;
}
