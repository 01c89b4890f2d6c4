// Commands to the node, and their replies.
//
// Keys and values are bytes. Here each is a binary string, with one character per byte, so that it can be
// compared, sent as JSON and used as a Map key. `text` and `shown` make a binary string readable.

export const NO_ANSWER = "This node does not answer.";
const REPLY_PIECE = 8192, LOADING_MS = 300;
/** A browser decompresses each chunk of input at once, and zlib data can grow a thousandfold. */
const COMPRESSED_PIECE = 1024;

/** An error reply or HTTP error of the node, with its message. */
export class Refused extends Error {}
/** Tell whether a reply says that the database is in another shard. */
export const isElsewhere = (reply) => reply instanceof Refused && reply.message.startsWith("ELSEWHERE ");
/** The login session has expired, or the user has not logged in. */
export class LoggedOut extends Error {}
/** The replies are too long to be sent at once. */
export class TooLong extends Error {}
/** Tell whether an exception is for the user to see, and not a bug or an ended login. */
export const isRefusal = (error) => error instanceof Refused || error instanceof TooLong;
/** Tell whether an error ends by itself, once the node or its cluster is back. */
export const isPassing = ({message}) => message === NO_ANSWER || /^(TRYAGAIN|CLUSTERDOWN|LOADING|UNKNOWN) /.test(message);
/** A RESP simple string, such as OK. */
export class Status {
  constructor(text) { this.text = text; }
}

const encoder = new TextEncoder();
const strict = new TextDecoder("utf-8", {fatal: true, ignoreBOM: true});
const lenient = new TextDecoder("utf-8", {ignoreBOM: true});

function packed(array) {
  let binary = "";
  for (let at = 0; at < array.length; at += REPLY_PIECE) binary += String.fromCharCode(...array.subarray(at, at + REPLY_PIECE));
  return binary;
}
/** Encode text as UTF-8, and return it as a binary string. */
export const binary = (text) => packed(encoder.encode(text));
const unpacked = (binary) => Uint8Array.from(binary, (character) => character.charCodeAt(0));

/** Decode a binary string as UTF-8; null if it is invalid or has control characters that editing would lose. */
export function text(binary) {
  if (/[\x00-\x08\x0b-\x1f\x7f]/.test(binary)) return null;  // a text field would lose \r
  try {
    return strict.decode(unpacked(binary));
  } catch {
    return null;
  }
}
export const roughly = (binary) => lenient.decode(unpacked(binary));
export const hex = (binary) => Array.from(binary, (c) => c.charCodeAt(0).toString(16).padStart(2, "0")).join(" ");
/** Decode hexadecimal digits into a binary string; null if they are invalid. */
export function unhex(digits) {
  const found = digits.replace(/\s/g, "");
  if (found.length % 2 || /[^0-9a-f]/i.test(found)) return null;
  return found.replace(/../g, (pair) => String.fromCharCode(parseInt(pair, 16)));
}

/** Decompress zlib data; null if it is invalid, or longer than `size_max` bytes when decompressed. */
export async function inflate(binary, size_max) {
  let at = 0;
  const pull = (input) => at < binary.length ? input.enqueue(unpacked(binary.slice(at, at += COMPRESSED_PIECE))) : input.close();
  const reader = new ReadableStream({pull}).pipeThrough(new DecompressionStream("deflate")).getReader();
  let plain = "";
  try {
    for (let piece; !(piece = await reader.read()).done;) {
      plain += packed(piece.value);
      if (plain.length > size_max) return await reader.cancel().then(() => null);
    }
  } catch {
    return null;
  }
  return plain;
}

const ESCAPES = {"\n": "\\n", "\r": "\\r", "\t": "\\t", "\\": "\\\\", '"': '\\"'};
/** Invisible characters, and those that change how other characters are displayed. */
const HIDDEN = /[\x00-\x1f\x7f-\x9f\u00ad\u200b-\u200f\u2028-\u202e\u2060-\u206f\ufeff]/;
const escapedByte = (byte) => "\\x" + byte.charCodeAt(0).toString(16).padStart(2, "0");
/** Format a binary string as one line: quoted as in redis-cli, unless it is plain text and `always` is false. */
export function shown(value, always = false) {
  let plain = null;
  try { plain = strict.decode(unpacked(value)); } catch { /* not UTF-8 */ }
  if (plain && !always && !/^["\s]|\s$/.test(plain) && !HIDDEN.test(plain)) return plain;
  const escape = (c) => ESCAPES[c] ?? (plain === null ? (c < " " || c > "~" ? escapedByte(c) : c)
    : HIDDEN.test(c) ? Array.from(binary(c), escapedByte).join("") : c);
  return '"' + Array.from(plain ?? value, escape).join("") + '"';
}

/** Return text of several lines with its invisible characters escaped. */
export const visible = (text) => text.replace(new RegExp(HIDDEN, "g"), (c) => c === "\n" ? c : ESCAPES[c] ?? Array.from(binary(c), escapedByte).join(""));

let waiting = 0, loadingTimer = 0;
/** Wait for `work`. The header shows a sign of loading once requests have followed each other for a while. */
async function loading(work) {
  const sign = document.getElementById("loading");
  waiting++;
  loadingTimer ||= setTimeout(() => { sign.hidden = false; }, LOADING_MS);
  try {
    return await work();
  } finally {
    setTimeout(() => {  // after the caller has had the chance to send its next request
      if (--waiting) return;
      clearTimeout(loadingTimer);
      loadingTimer = 0;
      sign.hidden = true;
    });
  }
}

/** POST a JSON body to this node, and return the bytes of the response. */
export async function post(path, body) {
  let response, data;
  try {
    response = await fetch(path, {method: "POST", headers: {"Content-Type": "application/json", "X-BalsaDB": "1"}, body: JSON.stringify(body)});
    data = new Uint8Array(await response.arrayBuffer());
  } catch {
    throw new Refused(NO_ANSWER);
  }
  if (response.ok) return data;
  const reason = lenient.decode(data);
  if (response.status === 401 && path !== "login") throw new LoggedOut(reason);
  throw response.status === 413 ? new TooLong(reason) : new Refused(reason);
}

const send = (commands, options) => loading(async () => {
  const replies = parse(await post("commands", {...options, commands: commands.map((command) => command.map(String))}));
  if (replies.length >= commands.length) return replies;
  // The node closed the connection early. At its limit of clients, it sends one error for all commands.
  throw replies.at(-1) instanceof Refused ? replies.at(-1) : new Refused("This node did not answer every command.");
});
/** Run commands in a database; return their replies, with a `Refused` for each error reply. */
export const run = (commands, database, listen_seconds = 0) => send(commands, {database, listen_seconds});
/** Have the node split and run a typed line, in the `state` that the line before it has returned. */
export const runLine = (text, state) => loading(async () => {
  const [[database, transaction, isCut], reply = new Refused("The node has closed the connection.")] = parse(await post("line", {text, ...state}));
  return {state: {database, transaction}, reply, isCut};
});
/** Escape a binary string, so that a pattern matches it literally. */
export const literal = (key) => key.replace(/[*?[\]\\]/g, "\\$&");
/** Return the patterns that find what was typed into a search: a name's beginning, a pattern, or perhaps either. */
export function patternsOf(typed) {
  const bytes = binary(typed), prefix = literal(bytes) + "*";
  if (!/[*?[]/.test(typed)) return [prefix];
  return /[?[\\]/.test(typed) ? [prefix, bytes] : [bytes];
}
/** Return the first possible key after all those with a prefix, which ends in an ASCII character. */
export const after = (prefix) => prefix.slice(0, -1) + String.fromCharCode(prefix.charCodeAt(prefix.length - 1) + 1);
/** Run SCAN from a `cursor`, or `from` a key on; return the next cursor and the keys. */
export async function scan(database, match, {cursor = "0", from = ""}, size, type = "") {
  const [reply] = await send([["SCAN", cursor, "MATCH", match, "COUNT", size, ...(type ? ["TYPE", type] : [])]], {database, scan_from: from});
  return good(reply);
}
/** Run one command; returns its reply, or throws it when it is an error. */
export async function ask(database, ...command) {
  const [reply] = await run([command], database);
  return good(reply);
}
export function good(reply) {
  if (reply instanceof Refused) throw reply;
  return reply;
}

/** Parse replies in RESP. Of one that is cut off, this returns the beginning. */
function parse(data) {
  let at = 0;
  const line = () => {
    const end = data.indexOf(13, at), found = packed(data.subarray(at, end));
    at = end + 2;
    return found;
  };
  const some = (size) => {
    const found = [];
    while (found.length < size && data.includes(13, at)) found.push(next());
    return found;
  };
  const next = () => {
    const kind = String.fromCharCode(data[at++]), head = line();
    switch (kind) {
      case "+": return new Status(roughly(head));
      case "-": return new Refused(roughly(head));
      case ":": return Number.isSafeInteger(Number(head)) ? Number(head) : BigInt(head);
      case "$": {
        if (head === "-1") return null;
        const found = packed(data.subarray(at, at + Number(head)));
        at += Number(head) + 2;
        return found;
      }
      case "*": return head === "-1" ? null : some(Number(head));
      default: throw new Refused("This page does not understand the answer.");
    }
  };
  return some(Infinity);
}
