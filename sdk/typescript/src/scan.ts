import { native, type Key } from "./native.js";
import { ANYTHING, type Json, type Schema } from "./schema.js";

export interface Row<T> {
  /** The key as text. If the key is not UTF-8, its invalid bytes are replaced. */
  key: string;
  /** The exact key. It is present only if the key is not UTF-8. */
  keyBytes?: Uint8Array;
  document: T;
}

interface Order {
  /** The maximum number of rows. */
  limit?: number | undefined;
  reverse?: boolean | undefined;
}

/** A range of keys, which are ordered by their bytes. */
export interface KeyRange extends Order {
  /** The inclusive lower bound. */
  start?: Key | undefined;
  /** The exclusive upper bound. */
  end?: Key | undefined;
  /** Selects the keys that start with this prefix, and are also within `start` and `end`. */
  prefix?: Key | undefined;
}

/** A range of an index. `prefix`, `start` and `end` restrict the first field that `equals` does not cover. */
export interface IndexRange extends Order {
  /** The values of the leading fields. */
  equals?: Json[] | undefined;
  prefix?: string | undefined;
  /** The inclusive lower bound. */
  start?: Json | undefined;
  /** The exclusive upper bound. */
  end?: Json | undefined;
}

export function scanKeys<T>(table: string, schema: Schema<T>, range: KeyRange): Generator<Row<T>, void> {
  let { start = "", end } = range;
  if (range.prefix !== undefined) {
    const prefix = native.toUtf8(range.prefix);
    const after = afterPrefix(prefix);
    if (isBefore(start, prefix)) start = prefix;
    if (after !== undefined && (end === undefined || isBefore(after, end))) end = after;
  }
  return readRows(table, schema, start, end, range);
}

export function scanIndex<T>(
  table: string,
  index: string,
  schema: Schema<T>,
  range: IndexRange,
): Generator<Row<T>, void> {
  const { equals = [], prefix, start, end } = range;
  const filter = ANYTHING.stringify({ equals, prefix, start, end });
  return readRows(`${table}/${index}`, schema, filter, filter, range);
}

/** Iterates over a table or one of its indexes. runtime/cursor.c reads the pages, and accounts for writes. */
function* readRows<T>(
  source: string,
  { handle }: Schema<T>,
  start: Key,
  end: Key | undefined,
  { limit = Infinity, reverse = false }: Order,
): Generator<Row<T>, void> {
  if (!(limit >= 1)) return;
  const { nextRow } = native;
  const cursor = native.openCursor(source, start, end, limit, reverse, handle);
  let row;
  while ((row = nextRow(cursor))) yield row as Row<T>;
}

/** Returns the smallest key that is greater than all keys with the prefix, if there is one. */
function afterPrefix(prefix: Uint8Array): Uint8Array | undefined {
  let length = prefix.length;
  while (prefix[length - 1] === 0xff) length--;
  return length === 0 ? undefined : prefix.slice(0, length).map((byte, i) => (i === length - 1 ? byte + 1 : byte));
}

function isBefore(one: Key, other: Key): boolean {
  const [left, right] = [native.toUtf8(one), native.toUtf8(other)];
  const differs = left.findIndex((byte, i) => byte !== right[i]);
  return differs < 0 ? left.length < right.length : (left[differs] ?? 0) < (right[differs] ?? -1);
}
