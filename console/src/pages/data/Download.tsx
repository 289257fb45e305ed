import { useMutation } from "@tanstack/react-query";
import { Download as DownloadIcon } from "lucide-react";
import type { ReactNode } from "react";
import { send } from "../../api/client";
import { Button, ErrorNotice } from "../../components";
import { keyLabel, keyParameter, type Key } from "./keys";
import type { Row } from "./rows";
import type { Source } from "./source";

const TIMEOUT_MS = 300_000;
/** The time that the browser has to start saving a file. */
const URL_LIFETIME_MS = 10_000;

export async function readFile({ table }: Source, { key, meta }: Row): Promise<ArrayBuffer> {
  const request = { path: { collection: table, id: keyParameter(key) }, query: { version: meta?.version } };
  return (await send("get", "/v1/collections/{collection}/documents/{id}", { ...request, timeoutMs: TIMEOUT_MS })).body;
}

export async function readBlob({ app, table }: Source, key: Key, field: string): Promise<ArrayBuffer> {
  const request = { path: { app, table, key: keyParameter(key), field }, timeoutMs: TIMEOUT_MS };
  return (await send("get", "/v1/apps/{app}/tables/{table}/rows/{key}/blobs/{field}", request)).body;
}

function save(content: BlobPart, name: string): void {
  const link = document.createElement("a");
  // A blob: URL has the console's origin. With its stored media type, a file could run as a page there.
  link.href = URL.createObjectURL(new Blob([content], { type: "application/octet-stream" }));
  link.download = name;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), URL_LIFETIME_MS);
}

interface DownloadProps {
  label: string;
  accessibleLabel?: string;
  /** The key that names the file. */
  rowKey: Key;
  suffix?: string;
  read: () => BlobPart | Promise<BlobPart>;
}

/** A button that saves content to a file. The content is never displayed or opened. */
export function Download({ label, accessibleLabel, rowKey, suffix = "", read }: DownloadProps): ReactNode {
  const name = keyLabel(rowKey).slice(-100).replace(/^\.+/, "") || "download";
  const download = useMutation({ mutationFn: async () => save(await read(), name + suffix) });
  return (
    <>
      <Button
        small
        icon={DownloadIcon}
        aria-label={accessibleLabel}
        disabled={download.isPending}
        onClick={() => download.mutate()}
      >
        {label}
      </Button>
      {download.error && <ErrorNotice error={download.error} title="The download failed." />}
    </>
  );
}
