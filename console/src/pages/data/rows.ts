/** Reads of rows and documents, in one form for tables and collections. */

import { send, type RawResponse } from "../../api/client";
import { hasCode } from "../../api/error";
import { parseJson } from "../../api/json";
import type { Schemas } from "../../api/types";
import { elements, members } from "./jsonText";
import { fromBase64, keyOfBytes, keyOfText, keyParameter, type Key } from "./keys";
import type { Source } from "./source";

const POLL_MS = 2000;
/** The average rate at which polling may transfer data. Pages of large documents are polled less often. */
const POLL_BYTES_PER_MS = 150;

export interface Row {
  key: Key;
  /** The document's exact text, if it is JSON. */
  json?: string;
  /** The document, if it is neither JSON nor empty. */
  base64?: string;
  /** The metadata of a document in a collection. */
  meta?: Omit<Schemas["Document"], "document">;
}

export interface RowPage {
  rows: Row[];
  /** The log index that the page reflects. */
  index: number;
  /** The cursor of the next page. */
  next?: string;
  /** The size of the response. */
  bytes: number;
}

export interface Scan {
  index?: string;
  equals?: string;
  prefix?: string;
  start?: string;
  end?: string;
  /** Conditions on fields, as JSON. */
  filter?: string;
  reverse?: boolean;
  cursor?: string;
  limit: number;
}

/** Parses the members of an object, except for `opaque`, which it returns as text. */
function parseExcept<T>(text: string, opaque: string): [T, string | undefined] {
  const all = members(text) ?? new Map<string, string>();
  const others = [...all].filter(([name]) => name !== opaque);
  return [Object.fromEntries(others.map(([name, value]) => [name, parseJson(value)])) as T, all.get(opaque)];
}

function parseRow(text: string): Row {
  const [row, json] = parseExcept<Schemas["Row"]>(text, "document");
  const key = row.key_base64 == null ? keyOfText(row.key ?? "") : keyOfBytes(fromBase64(row.key_base64));
  return { key, json, base64: row.document_base64 ?? undefined };
}

function parseDocument(text: string): Row {
  const [meta, json] = parseExcept<Schemas["Document"]>(text, "document");
  return { key: keyOfText(meta.id), json: meta.value ? undefined : json, meta };
}

function parsePage(response: RawResponse, list: "rows" | "documents"): RowPage {
  const [page, items = "[]"] = parseExcept<Schemas["Rows"]>(response.text(), list);
  const rows = elements(items).map(list === "rows" ? parseRow : parseDocument);
  return { rows, index: page.index, next: page.next ?? undefined, bytes: response.body.byteLength };
}

export async function readPage(source: Source, { index, ...query }: Scan, signal?: AbortSignal): Promise<RowPage> {
  const { app, table } = source;
  if (source.rules) {
    const request = { path: { collection: table }, query: { ...query, by: index }, signal };
    return parsePage(await send("get", "/v1/collections/{collection}/documents", request), "documents");
  }
  const response = await (index === undefined
    ? send("get", "/v1/apps/{app}/tables/{table}/rows", { path: { app, table }, query, signal })
    : send("get", "/v1/apps/{app}/tables/{table}/indexes/{index}/rows", {
        path: { app, table, index },
        query,
        signal,
      }));
  return parsePage(response, "rows");
}

/** Returns a page with the row of `key`, or an empty one. It scans, because a path cannot contain the key `.` or `..`. */
export async function readKey(source: Source, key: Key, signal?: AbortSignal): Promise<RowPage> {
  const page = await readPage(source, { prefix: keyParameter(key), limit: 1 }, signal);
  return { ...page, rows: page.rows.filter((row) => row.key.hex === key.hex), next: undefined };
}

/** Reads a page of a document's versions, newest first. The first page starts with the current version. */
export async function readVersions(
  path: { collection: string; id: string },
  query: { limit: number; cursor?: string },
  signal: AbortSignal,
): Promise<Pick<RowPage, "rows" | "next">> {
  try {
    const response = await send("get", "/v1/collections/{collection}/documents/{id}/versions", { path, query, signal });
    return parsePage(response, "documents");
  } catch (error) {
    if (hasCode(error, "row_not_found")) {
      return { rows: [] };
    }
    throw error;
  }
}

export function pollInterval(page: RowPage | undefined): number {
  return Math.max(POLL_MS, (page?.bytes ?? 0) / POLL_BYTES_PER_MS);
}

/** Returns a `refetchInterval` for a query of a page. It stops after a rejection, which the node would record. */
export function whileAllowed({ state }: { state: { data?: RowPage; error: Error | null } }): number | false {
  return hasCode(state.error, "unauthenticated", "permission_denied") ? false : pollInterval(state.data);
}
