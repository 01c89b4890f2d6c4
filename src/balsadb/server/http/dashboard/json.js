// Formats JSON token by token, so that numbers and strings stay exactly as written.

const DEPTH_MAX = 50;
const TOKENS = /"(?:[^"\\]|\\.)*"|[{}[\],:]|[^\s{}[\],:"]+/g;

/** Return the tokens of an object or array, or null if the text is neither. */
function tokensOf(text) {
  if (!/^\s*[{[]/.test(text)) return null;
  try {
    JSON.parse(text);
  } catch {
    return null;
  }
  return text.match(TOKENS);
}

/** Return the JSON pretty-printed, or null if it is not an object or array, or is nested too deeply. */
export function layOut(text) {
  const tokens = tokensOf(text);
  if (tokens === null) return null;
  let depth = 0, laid = "";
  const newLine = () => { laid += "\n" + "  ".repeat(depth); };
  for (const [place, token] of tokens.entries()) {
    const before = tokens[place - 1];
    if (depth > DEPTH_MAX) return null;
    if ((token === "}" || token === "]") && (depth--, before !== "{" && before !== "[")) newLine();
    laid += token;
    if (token === ":") laid += " ";
    if (token === "{" || token === "[") depth++;
    if (token === "," || ((token === "{" || token === "[") && tokens[place + 1] !== "}" && tokens[place + 1] !== "]")) newLine();
  }
  return laid;
}
