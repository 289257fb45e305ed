/** The part of a table that the URL selects. */

import { cli } from "../../format/shell";
import { keyLabel, keyParameter, successor, type Key } from "./keys";
import { readPage, type Scan } from "./rows";
import type { Source } from "./source";

export const PAGE_SIZES = [25, 50, 100, 250];
const PAGE_SIZE_DEFAULT = 50;

export function scanOfSearch(search: URLSearchParams): Scan {
  const text = (name: string): string | undefined => search.get(name) || undefined;
  return {
    index: text("index"),
    equals: text("equals"),
    prefix: text("prefix"),
    start: text("start"),
    end: text("end"),
    filter: text("filter"),
    reverse: search.has("reverse"),
    cursor: text("cursor"),
    limit: PAGE_SIZES.find((size) => String(size) === search.get("limit")) ?? PAGE_SIZE_DEFAULT,
  };
}

/** Returns a query string with some parameters replaced. It omits those that are empty or false. */
export function withParameters(
  search: URLSearchParams,
  changes: Record<string, string | boolean | undefined>,
): URLSearchParams {
  const changed = new URLSearchParams(search);
  for (const [name, value] of Object.entries(changes)) {
    if (value) {
      changed.set(name, String(value));
    } else {
      changed.delete(name);
    }
  }
  return changed;
}

export function isFiltered({ equals, prefix, start, end, filter }: Scan): boolean {
  return (equals ?? prefix ?? start ?? end ?? filter) !== undefined;
}

/**
 * Returns the command that prints the page whose first key is `first`. The CLI has no cursors, so if `--start` cannot
 * select a later page, the command prints all pages.
 */
export function scanCommand(
  { app, table, rules }: Pick<Source, "app" | "table" | "rules">,
  scan: Scan,
  first?: Key,
): string {
  if (scan.index === undefined && scan.equals !== undefined) {
    return getCommand({ app, table }, scan.equals);
  }
  const isFirstPage = scan.cursor === undefined;
  const isInKeyOrder = scan.index === undefined && !scan.reverse;
  const start = !isFirstPage && isInKeyOrder && first && keyLabel(first) === first.text ? first.text : undefined;
  const bounds = { ...scan, start: start ?? scan.start };
  const names = ["index", "equals", "prefix", "start", "end"] as const;
  // With `=`, a value can start with a hyphen.
  const flags = names.map((name) => bounds[name] !== undefined && `--${name}=${bounds[name]}`);
  const extent = isFirstPage || start !== undefined ? ["--limit", String(scan.limit)] : "--all";
  const subject =
    scan.filter === undefined
      ? ["scan", app, table]
      : rules
        ? ["collection", "find", table, scan.filter]
        : ["scan", app, table, "--filter", scan.filter];
  return cli(subject, flags, scan.reverse && "--reverse", extent);
}

export function getCommand({ app, table }: Pick<Source, "app" | "table">, key: string, ...flags: string[]): string {
  return cli("get", app, table, flags, key.startsWith("-") && "--", key);
}

/**
 * Returns the cursor of the page that precedes the key `first` in a scan in key order, or `undefined` if that is the
 * first page. Cursors lead in only one direction, so it reads backward to the row before that page.
 */
export async function cursorBefore(source: Source, scan: Scan, first: Key): Promise<string | undefined> {
  const { reverse, limit } = scan;
  const bounds = { ...scan, cursor: undefined };
  const before = reverse ? { start: keyParameter(successor(first)) } : { end: keyParameter(first) };
  const { rows, next } = await readPage(source, { ...bounds, ...before, reverse: !reverse, limit: limit + 1 });
  const boundary = rows.at(-1)?.key;
  if (!boundary || (rows.length <= limit && next === undefined)) {
    return undefined;
  }
  const from = reverse ? { end: keyParameter(successor(boundary)) } : { start: keyParameter(boundary) };
  return (await readPage(source, { ...bounds, ...from, limit: 1 })).next;
}
