/** Polls the visible page, and records what changed. */

import { useQuery, type UseQueryResult } from "@tanstack/react-query";
import { members } from "./jsonText";
import { keyOfText } from "./keys";
import { readKey, readPage, whileAllowed, type Row, type RowPage, type Scan } from "./rows";
import type { Source } from "./source";

/** The number of fields that are read from each document. The table shows fewer. */
const FIELDS_MAX = 40;
const HIGHLIGHT_MS = 5000;

export interface LiveRow extends Row {
  /** The first top-level fields as JSON text, if the document is an object. */
  fields?: Map<string, string>;
  /** The most recent change, while it is highlighted. `fields` is absent for a new row. */
  change?: { atMs: number; fields?: Set<string> };
}

export interface LivePage extends RowPage {
  rows: LiveRow[];
}

function compare(row: Row, before: LiveRow | undefined, atMs: number): LiveRow {
  if (before && before.json === row.json && before.base64 === row.base64 && before.meta?.etag === row.meta?.etag) {
    const isRecent = before.change !== undefined && atMs - before.change.atMs < HIGHLIGHT_MS;
    return { ...row, fields: before.fields, change: isRecent ? before.change : undefined };
  }
  const fields = members(row.json ?? "", FIELDS_MAX);
  const names = [...(fields?.keys() ?? []), ...(before?.fields?.keys() ?? [])];
  const changed = names.filter((name) => fields?.get(name) !== before?.fields?.get(name));
  return { ...row, fields, change: { atMs, fields: before && new Set(changed) } };
}

export function useLivePage(source: Source, scan: Scan, isPaused: boolean): UseQueryResult<LivePage> {
  return useQuery<LivePage>({
    queryKey: ["data", "page", source.app, source.table, source.rules !== undefined, scan],
    queryFn: async ({ client, queryKey, signal }) => {
      const page = await (scan.index === undefined && scan.equals !== undefined
        ? readKey(source, keyOfText(scan.equals), signal)
        : readPage(source, scan, signal));
      const previous = client.getQueryData<LivePage>(queryKey);
      const before = new Map(previous?.rows.map((row) => [row.key.hex, row]));
      const rows = page.rows.map((row) => compare(row, before.get(row.key.hex), performance.now()));
      return { ...page, rows: previous ? rows : rows.map((row) => ({ ...row, change: undefined })) };
    },
    refetchInterval: isPaused ? false : whileAllowed,
    refetchOnWindowFocus: !isPaused,
    // A page can have several megabytes, so only the visible one is retained.
    gcTime: 0,
  });
}
