// Tracks the writes to the tables that the current call has scanned.
import { native, type Key } from "./native.js";

interface Writes {
  count: number;
  /** The value of `count` after the last write to each row, by `rowId`. */
  readonly last: Map<string, number>;
  /** The functions to call before a row is written. */
  readonly listeners: Set<(id: string) => void>;
}

let tables: Map<string, Writes> | undefined;

/** Returns the same string for both forms of a key. No key in UTF-8 has an unpaired surrogate. */
export function rowId(key: Key): string {
  return typeof key === "string" ? key : (native.fromUtf8(key, true) ?? `\ud800${key.join()}`);
}

export function trackWrites(table: string): Writes {
  tables ??= new Map();
  const writes = tables.get(table) ?? { count: 0, last: new Map(), listeners: new Set() };
  tables.set(table, writes);
  return writes;
}

export function beforeWrite(table: string, key: Key): void {
  const writes = tables?.get(table);
  if (writes === undefined) return;
  const id = rowId(key);
  if (writes.listeners.size > 0) for (const listener of writes.listeners) listener(id);
  writes.last.set(id, ++writes.count);
}
