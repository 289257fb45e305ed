// Indexes of in-memory tables. Every lookup sorts all rows, which is slow but simple.
import { isDeepStrictEqual } from "node:util";

import { Trap } from "../build/instance.js";
import { parseJson, stringifyJson } from "../build/json.js";
import type { Index } from "../table.js";
import type { StoredRow } from "./store.js";
import { fieldsOf } from "./values.js";

interface Position {
  values: unknown[];
  key: Buffer;
}

interface Filter {
  equals: unknown[];
  prefix?: string;
  start?: unknown;
  end?: unknown;
}

const STRING_BYTES_MAX = 1024;

/** Returns the group of a value in the sort order of docs/guides/indexes.md. */
function rank(value: unknown): number {
  if (value === null) return 0;
  if (typeof value === "boolean") return value ? 2 : 1;
  if (typeof value === "number" || typeof value === "bigint") return 3;
  return typeof value === "string" && Buffer.byteLength(value) <= STRING_BYTES_MAX ? 4 : 5;
}

function compare(one: unknown, other: unknown): number {
  if (rank(one) !== rank(other)) return rank(one) - rank(other);
  if (rank(one) === 3) return Number((one as number) > (other as number)) - Number((one as number) < (other as number));
  return rank(one) === 4 ? Buffer.compare(Buffer.from(one as string), Buffer.from(other as string)) : 0;
}

function comparePositions(one: Position, other: Position): number {
  const orders = one.values.map((value, field) => compare(value, other.values[field]));
  return orders.find((order) => order !== 0) ?? Buffer.compare(one.key, other.key);
}

/** Returns the values at a path, in which `*` selects every element of an array. */
function select(value: unknown, [step, ...rest]: string[]): unknown[] {
  if (step === undefined) return [value];
  if (step === "*" && Array.isArray(value)) return value.flatMap((element) => select(element, rest));
  const name = step.replaceAll("~1", "/").replaceAll("~0", "~");
  const has = typeof value === "object" && value !== null && Object.hasOwn(value, name);
  return has ? select((value as Record<string, unknown>)[name], rest) : [];
}

/** Returns the indexed values of each of a row's entries. A row has several if an array's elements are indexed. */
function entriesOf(index: Index, document: Buffer): unknown[][] {
  const fields = fieldsOf(document);
  let entries: unknown[][] = [[]];
  for (const pointer of index.fields) {
    const selected = select(fields, pointer.replace(/^\//, "").split("/"));
    const distinct = selected.filter((value, at) => selected.findIndex((other) => compare(value, other) === 0) === at);
    entries = entries.flatMap((entry) => (distinct.length > 0 ? distinct : [null]).map((value) => [...entry, value]));
  }
  return entries;
}

function matches({ equals, prefix, start, end }: Filter, values: unknown[]): boolean {
  const next = values[equals.length] ?? null;
  // A bound selects only values of its own type.
  const type = (value: unknown) => (typeof value === "boolean" ? 1 : rank(value));
  return (
    equals.every((value, field) => compare(value, values[field]) === 0) &&
    (prefix === undefined || (typeof next === "string" && next.startsWith(prefix))) &&
    (start === undefined || (type(start) === type(next) && compare(next, start) >= 0)) &&
    (end === undefined || (type(end) === type(next) && compare(next, end) < 0))
  );
}

function filterOf(bound: Buffer): Filter | undefined {
  return bound.toString("latin1", 0, 1) === "{" ? (parseJson(bound.toString()) as Filter) : undefined;
}

function checkFilter({ fields }: Index, { equals, prefix, start, end }: Filter): void {
  const count = equals.length + Number([prefix, start, end].some((bound) => bound !== undefined));
  if (count > fields.length) throw new Trap(`the range restricts ${count} fields, but the index has ${fields.length}`);
}

/** Returns whether a row satisfies a bound, which is a filter or a position that an earlier scan has returned. */
function isWithin(row: Position, bound: Buffer, isEnd: boolean): boolean {
  const filter = filterOf(bound);
  if (filter) return matches(filter, row.values);
  const keyStart = 2 + bound.readUInt16BE();
  const values = parseJson(bound.toString("utf8", 2, keyStart)) as unknown[];
  return comparePositions(row, { values, key: bound.subarray(keyStart) }) < 0 === isEnd;
}

/** Returns the rows between two bounds in index order, each with its position in place of its key. */
export function scanIndex(index: Index, rows: StoredRow[], start: Buffer, end: Buffer): StoredRow[] {
  const filter = filterOf(start);
  if (filter) checkFilter(index, filter);
  return rows
    .flatMap((row) => entriesOf(index, row.document).map((values) => ({ ...row, values })))
    .filter((row) => isWithin(row, start, false) && isWithin(row, end, true))
    .sort(comparePositions)
    .map(({ key, document, values }) => {
      const encoded = Buffer.from(stringifyJson(values.map((value) => (rank(value) === 5 ? [] : value))));
      return { key: Buffer.concat([Uint8Array.of(encoded.length >> 8, encoded.length), encoded, key]), document };
    });
}

/** Returns whether two rows have the same values, none of which is null. */
export function hasDuplicate(index: Index, rows: StoredRow[]): boolean {
  const complete = rows
    .flatMap(({ document }) => entriesOf(index, document))
    .filter((values) => !values.includes(null));
  return complete.some((values, position) =>
    complete.slice(0, position).some((other) => isDeepStrictEqual(values, other)),
  );
}
