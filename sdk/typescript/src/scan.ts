import { native, type Key } from "./native.js";
import { ANYTHING, type Json, type Schema } from "./schema.js";
import { rowId, stopTracking, trackWrites } from "./writes.js";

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
/** The host charges for rows that do not fit in a page, so later pages are sized by the preceding page's rows. */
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
  return readPages(table, table, schema, start, end, range);
}

export function scanIndex<T>(
  table: string,
  index: string,
  schema: Schema<T>,
  range: IndexRange,
): Generator<Row<T>, void> {
  const { equals = [], prefix, start, end } = range;
  const filter = ANYTHING.stringify({ equals, prefix, start, end });
  return readPages(table, `${table}/${index}`, schema, filter, filter, range);
}

/**
 * Iterates over a table or one of its indexes. The result is that of reading one row at a time, because a write that
 * could affect the rest of a page discards it.
 */
function* readPages<T>(
  table: string,
  source: string,
  schema: Schema<T>,
  start: Key,
  end: Key | undefined,
  { limit = Infinity, reverse = false }: Order,
): Generator<Row<T>, void> {
  const writes = trackWrites(table);
  // The write count at which each row was returned. Only in an index can a write move a row ahead of the iteration.
  const returned = source === table ? undefined : new Map<string, number>();
  let rows: unknown[], raw: Uint8Array | undefined, next: Key, offset: number, id: string;
  const truncatePage = (written: string) => {
    if (written === id) return;
    writes.listeners.delete(truncatePage);
    if (offset === rows.length || !raw) return;
    const position = positionOf(raw, offset / 2 - 1);
    next = reverse ? position : Uint8Array.of(...position, 0);
    rows.length = offset;
  };
  try {
    for (let pageRows = FIRST_PAGE_ROWS; limit >= 1;) {
      const page = native.scan(source, start, end, schema.handle, pageRows < limit ? pageRows : limit, reverse);
      if (page === undefined) return;
      // Destructuring would cost more fuel than reading a row.
      rows = page[0];
      next = page[1];
      raw = page[3];
      const fetched = rows.length / 2;
      writes.listeners.add(truncatePage);
      for (offset = 0; offset < rows.length;) {
        const key = rows[offset++] as Key;
        const document = rows[offset++] as T;
        id = typeof key === "string" ? key : rowId(key);
        if (returned) {
          if (writes.count > 0 && (writes.last.get(id) ?? 0) > (returned.get(id) ?? Infinity)) continue;
          returned.set(id, writes.count);
        }
        limit--;
        yield typeof key === "string"
          ? { key, document }
          : { key: native.fromUtf8(key, false) ?? "", keyBytes: key, document };
      }
      if (reverse) end = next;
      else start = next;
      // A loop that has written another row is likely to do so again, and would discard most of a large page.
      const isDisturbed = !writes.listeners.delete(truncatePage);
      pageRows = isDisturbed
        ? 1
        : Math.min(2 * pageRows, PAGE_ROWS_MAX, Math.floor((PAGE_BYTES * fetched) / page[2]) || 1);
    }
  } finally {
    stopTracking(table, writes);
    writes.listeners.delete(truncatePage);
  }
}

/** Returns the position of a row in a page, in which each position and each document follows its length. */
function positionOf(page: Uint8Array, row: number): Uint8Array {
  const lengths = new DataView(page.buffer);
  let at = 0;
  for (let part = 0; part < 2 * row; part++) at += 4 + lengths.getUint32(at, true);
  return page.slice(at + 4, at + 4 + lengths.getUint32(at, true));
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
