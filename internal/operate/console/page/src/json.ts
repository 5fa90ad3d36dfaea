// JSON laid out for reading. It is never written anew from parsed values: that would round numbers, and reorder or drop keys.

const token = /"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s"{}[\],:]+/g;
const deepestIndent = 20; // or a body of nothing but brackets would grow without bounds

function isJSON(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

// indented returns JSON with one value on each line. Only white space changes. Other text is returned as it is.
export function indented(text: string): string {
  if (!isJSON(text)) return text;
  let depth = 0;
  const newLine = (step: number) => {
    depth += step;
    return `\n${"  ".repeat(Math.min(depth, deepestIndent))}`;
  };
  const spaced = (part: string) => {
    if (part === "{" || part === "[") return part + newLine(1);
    if (part === "}" || part === "]") return newLine(-1) + part;
    if (part === ",") return part + newLine(0);
    return part === ":" ? ": " : part;
  };
  return (text.match(token) ?? []).map(spaced).join("");
}
