import { useMemo, type ReactNode } from "react";
import { isJsonObject, parseJson } from "../../api/json";
import { Card, Cli, CopyButton, Empty, Facts, Table } from "../../components";
import { highlightJson } from "../../components/Json";
import { formatBytes, formatCount } from "../../format";
import { Download, readBlob, readFile } from "./Download";
import { indent } from "./jsonText";
import { fromBase64, toHex } from "./keys";
import type { Row } from "./rows";
import { getCommand } from "./scan";
import { isInternal, type Source } from "./source";

/** The number of characters that are displayed. The browser takes seconds to lay out a megabyte of text. */
const SHOWN_MAX = 100_000;
const DUMP_BYTES_MAX = 1024;
const BLOBS_MAX = 50;

interface RowProps {
  source: Source;
  row: Row;
}

interface BlobReference {
  pointer: string;
  media: string;
  bytes: number;
}

function findBlobs(json: string): BlobReference[] {
  const found: BlobReference[] = [];
  const pending: [string, unknown][] = json.includes('"upload"') ? [["", parseJson(json)]] : [];
  for (const [pointer, value] of pending) {
    if (isJsonObject(value) && typeof value.upload === "string" && typeof value.pieces === "number") {
      found.push({ pointer, media: typeof value.media === "string" ? value.media : "", bytes: value.bytes as number });
    } else if (isJsonObject(value) || Array.isArray(value)) {
      for (const [name, child] of Object.entries(value)) {
        pending.push([`${pointer}/${name.replaceAll("~", "~0").replaceAll("/", "~1")}`, child]);
      }
    }
  }
  // The API addresses a blob by a field, so it cannot serve a document that is itself a reference.
  return found.filter(({ pointer }) => pointer !== "").slice(0, BLOBS_MAX);
}

function Blobs({ source, row, json }: RowProps & { json: string }): ReactNode {
  const blobs = useMemo(() => findBlobs(json), [json]);
  if (blobs.length === 0) {
    return null;
  }
  const download = ({ pointer }: BlobReference): ReactNode => (
    <Download
      label="Download"
      accessibleLabel={`Download ${pointer}`}
      rowKey={row.key}
      suffix={pointer.replaceAll("/", "-")}
      read={() => readBlob(source, row.key, pointer)}
    />
  );
  return (
    <Card title="Blobs" flush>
      <Table
        label="Blobs"
        rows={blobs}
        rowKey={(blob) => blob.pointer}
        columns={[
          { header: "Field", cell: (blob) => <code>{blob.pointer}</code> },
          { header: "Content type", cell: (blob) => blob.media },
          { header: "Size", kind: "number", cell: (blob) => formatBytes(blob.bytes) },
          { header: "Actions", kind: "actions", cell: download },
        ]}
      />
    </Card>
  );
}

function JsonDocument({ row, json }: { row: Row; json: string }): ReactNode {
  const [content, isPartial] = useMemo(() => {
    const text = indent(json);
    return [highlightJson(text.slice(0, SHOWN_MAX)), text.length > SHOWN_MAX];
  }, [json]);
  return (
    <Card
      title="Document"
      description={isPartial && `The first ${formatCount(SHOWN_MAX)} characters. Download the document to see all.`}
      actions={
        <>
          <CopyButton text={json} label="Copy document" />
          <Download label="Download" rowKey={row.key} suffix=".json" read={() => json} />
        </>
      }
    >
      <pre className="code-block" tabIndex={0}>
        {content}
      </pre>
    </Card>
  );
}

function hexDump(bytes: Uint8Array): string {
  const lines: string[] = [];
  for (let offset = 0; offset < bytes.length; offset += 16) {
    const line = bytes.subarray(offset, offset + 16);
    const text = String.fromCharCode(...line).replace(/[^ -~]/g, ".");
    lines.push(`${offset.toString(16).padStart(4, "0")}  ${toHex(line).replace(/../g, "$& ").padEnd(48)} ${text}`);
  }
  return lines.join("\n");
}

function BinaryValue({ row, base64 }: { row: Row; base64: string }): ReactNode {
  const bytes = useMemo(() => fromBase64(base64), [base64]);
  const excerpt = bytes.length > DUMP_BYTES_MAX ? ` The first ${formatBytes(DUMP_BYTES_MAX)} are shown.` : "";
  return (
    <Card
      title="Binary value"
      description={`This value of ${formatBytes(bytes.length)} is not JSON.${excerpt}`}
      actions={<Download label="Download" rowKey={row.key} read={() => bytes} />}
    >
      <pre className="code-block" tabIndex={0}>
        {hexDump(bytes.subarray(0, DUMP_BYTES_MAX))}
      </pre>
    </Card>
  );
}

export function RowContent({ source, row }: RowProps): ReactNode {
  if (row.meta?.value) {
    return (
      <Card
        title="File"
        description="The console only downloads files. It never displays them, because a file can contain scripts."
        actions={<Download label="Download" rowKey={row.key} read={() => readFile(source, row)} />}
      >
        <Facts
          items={[
            ["Content type", row.meta.value.media],
            ["Size", formatBytes(row.meta.value.bytes)],
          ]}
        />
        <Cli command={`${getCommand(source, row.meta.id, "--blob", "value")} > FILE`} />
      </Card>
    );
  }
  if (row.json !== undefined) {
    // The node does not resolve references in the JSON of a collection, because any writer could forge them.
    const hasBlobs = !source.rules && !isInternal(source);
    return (
      <>
        <JsonDocument row={row} json={row.json} />
        {hasBlobs && <Blobs source={source} row={row} json={row.json} />}
      </>
    );
  }
  return row.base64 === undefined ? (
    <Card>
      <Empty title="This row has an empty value" />
    </Card>
  ) : (
    <BinaryValue row={row} base64={row.base64} />
  );
}
