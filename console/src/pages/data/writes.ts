/** Conditional writes of documents. They use the bulk route, because a path cannot contain the id `.` or `..`. */

import { api } from "../../api/client";
import type { Schemas } from "../../api/types";
import { cli } from "../../format/shell";
import { compact, syntaxError } from "./jsonText";
import { toHex } from "./keys";
import { DOCUMENTS } from "./source";

/** The longest document that is shown as part of a command. */
const INLINE_MAX = 2000;

export type Write = Omit<Schemas["DocumentWrite"], "document">;

export function writePermission(collection: string): string {
  return `send ${DOCUMENTS} write.${collection}`;
}

/** Returns the text of a request before and after its document. */
function envelope(write: object, hasDocument: boolean): [string, string] {
  return [`{"writes":[${JSON.stringify(write).slice(0, -1)}${hasDocument ? ',"document":' : ""}`, "}]}"];
}

/** Returns a random id that sorts by its time of creation. */
export function generateId(): string {
  return Date.now().toString(16).padStart(12, "0") + toHex(crypto.getRandomValues(new Uint8Array(8)));
}

/** Sends a write with `json` exactly as it is. */
export async function sendWrite(collection: string, write: Write, json?: string): Promise<void> {
  // Text that is not a single value could add members to the request.
  const error = json === undefined ? undefined : syntaxError(json);
  if (error !== undefined) {
    throw new Error(error);
  }
  const [before, after] = envelope(write, json !== undefined);
  await api.post("/v1/collections/{collection}/bulk", {
    path: { collection },
    headers: { "content-type": "application/json" },
    body: new Blob([before, json ?? "", after]),
  });
}

/** Returns the CLI command for a write. The CLI generates no ids, so a missing one is shown as `ID`. */
export function writeCommand(collection: string, write: Write & { permanent?: boolean }, json?: string): string {
  const isInline = json !== undefined && json.length <= INLINE_MAX && syntaxError(json) === undefined;
  const operands = [collection, write.id ?? "ID", ...(isInline ? [compact(json)] : [])];
  const flags = [
    write.how === "create" && "--if-absent",
    write.permanent === true && "--permanent",
    write.if_match?.flatMap((etag) => ["--if-match", etag]),
    write.expires_at_ms != null && ["--expires-at-ms", write.expires_at_ms],
    json !== undefined && !isInline && ["--file", "document.json"],
  ].flat();
  const words = operands.some((word) => word.startsWith("-")) ? [...flags, "--", ...operands] : [...operands, ...flags];
  return cli("collection", write.how === "delete" ? "delete" : "put", words);
}
