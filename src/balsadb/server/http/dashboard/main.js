// Routing between the views, and login.

import {activity} from "./activity.js";
import {cluster} from "./cluster.js";
import {showSizes} from "./databases.js";
import {button, byId} from "./dom.js";
import {indexes} from "./indexes.js";
import {keys} from "./keys.js";
import {queues} from "./queues.js";
import {LoggedOut, post} from "./redis.js";
import {shell} from "./shell.js";
import {follow} from "./status.js";

/**
 * The views by name. `open` gets the rest of the URL fragment, the session, and whether the view was hidden
 * until now. The optional `told` gets each status update.
 */
const VIEWS = {keys, queues, indexes, commands: shell, activity, cluster};
let session = {};

function place() {
  const [name, ...rest] = location.hash.slice(1).split("/");
  return [name in VIEWS && !session.problem ? name : "status", rest];
}

async function go() {
  const [name, rest] = place();
  const closed = name !== "status" && session.login && session.user === null, wasHidden = byId(name).hidden;
  for (const section of document.querySelectorAll("main > section")) section.hidden = section.id !== (closed ? "login" : name);
  for (const link of document.querySelectorAll("#views a")) {
    if (link.hash === "#" + name) link.setAttribute("aria-current", "page");
    else link.removeAttribute("aria-current");
  }
  if (closed) byId("login").querySelector("input").focus();
  else if (name !== "status") await VIEWS[name].open(rest, session, wasHidden);
}

async function learn() {
  try {
    session = await (await fetch("session")).json();
  } catch {
    setTimeout(learn, 2000);  // retry; the Status view already reports that the node is down
    return;
  }
  byId("views").hidden = Boolean(session.problem);
  byId("closed").hidden = !session.problem;
  byId("closed").textContent = `Only the status is shown: ${session.problem}.`;
  const user = byId("user");
  user.hidden = !session.login || session.user === null;
  const leave = button("Log out", async () => { await post("logout", {}); location.reload(); });
  user.replaceChildren(session.user || "", " ", leave);
  await go();
}

byId("login").querySelector("form").addEventListener("submit", async (event) => {
  event.preventDefault();
  const form = event.target, problem = form.querySelector("[role=alert]"), submit = form.querySelector("button");
  problem.textContent = "";
  submit.disabled = true;
  try {
    await post("login", {user: form.user.value, password: form.password.value});
    form.reset();
    await learn();
  } catch (error) {
    problem.textContent = error.message;
    form.password.select();
  } finally {
    submit.disabled = false;
  }
});

// An expired session reloads the page. Other uncaught errors are bugs, and show in the browser's console.
addEventListener("unhandledrejection", (event) => {
  if (!(event.reason instanceof LoggedOut)) return;
  event.preventDefault();
  location.reload();  // so that the next user sees none of this user's data
});
addEventListener("hashchange", go);
// A field of one line turns line breaks into spaces, so two pasted commands would run as one.
for (const kind of ["paste", "drop"]) addEventListener(kind, (event) => {
  const field = event.target, text = (event.clipboardData ?? event.dataTransfer).getData("text");
  if (!(field instanceof HTMLInputElement) || !/[\r\n][^\r\n]/.test(text)) return;
  event.preventDefault();
  field.setCustomValidity("This field takes one line. Nothing was inserted.");
  field.reportValidity();
  for (const next of ["keydown", "beforeinput", "blur"]) field.addEventListener(next, () => field.setCustomValidity(""), {once: true});
});
// What stays in view below the header needs its height, which depends on how its line wraps.
new ResizeObserver(([{target}]) => document.body.style.setProperty("--header", target.offsetHeight + "px")).observe(document.querySelector("header"));
follow((status) => {
  showSizes(status.keys_by_database);
  for (const view of Object.values(VIEWS)) view.told?.(status);
});
learn();
