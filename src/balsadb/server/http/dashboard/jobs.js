// Decodes a queue's job into text. Only JSON, base64 and zlib are undone; a pickle is never opened.
//
// A decoded job is {title, since_ms, fields}: `since_ms` is when it was queued, or null, and each field is
// [name, text].

import {bytes} from "./dom.js";
import {layOut} from "./json.js";
import {inflate, roughly, shown} from "./redis.js";

const TEXT_MAX = 10000, DECODED_MAX = 256 * 1024;

/** Return the JSON object or array in a binary string; an empty object if there is none. */
export function parsed(value) {
  try {
    return Object(JSON.parse(roughly(value)));
  } catch {
    return {};
  }
}
const number = (value) => Number(value) > 0 && Number(value) < 8.64e15 ? Number(value) : null;
/** Return a value of a JSON document as text, whatever its type. */
const said = (value) => value === undefined || value === null ? "" : typeof value === "string" ? value : JSON.stringify(value);
const unescaped = (json) => json.replace(/\\(?:u([0-9a-f]{4})|.)/gi, (all, digits) => parseInt(digits, 16) >= 0xa0 ? String.fromCharCode(parseInt(digits, 16)) : all);

/** Return a payload as text: JSON laid out, other text as it is, and a remark in place of a pickle. */
function payload(value) {
  if (value === null) return "";
  if (/^\x80[\x02-\x05]/.test(value)) return `A pickle of ${bytes(value.length)}. It is not decoded.`;
  if (/[\x00-\x08]/.test(value)) return shown(value.slice(0, TEXT_MAX), true);
  const laid = value.length > DECODED_MAX ? null : layOut(roughly(value));
  return laid === null ? roughly(value.slice(0, DECODED_MAX)) : unescaped(laid);
}
async function compressed(value) {
  const plain = await inflate(value, DECODED_MAX);
  return plain === null ? `${bytes(value.length)} of compressed data, too big or in an unknown format.` : payload(plain);
}
function job(title, since_ms, fields) {
  const cut = (text) => text.length > TEXT_MAX ? text.slice(0, TEXT_MAX) + "…" : text;
  return {title: said(title).slice(0, 200), since_ms, fields: fields.map(([name, value]) => [name, cut(said(value))]).filter(([, text]) => text)};
}

/** Decode a message of kombu, which has no time of sending. `unacked` wraps it in an array. */
export async function celeryJob(value) {
  const whole = parsed(value), message = Object(Array.isArray(whole) ? whole[0] : whole), headers = Object(message.headers);
  if (typeof message.body !== "string") return job("not a Celery message", null, [["Value", payload(value)]]);
  let body;
  try {
    body = message.properties?.body_encoding === "base64" ? atob(message.body) : null;
  } catch {
    body = null;
  }
  const text = body === null ? message.body : headers.compression ? await compressed(body) : payload(body);
  return job(`${said(headers.task) || "a task"} ${said(headers.argsrepr)}`, null, [
    ["Id", headers.id ?? message.properties?.correlation_id], ["Arguments", headers.argsrepr], ["Keywords", headers.kwargsrepr],
    ["Not before", headers.eta], ["Expires", headers.expires], ["Retries", headers.retries || null], ["Sent by", headers.origin], ["Body", text]]);
}

/** Return the traceback in a job's latest result, or else in its hash, where RQ before 1.12 keeps it. */
async function rqFailure(result, stored) {
  const flat = result?.[1] ?? [], at = flat.findIndex((name, place) => place % 2 === 0 && name === "exc_string");
  let value = result ? "" : stored ?? "";
  try {
    if (at >= 0) value = atob(flat[at + 1]);
  } catch {
    return payload(flat[at + 1]);
  }
  const text = value.startsWith("\x78") ? await compressed(value) : payload(value);
  return text.length > TEXT_MAX ? "…" + text.slice(1 - TEXT_MAX) : text;  // the exception is at the end
}

export const RQ_FIELDS = ["description", "status", "created_at", "worker_name", "exc_info", "data"];
/** `result` is the newest entry of the job's stream of results, if it has one. */
export async function rqJob(id, [queued, ...values], result) {
  const [description, status, created, worker] = values.map((value) => roughly(value ?? "")), [stored, data] = values.slice(-2);
  return job(description || shown(id), number(Date.parse(queued)), [
    ["Id", shown(id)], ["Call", description], ["Status", status], ["Failed because", await rqFailure(result, stored)],
    ["Created", created], ["Worker", worker], ["Data", data && await compressed(data)]]);
}

export function dramatiqJob(id, value) {
  const message = parsed(value ?? "");
  return job(message.actor_name ? `${said(message.actor_name)} ${said(message.args)}` : shown(id), number(said(message.message_timestamp)), [["Id", shown(id)], ["Message", payload(value)]]);
}

export const BULLMQ_FIELDS = ["name", "data", "opts", "failedReason", "stacktrace", "returnvalue"];
export function bullmqJob(id, [queued, name, data, options, reason, trace, result]) {
  const lines = parsed(trace ?? "");
  return job(`${shown(name ?? id)} ${roughly((data ?? "").slice(0, 200))}`, number(queued), [
    ["Id", shown(id)], ["Data", payload(data)], ["Options", payload(options)], ["Failed because", payload(reason)],
    ["Stack", Array.isArray(lines) ? lines.map(said).join("\n") : ""], ["Result", payload(result)]]);
}

/** Decode an entry of a stream. */
export function streamEntry([id, flat]) {
  const fields = flat.flatMap((name, at) => at % 2 ? [] : [[shown(name), payload(flat[at + 1])]]);
  return job(fields.map(([, text]) => text).join(" "), number(id.split("-")[0]), [["Id", id], ...fields]);
}
