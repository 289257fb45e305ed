/** Conversion of TOML to the JSON that the CLI sends for it. */

import { parse, TomlError } from "smol-toml";
import { parseExact } from "../../../api/json";

/** The CLI's parser has the same limit. */
const DEPTH_MAX = 80;

function toJson(value: unknown, path: string): unknown {
  if (typeof value === "bigint") {
    if (value !== BigInt.asIntN(64, value)) {
      throw new Error(`\`${path}\` does not fit in a signed 64-bit integer.`);
    }
    return parseExact(String(value));
  }
  if (typeof value === "number") {
    if (!Number.isFinite(value)) {
      throw new Error(`\`${path}\` is not a finite number, so JSON cannot represent it.`);
    }
    // A float must keep its decimal point, because the node distinguishes 1.0 from 1.
    const text = Object.is(value, -0) ? "-0" : String(value);
    return parseExact(/[.e]/.test(text) ? text : `${text}.0`);
  }
  if (value instanceof Date) {
    throw new Error(`\`${path}\` is a date or time, which JSON cannot represent. Put it in quotes.`);
  }
  if (Array.isArray(value)) {
    return value.map((item, position) => toJson(item, `${path}[${position}]`));
  }
  if (typeof value !== "object" || value === null) {
    return value;
  }
  const members = Object.entries(value);
  return Object.fromEntries(members.map(([key, member]) => [key, toJson(member, path ? `${path}.${key}` : key)]));
}

/** Parses a TOML document into JSON with exact numbers. */
export function parseToml(text: string): Record<string, unknown> {
  try {
    return toJson(parse(text, { integersAsBigInt: true, maxDepth: DEPTH_MAX }), "") as Record<string, unknown>;
  } catch (error) {
    if (!(error instanceof TomlError)) {
      throw error;
    }
    const reason = error.message.split("\n", 1).join().replace("Invalid TOML document: ", "");
    throw new Error(`Line ${error.line}, column ${error.column}: ${reason}.`, { cause: error });
  }
}
