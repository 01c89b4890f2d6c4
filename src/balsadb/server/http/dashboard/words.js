// Splits a command line into arguments, with redis-cli's quoting.

const WORD = /\s*((?:[^\s"']+)?)(?:"((?:[^"\\]|\\.)*)"(?=\s|$)|'((?:[^'\\]|\\'|\\(?!'))*)'(?=\s|$))?/ys;
const CONTROLS = {n: "\n", r: "\r", t: "\t", b: "\b", a: "\x07"};

/** Return the words of a line, or null when a quote is not closed. */
export function split(line) {
  const words = [];
  const whole = line.trim();
  let at = 0;
  while (at < whole.length) {
    WORD.lastIndex = at;
    const [all, plain, double, single] = WORD.exec(whole);
    const end = at + all.length;
    if (!all.length || (end < whole.length && !/\s/.test(whole[end]))) return null;
    words.push(plain + (double ?? "").replace(/\\(?:x([0-9a-fA-F]{2})|(.))/gs, (_, digits, one) => digits ? String.fromCharCode(parseInt(digits, 16)) : CONTROLS[one] ?? one)
      + (single ?? "").replace(/\\'/g, "'"));
    at = end;
  }
  return words;
}
