import { useMemo, type ReactNode } from "react";

import { parseExact, prettyJson } from "../../api/json";
import { Badge, CopyButton } from "../../components";
import { highlightJson } from "../../components/Json";
import { formatBytes } from "../../format";
import { decodePrefix, hexDump, sizeOf, toHex, type Bytes } from "./bytes";

const PREVIEW_CHARACTERS = 160;
const PREVIEW_BYTES = 24;
const SHOWN_CHARACTERS_MAX = 100_000;
const SHOWN_BYTES_MAX = 4096;

/** Shows the start of a key or value on one line. */
export function BytesPreview({ bytes, ifNull }: { bytes: Bytes | null; ifNull: ReactNode }): ReactNode {
  if (bytes === null) {
    return ifNull;
  }
  if ("base64" in bytes) {
    return (
      <>
        <Badge>Binary</Badge> <code>{toHex(decodePrefix(bytes.base64, PREVIEW_BYTES))}</code>
        {sizeOf(bytes) > PREVIEW_BYTES && "…"}
      </>
    );
  }
  if (bytes.text === "") {
    return <em className="muted">empty</em>;
  }
  const text = bytes.text.slice(0, PREVIEW_CHARACTERS);
  return (
    <code>
      {/^\s*[{[]/.test(text) ? highlightJson(text) : text}
      {text.length < bytes.text.length && "…"}
    </code>
  );
}

function format(bytes: Bytes): { type: "Binary" | "JSON" | "Text"; text: string; isCut: boolean } {
  if ("base64" in bytes) {
    const text = hexDump(decodePrefix(bytes.base64, SHOWN_BYTES_MAX));
    return { type: "Binary", text, isCut: sizeOf(bytes) > SHOWN_BYTES_MAX };
  }
  let json: string | undefined;
  try {
    json = bytes.text.length > SHOWN_CHARACTERS_MAX ? undefined : prettyJson(parseExact(bytes.text));
  } catch {
    json = undefined;
  }
  const text = json ?? bytes.text;
  const isCut = text.length > SHOWN_CHARACTERS_MAX;
  return { type: json === undefined ? "Text" : "JSON", text: text.slice(0, SHOWN_CHARACTERS_MAX), isCut };
}

/** Shows a key or value as indented JSON, as text or as a hex dump. The copy button copies the original. */
export function BytesBlock({ label, bytes }: { label: string; bytes: Bytes }): ReactNode {
  const { type, text, isCut } = useMemo(() => format(bytes), [bytes]);
  const name = label.toLowerCase();
  return (
    <div role="group" aria-label={label}>
      <div className="row record-label">
        <strong>{label}</strong>
        <span className="muted">
          {type} · {formatBytes(sizeOf(bytes))}
          {isCut && " · Only the start is shown"}
        </span>
        {"text" in bytes ? (
          <CopyButton text={bytes.text} label={`Copy ${name}`} />
        ) : (
          <CopyButton text={bytes.base64} label={`Copy ${name} in base64`} />
        )}
      </div>
      {text !== "" && (
        <pre className="code-block" tabIndex={0}>
          {type === "JSON" ? highlightJson(text) : text}
        </pre>
      )}
    </div>
  );
}
