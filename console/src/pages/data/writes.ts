/** Conditional writes of documents. They use the bulk route, because a path cannot contain the id `.` or `..`. */

import { api } from "../../api/client";
import type { Schemas } from "../../api/types";
import { cli, shellCommand } from "../../format/shell";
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

export function writeCommand(collection: string, write: Write, json?: string): string {
  const [before, after] = envelope({ collection, ...write }, json !== undefined);
  if (json === undefined || (json.length <= INLINE_MAX && syntaxError(json) === undefined)) {
    return cli("send", DOCUMENTS, "write", before + compact(json ?? "") + after);
  }
  const parts = [shellCommand("printf", "%s", before), "cat document.json", shellCommand("printf", "%s", after)];
  return `{ ${parts.join("; ")}; } | ${cli("send", DOCUMENTS, "write", "--bytes", "-")}`;
}
