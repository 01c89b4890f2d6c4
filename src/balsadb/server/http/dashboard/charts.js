// The samples of all nodes, and the charts that show them.

import {byId, count, drawing, make} from "./dom.js";

const RANGES = [
  {name: "1 min", ms: 60000, tick_ms: 20000, tier: "seconds", step_ms: 1000},
  {name: "5 min", ms: 300000, tick_ms: 60000, tier: "seconds", step_ms: 1000},
  {name: "1 hour", ms: 3600000, tick_ms: 900000, tier: "hour", step_ms: 10000},
];
const KEPT = {seconds: 300, hour: 360}, COLOURS = 7, FRESH_MS = 4000;
/** By node id and tier: the samples, and the number of the newest. Numbers, because clocks go back. */
const series = new Map();
let range = RANGES[1], redraw = () => {};

/** Take the samples of an event. A `whole` history replaces the period that it covers. */
export function record(nodes, whole) {
  for (const [id, tiers] of Object.entries(nodes)) {
    if (!series.has(Number(id))) series.set(Number(id), {seconds: {samples: [], newest: 0}, hour: {samples: [], newest: 0}});
    for (const [tier, kept] of Object.entries(series.get(Number(id)))) {
      const fresh = tiers[tier].filter((sample) => whole || sample.number > kept.newest);
      if (whole) kept.newest = 0;
      if (!fresh.length) continue;
      const before = whole ? kept.samples.filter((sample) => sample.time_ms < fresh[0].time_ms) : kept.samples;
      kept.samples = before.concat(fresh).slice(-KEPT[tier]);
      kept.newest = fresh.at(-1).number;
    }
  }
}

/** Return a node's commands per second; null without a recent sample. */
export function rateOf(status, id) {
  const last = series.get(id)?.seconds.samples.at(-1);
  return last && status.time_ms - last.time_ms < FRESH_MS ? last.commands_per_second : null;
}
export const colourOf = (status, id) => "colour-" + status.members.findIndex((member) => member.id === id) % COLOURS;
export const millis = (us) => us ? (us / 1000).toFixed(us < 10000 ? 2 : 0) : "–";

/** Return a round number that is at least `value`, and whose half is round too. */
function ceiling(value) {
  const unit = 10 ** Math.floor(Math.log10(value));
  return unit * [1, 2, 3, 4, 6, 8, 10].find((factor) => unit * factor >= value);
}
function label(text, side, percent) {
  const one = make("span", "", text);
  one.style[side] = percent + "%";
  return one;
}

/** Return the lines of one field of the samples. They break where there is no value, or no sample. */
function lines(samples, field, place) {
  const runs = [[]];
  samples.forEach((sample, at) => {
    if (sample[field] === null || (at && sample.time_ms - samples[at - 1].time_ms > 3 * range.step_ms)) runs.push([]);
    if (sample[field] !== null) runs.at(-1).push(place(sample));
  });
  // An isolated sample is drawn as a dot.
  return runs.filter((run) => run.length).map((run) => run.length > 1 ? drawing("polyline", {points: run.join(" ")})
    : drawing("polyline", {points: `${run[0]} ${run[0]}`}, "alone"));
}

function chart(status, {title, field, least, unit, now, help}) {
  const from = status.time_ms - range.ms, x = (ms) => Math.min(100, 100 * (ms - from) / range.ms);
  const nodes = status.members.map(({id}) => [id, series.get(id)?.[range.tier].samples.filter((sample) => sample.time_ms >= from) ?? []]);
  const top = ceiling(Math.max(least, ...nodes.flatMap(([, samples]) => samples.map((sample) => sample[field] || 0))));
  const figure = drawing("svg", {viewBox: "0 0 100 100", preserveAspectRatio: "none", role: "img", "aria-label": `${title} in the last ${range.name}, at most ${count(top)} ${unit}`});
  const values = make("div", "values"), times = make("div", "times");
  for (const y of [0, 50, 100]) {
    figure.append(drawing("line", {x1: 0, x2: 100, y1: y, y2: y}));
    values.append(label((top * (1 - y / 100)).toLocaleString("en-US", {notation: "compact"}), "top", y));
  }
  const format = {hourCycle: "h23", hour: "2-digit", minute: "2-digit", second: range.tick_ms < 60000 ? "2-digit" : undefined};
  for (let ms = Math.ceil(from / range.tick_ms) * range.tick_ms; ms <= status.time_ms; ms += range.tick_ms) {
    figure.append(drawing("line", {x1: x(ms), x2: x(ms), y1: 0, y2: 104}));
    if (x(ms) < 95) times.append(label(new Date(ms).toLocaleTimeString([], format), "left", x(ms)));
  }
  for (const {time_ms, leader} of status.leader_changes) {
    if (leader && time_ms >= from) figure.append(drawing("line", {x1: x(time_ms), x2: x(time_ms), y1: 0, y2: 100}, "elected"));
  }
  for (const [id, samples] of nodes) {
    const group = drawing("g", {"data-node": id}, colourOf(status, id));
    group.append(...lines(samples, field, (sample) => `${x(sample.time_ms).toFixed(2)},${(100 - 100 * sample[field] / top).toFixed(1)}`));
    figure.append(group);
  }
  return make("div", "card", make("h2", "", title), make("div", "now", now, make("small", "", `${unit} ${help}`)), make("div", "plot", values, figure, times));
}

/** Draw the charts. `figures` are the current status fields of the nodes that answer. */
export function charts(status, figures) {
  redraw = () => charts(status, figures);
  const rates = figures.map(({id}) => rateOf(status, id)).filter((rate) => rate !== null);
  const worst = (field, nodes) => millis(Math.max(0, ...nodes.map((node) => node[field])));
  const some = rates.length < status.members.length ? `${rates.length} of ${status.members.length} nodes` : "all nodes";
  byId("curves").replaceChildren(...[
    {title: "Commands per second", field: "commands_per_second", least: 10, unit: "/s", help: `on ${some}`,
      now: rates.length ? count(Math.round(rates.reduce((sum, rate) => sum + rate))) : "–"},
    {title: "Time to commit, p99", field: "commit_p99_ms", least: 1, unit: "ms", help: "on the leader, last minute",
      now: worst("commit_p99_us", figures.filter((node) => node.role === "leader"))},
    {title: "Disk sync, p99", field: "sync_p99_ms", least: 1, unit: "ms", help: "slowest node, last minute", now: worst("sync_p99_us", figures)},
  ].map((one) => chart(status, one)));
  byId("legend").replaceChildren(...status.members.map(({id}) => make("span", "key " + colourOf(status, id), `node ${id}`)), make("span", "key elected", "new leader"));
}

byId("ranges").append(...RANGES.map((one) => {
  const button = make("button", "small", one.name);
  button.setAttribute("aria-pressed", one === range);
  button.addEventListener("click", () => {
    range = one;
    for (const other of byId("ranges").children) other.setAttribute("aria-pressed", other === button);
    redraw();
  });
  return button;
}));
