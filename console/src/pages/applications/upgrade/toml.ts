/** Conversion of TOML to the JSON that the CLI sends for it. */

import { parse, TomlError } from "smol-toml";
import { parseExact } from "../../../api/json";

/** The CLI's parser has the same limit. */
const DEPTH_MAX = 80;

/** The total number of characters that the search for a line may parse. */
const SEARCH_LENGTH_MAX = 16 << 20;

/** A TOML value that JSON cannot represent. */
class ValueError extends Error {
  constructor(
    readonly path: string[],
    problem: string,
  ) {
    super(`\`${path.join(".")}\` ${problem}`);
  }
}

function parseDocument(text: string): unknown {
  return parse(text, { integersAsBigInt: true, maxDepth: DEPTH_MAX });
}

function toJson(value: unknown, path: string[]): unknown {
  if (typeof value === "bigint") {
    if (value !== BigInt.asIntN(64, value)) {
      throw new ValueError(path, "does not fit in a signed 64-bit integer.");
    }
    return parseExact(String(value));
  }
  if (typeof value === "number") {
    if (!Number.isFinite(value)) {
      throw new ValueError(path, "is not a finite number, so JSON cannot represent it.");
    }
    // A float must keep its decimal point, because the node distinguishes 1.0 from 1.
    const text = Object.is(value, -0) ? "-0" : String(value);
    return parseExact(/[.e]/.test(text) ? text : `${text}.0`);
  }
  if (value instanceof Date) {
    throw new ValueError(path, "is a date or time, which JSON cannot represent. Put it in quotes.");
  }
  if (Array.isArray(value)) {
    return value.map((item, position) => toJson(item, [...path, String(position)]));
  }
  if (typeof value !== "object" || value === null) {
    return value;
  }
  const members = Object.entries(value);
  return Object.fromEntries(members.map(([key, member]) => [key, toJson(member, [...path, key])]));
}

/** Parses a TOML document into JSON with exact numbers. */
export function parseToml(text: string): Record<string, unknown> {
  try {
    return toJson(parseDocument(text), []) as Record<string, unknown>;
  } catch (error) {
    if (error instanceof ValueError) {
      const line = lineOf(text, error.path);
      throw line === undefined ? error : new Error(`Line ${line}: ${error.message}`, { cause: error });
    }
    if (!(error instanceof TomlError)) {
      throw error;
    }
    const reason = error.message.split("\n", 1).join().replace("Invalid TOML document: ", "");
    throw new Error(`Line ${error.line}, column ${error.column}: ${reason}.`, { cause: error });
  }
}

/** Returns the number of leading keys of `path` that exist in `value`. */
function depthOf(value: unknown, [key, ...rest]: string[]): number {
  const exists = key !== undefined && typeof value === "object" && value !== null && Object.hasOwn(value, key);
  return exists ? 1 + depthOf((value as Record<string, unknown>)[key], rest) : 0;
}

/**
 * Returns the first line of the statement that defines `path` in a valid document, or else that of the enclosing table.
 * The parser reports no positions, so this searches for the shortest prefix of the document that has the value.
 */
export function lineOf(text: string, path: string[]): number | undefined {
  const lines = text.split(/(?<=\n)/);
  let budget = SEARCH_LENGTH_MAX;
  const depthAt = (line: number): number => {
    for (let end = line; end <= lines.length && budget > 0; end++) {
      const prefix = lines.slice(0, end).join("");
      budget -= prefix.length;
      try {
        return depthOf(parseDocument(prefix), path);
      } catch {
        // The prefix ends within a statement.
      }
    }
    return 0;
  };
  const depth = depthAt(lines.length);
  let low = 1;
  let high = lines.length;
  while (low < high) {
    const middle = Math.floor((low + high) / 2);
    if (depthAt(middle) === depth) {
      high = middle;
    } else {
      low = middle + 1;
    }
  }
  return depth > 0 && budget > 0 ? low : undefined;
}
