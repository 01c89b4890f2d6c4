// Formats and minifies JSON token by token, so that numbers and strings stay exactly as written.

const DEPTH_MAX = 50;
const TOKENS = /"(?:[^"\\]|\\.)*"|[{}[\],:]|[^\s{}[\],:"]+/g;

/** Return the tokens of an object or array, or null when a text is neither. */
function tokensOf(text) {
  if (!/^\s*[{[]/.test(text)) return null;
  try {
    JSON.parse(text);
  } catch {
    return null;
  }
  return text.match(TOKENS);
}

/** Return JSON without blanks between its tokens, or null when it is none. */
export const packJson = (text) => tokensOf(text)?.join("") ?? null;

/** Return JSON with one element a line, or null when it is none, or nested so deeply that it only gets longer. */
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
