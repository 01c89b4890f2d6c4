// DOM and formatting helpers. Untrusted strings are only ever inserted as text nodes.

export const byId = (id) => document.getElementById(id);

export function make(tag, name, ...children) {
  const node = document.createElement(tag);
  if (name) node.className = name;
  node.append(...children.map((child) => child instanceof Node ? child : String(child)));
  return node;
}

export function button(label, does, name = "") {
  const one = make("button", name, label);
  one.type = "button";
  one.addEventListener("click", does);
  return one;
}
/** Return a paragraph for an error, which a screen reader announces. */
export function problemLine() {
  const one = make("p", "problem");
  one.setAttribute("role", "alert");
  return one;
}
export const shortened = (text, length) => text.length > length ? text.slice(0, length).replace(/[\ud800-\udbff]$/, "") + "…" : text;
/** Return an element with a text. If that is longer than `length`, a button shows the rest. */
export function folded(text, length) {
  const box = make("span", "", shortened(text, length));
  if (text.length > length) box.append(" ", button(`Show all ${count(text.length)} characters`, () => {
    box.textContent = text;
    box.tabIndex = -1;
    box.focus({preventScroll: true});
  }, "small"));
  return box;
}

/** Call `redraw`, and leave the focus on the same control of `box`, on one with its `data-place`, or else at its position. */
export function keepingFocus(box, redraw) {
  const controls = () => [...box.querySelectorAll("a, button, input, select, textarea")].filter((one) => one.offsetParent && !one.disabled);
  const active = document.activeElement, at = box.contains(active) ? controls().indexOf(active) : -1;
  redraw();
  if (at < 0) return;
  const now = controls(), {place} = active.dataset;
  (now.find((one) => one === active || (place && one.dataset.place === place)) ?? now[at] ?? now.at(-1))?.focus({preventScroll: true});
}

export function drawing(tag, attributes, name) {
  const node = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [key, value] of Object.entries(attributes)) node.setAttribute(key, value);
  if (name) node.setAttribute("class", name);
  return node;
}

export const count = (value) => value.toLocaleString("en-US");
export function bytes(value) {
  for (const unit of ["B", "KiB", "MiB", "GiB"]) {
    if (value < 1024 || unit === "GiB") return (unit === "B" ? value : value.toFixed(1)) + " " + unit;
    value /= 1024;
  }
}
export function span(ms) {
  const s = Math.floor(ms / 1000);
  if (s < 120) return s + " s";
  if (s < 7200) return Math.floor(s / 60) + " min";
  if (s < 172800) return Math.floor(s / 3600) + " h";
  return Math.floor(s / 86400) + " days";
}

export const clock = (ms) => new Date(ms).toLocaleTimeString([], {hour12: false});
export function when(ms) {
  const date = new Date(ms);
  return (date.toDateString() === new Date().toDateString() ? "" : date.toLocaleDateString() + " ") + clock(ms);
}
