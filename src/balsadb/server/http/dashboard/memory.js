// The Status view's card about this node's memory budget and long reads.

import {byId, bytes, count, make} from "./dom.js";

const NEARLY_FULL = 0.9;

/** Return a node's memory in a few words. */
export const memoryOf = (figures) => figures.memory_budget_bytes
  ? `${bytes(figures.memory_used_bytes)} (${Math.round(100 * figures.memory_used_bytes / figures.memory_budget_bytes)}%)` : bytes(figures.memory_bytes);

/** Return a sentence about a node's long reads; "" if it has none. */
export const longReadsOf = (figures) => figures.long_reads_running || figures.long_reads_waiting
  ? ` Long reads: ${count(figures.long_reads_running)} running, ${count(figures.long_reads_waiting)} waiting.` : "";

/** Return the notice about a node that is short of memory, as [level, sentence]. */
export const memoryNotices = (figures) => figures.memory_used_bytes > NEARLY_FULL * figures.memory_budget_bytes
  ? [["warn", `Node ${figures.id} has nearly used up its memory budget.`]] : [];

function bar(title, size, whole) {
  const fill = make("div", "fill");
  fill.style.width = Math.min(100, 100 * size / Math.max(1, whole)) + "%";
  return make("div", "bar", make("span", "", title), make("div", "track", fill), make("span", "", bytes(size)));
}

export function showMemory(status) {
  // An open page outlives a node's return to an older release.
  byId("memory").hidden = !status.memory_uses;
  if (!status.memory_uses) return;
  byId("memory").replaceChildren(make("h2", "", "Memory of this node"),
    make("p", "load", make("b", "", memoryOf(status)), ` of a budget of ${bytes(status.memory_budget_bytes)}, which includes ${bytes(status.memory_for_writes_bytes)} for writes`),
    make("div", "uses", ...status.memory_uses.map((use) => bar(use.title, use.bytes, status.memory_used_bytes))),
    make("p", "note", (longReadsOf(status) || "No long read is running.")
      + ` Since the start: ${count(status.long_reads_finished)} finished, ${count(status.long_reads_abandoned)} abandoned by their clients,`
      + ` ${count(status.long_reads_refused)} refused by a full queue, ${count(status.long_reads_out_of_memory)} out of memory.`));
}
