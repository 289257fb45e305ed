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

/** The size of a page in runtime/tables.c. */
const PAGE_BYTES = 32 << 10;
/** The host charges for rows that do not fit in a page, so later pages are sized by the average row so far. */
const FIRST_PAGE_ROWS = 32;
const PAGE_ROWS_MAX = 1024;

export function scanKeys<T>(table: string, schema: Schema<T>, range: KeyRange): Generator<Row<T>, void> {
  let { start = "", end } = range;
  if (range.prefix !== undefined) {
    const prefix = native.toUtf8(range.prefix);
    const after = afterPrefix(prefix);
    if (isBefore(start, prefix)) start = prefix;
    if (after !== undefined && (end === undefined || isBefore(after, end))) end = after;
  }
  return readPages(table, schema, start, end, range);
}

export function scanIndex<T>(index: string, schema: Schema<T>, range: IndexRange): Generator<Row<T>, void> {
  const { equals = [], prefix, start, end } = range;
  const filter = ANYTHING.stringify({ equals, prefix, start, end });
  return readPages(index, schema, filter, filter, range);
}

function* readPages<T>(
  source: string,
  schema: Schema<T>,
  start: Key,
  end: Key | undefined,
  order: Order,
): Generator<Row<T>, void> {
  const { limit = Infinity, reverse = false } = order;
  let [count, bytes, pageRows] = [0, 0, FIRST_PAGE_ROWS];
  while (count + 1 <= limit) {
    const page = native.scan(source, start, end, schema.handle, Math.min(pageRows, limit - count), reverse);
    if (page === undefined) return;
    const [rows, next, pageBytes] = page;
    for (let i = 0; i < rows.length; i += 2) {
      const key = rows[i] as Key;
      const document = rows[i + 1] as T;
      yield typeof key === "string"
        ? { key, document }
        : { key: native.fromUtf8(key, false) ?? "", keyBytes: key, document };
    }
    if (reverse) end = next;
    else start = next;
    count += rows.length / 2;
    bytes += pageBytes;
    pageRows = Math.max(1, Math.min(PAGE_ROWS_MAX, Math.floor((PAGE_BYTES * count) / bytes)));
  }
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
