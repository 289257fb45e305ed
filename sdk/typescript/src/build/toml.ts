// Writes the subset of TOML that manifests need.
import { numberText } from "./json.js";

type Table = Record<string, unknown>;

function key(name: string): string {
  return /^[\w-]+$/.test(name) ? name : inline(name);
}

function defined(table: object): [string, unknown][] {
  return Object.entries(table).filter(([, value]) => value !== undefined);
}

/** Returns whether TOML can represent a JSON value. It has no null, and its integers have 64 bits. */
export function fitsToml(value: unknown): boolean {
  if (typeof value === "bigint") return BigInt.asIntN(64, value) === value;
  return value !== null && (typeof value !== "object" || Object.values(value).every(fitsToml));
}

function inline(value: unknown): string {
  if (typeof value === "string") return JSON.stringify(value).replaceAll("\x7f", "\\u007f");
  if (typeof value === "number") return numberText(value);
  if (Array.isArray(value)) return `[${value.map(inline).join(", ")}]`;
  if (typeof value !== "object" || value === null) return String(value);
  const fields = defined(value).map(([name, field]) => `${key(name)} = ${inline(field)}`);
  return `{ ${fields.join(", ")} }`;
}

/** A list that is written as an array of tables, such as `[[commands]]`. */
export class Sections {
  readonly tables: Table[];

  constructor(tables: object[]) {
    this.tables = tables as Table[];
  }
}

/** Returns a table as TOML, without its `undefined` fields. `path` is the table's name, followed by a dot. */
export function toToml(table: Table, path = ""): string {
  let [fields, sections] = ["", ""];
  for (const [name, value] of defined(table)) {
    if (value instanceof Sections) {
      for (const inner of value.tables) sections += `\n[[${path}${name}]]\n${toToml(inner, `${path}${name}.`)}`;
    } else {
      fields += `${key(name)} = ${inline(value)}\n`;
    }
  }
  return fields + sections;
}
