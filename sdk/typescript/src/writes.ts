// Tracks the writes to the tables that the current call is scanning.
import { native, type Key } from "./native.js";

interface Writes {
  /** The number of unfinished iterations. */
  iterations: number;
  count: number;
  /** The value of `count` after the last write to each row, by key or `rowId`. */
  readonly last: Map<string, number>;
  /** The functions to call before a row is written. */
  readonly listeners: Set<(id: string) => void>;
}

let tables: Map<string, Writes> | undefined;

/** Returns the string with the same bytes, or a unique string that is not a valid key if the bytes are not UTF-8. */
export function rowId(key: Uint8Array): string {
  return native.fromUtf8(key, true) ?? `\ud800${key.join()}`;
}

export function trackWrites(table: string): Writes {
  tables ??= new Map();
  const writes = tables.get(table) ?? { iterations: 0, count: 0, last: new Map(), listeners: new Set() };
  tables.set(table, writes);
  writes.iterations++;
  return writes;
}

export function stopTracking(table: string, writes: Writes): void {
  if (--writes.iterations === 0) tables?.delete(table);
}

/** With `forEach`, this costs much less fuel than an iterator or a closure. */
function notify(this: string, listener: (id: string) => void): void {
  listener(this);
}

export function beforeWrite(table: string, key: Key): void {
  const writes = tables?.get(table);
  if (writes === undefined) return;
  const id = typeof key === "string" ? key : rowId(key);
  if (writes.listeners.size > 0) writes.listeners.forEach(notify, id);
  writes.last.set(id, ++writes.count);
}
