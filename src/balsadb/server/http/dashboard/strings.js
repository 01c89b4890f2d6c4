// Shows and edits the values that are one text: strings and JSON documents.

import {button, count, make} from "./dom.js";
import {EDITS} from "./edits.js";
import {field, form} from "./fields.js";
import {layOut} from "./json.js";
import {Refused, binary, hex, roughly, text, visible} from "./redis.js";

const PART = 32 * 1024;

const sizeOf = (length, what = "") => make("p", "quiet", `${count(length)} ${length === 1 ? "byte" : "bytes"}${what}`);
function there(value) {
  if (value === null) throw new Refused("The key is gone.");
  return value;
}

/** Return a field that shows `value`, and a button that saves it in place of `stored`. */
function editor(key, type, stored, value) {
  const {box, area, read} = field(value, "Value", {isSmall: false}), before = area.value;
  area.readOnly = !key.editable;
  if (!key.editable) return box;
  const whole = form([box], "Save", () => key.attempt(async () => {
    await EDITS[type].change(key, stored, read());
    await key.reload();
  }));
  const save = whole.querySelector("button");
  save.disabled = true;
  area.addEventListener("input", () => { save.disabled = area.value === before; });
  whole.classList.add("whole");
  return whole;
}

/** A string is edited exactly as it is stored. If it is JSON, a copy below it is laid out. */
export async function showString(key, body) {
  const length = await key.ask("STRLEN", key.name);
  if (length > PART) return showPart(key, body, length, 0);
  const value = there(await key.ask("GET", key.name)), plain = text(value), laid = plain && layOut(plain);
  body.replaceChildren(sizeOf(value.length), editor(key, "string", value, value),
    ...(laid && laid !== plain.trim() ? [make("p", "quiet", "The stored JSON, laid out:"), make("pre", "", visible(laid))] : []));
}

export async function showDocument(key, body) {
  const length = await key.ask("JSON.DEBUG", "MEMORY", key.name), size = sizeOf(length, " of JSON");
  if (length > PART) return body.replaceChildren(size, "It is too long to be shown here. Read its parts with JSON.GET in the Commands view.");
  // DEL is the only control character that JSON does not escape.
  const value = there(await key.ask("JSON.GET", key.name)), plain = roughly(value).replaceAll("\x7f", "\\u007f");
  body.replaceChildren(size, editor(key, "ReJSON-RL", value, binary(layOut(plain) ?? plain)));
}

/** Show a part of a long string. */
async function showPart(key, body, length, at) {
  const part = await key.ask("GETRANGE", key.name, at, at + PART - 1);
  const readable = roughly(part), broken = readable.split("\ufffd").length - 1 > 2 || /[\x00-\x08]/.test(readable);
  const go = (to) => button(to < at ? "Before" : "Next", () => key.attempt(async () => {
    await showPart(key, body, length, to);
    body.querySelector("pre").focus();
  }));
  const content = make("pre", "", broken ? hex(part) : readable);
  content.tabIndex = 0;
  body.replaceChildren(make("p", "quiet", `Bytes ${count(at + 1)} to ${count(at + part.length)} of ${count(length)}, ${broken ? "as hexadecimal digits" : "as text"}. It is too long to be changed here.`), content,
    make("div", "tools", ...(at ? [go(at - PART)] : []), ...(at + PART < length ? [go(at + PART)] : [])));
}
