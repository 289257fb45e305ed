/**
 * Operations on the text of valid JSON. Parsing a document and writing it again would reorder numeric keys, merge
 * duplicate keys and rewrite escapes, so documents stay text from the response to the editor and back.
 */

import { parseJson } from "../../api/json";

/** Limits the size of the indented text of a deeply nested document. */
const INDENT_DEPTH_MAX = 32;

/** Calls `visit` with the position of each bracket, comma and colon outside strings, until it returns false. */
function scan(text: string, visit: (mark: string, position: number) => boolean): void {
  for (let position = 0; position < text.length; position++) {
    const character = text.charAt(position);
    if (character === '"') {
      for (position++; position < text.length && text.charAt(position) !== '"'; position++) {
        position += text.charAt(position) === "\\" ? 1 : 0;
      }
    } else if ("{}[],:".includes(character) && !visit(character, position)) {
      return;
    }
  }
}

/** Returns the first members of an object, or elements of an array, as text. Elements have an empty name. */
function children(text: string, limit = Infinity): [name: string, value: string][] {
  const found: [string, string][] = [];
  let [depth, start, name] = [0, 0, ""];
  scan(text, (mark, position) => {
    if (mark === "{" || mark === "[") {
      start = ++depth === 1 ? position + 1 : start;
      return true;
    }
    if (depth === 1) {
      const part = text.slice(start, position).trim();
      start = position + 1;
      if (mark === ":") {
        name = parseJson(part) as string;
      } else if (part !== "") {
        found.push([name, part]);
      }
    }
    depth -= mark === "}" || mark === "]" ? 1 : 0;
    return found.length < limit;
  });
  return found;
}

/** Returns the first members of an object, or `undefined` for any other value. */
export function members(text: string, limit?: number): Map<string, string> | undefined {
  return text.trimStart().startsWith("{") ? new Map(children(text, limit)) : undefined;
}

export function elements(text: string): string[] {
  return children(text).map(([, value]) => value);
}

function layOut(text: string, lineBreak: (depth: number) => string, colon: string): string {
  const parts: string[] = [];
  let [depth, start, wasOpening] = [0, 0, false];
  scan(text, (mark, position) => {
    const scalar = text.slice(start, position).trim();
    const isOpening = mark === "{" || mark === "[";
    const isClosing = mark === "}" || mark === "]";
    const isEmpty = wasOpening && isClosing && scalar === "";
    parts.push(wasOpening && !isEmpty ? lineBreak(depth) : "", scalar);
    depth += Number(isOpening) - Number(isClosing);
    parts.push(isClosing && !isEmpty ? lineBreak(depth) : "", mark === ":" ? colon : mark);
    parts.push(mark === "," ? lineBreak(depth) : "");
    [start, wasOpening] = [position + 1, isOpening];
    return true;
  });
  return parts.join("") + text.slice(start).trim();
}

/** Puts each member and element on its own line. Only whitespace between tokens changes. */
export function indent(text: string): string {
  return layOut(text, (depth) => `\n${"  ".repeat(Math.min(depth, INDENT_DEPTH_MAX))}`, ": ");
}

/** Removes the whitespace between tokens. */
export function compact(text: string): string {
  return layOut(text, () => "", ":");
}

/** Returns the reason why `text` is not a single JSON value, if it is not. */
export function syntaxError(text: string): string | undefined {
  try {
    // eslint-disable-next-line no-restricted-syntax -- The result is unused, and exact parsing is too slow for each keystroke.
    JSON.parse(text);
    return undefined;
  } catch (error) {
    return `This is not valid JSON. ${error instanceof Error ? error.message : ""}`;
  }
}
