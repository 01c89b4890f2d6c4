// DOM and formatting helpers. Untrusted strings are only ever inserted as text nodes.

export const byId = (id) => document.getElementById(id);

export function make(tag, name, ...children) {
  const node = document.createElement(tag);
  if (name) node.className = name;
  node.append(...children.map((child) => child instanceof Node ? child : String(child)));
  return node;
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
