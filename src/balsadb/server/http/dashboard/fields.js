// Forms in which binary strings are edited.

import {make} from "./dom.js";
import {Refused, binary, hex, text, unhex} from "./redis.js";

const ROWS_MAX = 24, LINE = 60;

/**
 * Return a field for a binary string, as {box, area, read}. It has text, or else labelled hexadecimal digits.
 * Each field can hold several lines. In a small one that has only one, Enter submits the form.
 */
export function field(value, label, {isSmall = true} = {}) {
  const plain = text(value), area = make("textarea");
  const box = make("label", "entry", ...(plain === null ? [make("span", "quiet", "Not text: each byte is two hexadecimal digits.")] : []), area);
  Object.assign(area, {value: plain ?? hex(value), placeholder: label.toLowerCase(), spellcheck: false, autocapitalize: "none"});
  area.setAttribute("aria-label", label + (plain === null ? " (hexadecimal)" : ""));
  const fit = () => {
    const rows = area.value.split("\n", ROWS_MAX).reduce((sum, line) => sum + Math.ceil((line.length || 1) / LINE), 0);
    area.rows = Math.min(ROWS_MAX, isSmall ? rows : Math.max(3, rows + 1));
  };
  fit();
  area.addEventListener("input", fit);
  area.addEventListener("keydown", (event) => {
    if (!isSmall || event.key !== "Enter" || event.shiftKey || event.isComposing || area.value.includes("\n")) return;
    event.preventDefault();
    area.form.requestSubmit();
  });
  const read = () => {
    const found = plain === null ? unhex(area.value) : binary(area.value);
    if (found === null) throw new Refused("These are no hexadecimal digits in pairs.");
    return found;
  };
  return {box, area, read};
}

/** Return a form with a button, which calls `does` once for a double click, and not again until that has ended. */
export function form(controls, label, does) {
  const submit = make("button", "", label), box = make("form", "tools", ...controls, submit);
  let isBusy = false;
  submit.addEventListener("click", (event) => { if (event.detail > 1) event.preventDefault(); });
  box.addEventListener("submit", async (event) => {
    event.preventDefault();
    if (isBusy) return;
    isBusy = true;
    try {
      await does();
    } finally {
      isBusy = false;
    }
  });
  return box;
}

/** Return a form of empty fields for a key. It passes their binary strings to `add`, and is then empty again. */
export function adder(key, labels, add, options) {
  const fields = labels.map((label) => field("", label, options));
  return form(fields.map(({box}) => box), "Add", () => key.attempt(async () => {
    const values = fields.map((one) => one.read());
    if (!values.some(Boolean) && !confirm("Add an empty value?")) return;
    await add(values);
    for (const {area} of fields) {
      area.value = "";
      area.dispatchEvent(new Event("input"));
    }
  }));
}
