/** Keys, values and headers, which the API returns either as text or in base64. */
import type { Schemas } from "../../api/types";

export type Bytes = Schemas["RecordBytes"];

const DUMP_ROW_BYTES = 16;

export function sizeOf(bytes: Bytes | null): number {
  if (bytes === null) {
    return 0;
  }
  if ("text" in bytes) {
    return new TextEncoder().encode(bytes.text).length;
  }
  const padding = bytes.base64.slice(-2).split("=").length - 1;
  return (bytes.base64.length / 4) * 3 - padding;
}

/** Decodes at most `count` bytes. */
export function decodePrefix(base64: string, count: number): number[] {
  const decoded = atob(base64.slice(0, Math.ceil(count / 3) * 4)).slice(0, count);
  return Array.from(decoded, (character) => character.charCodeAt(0));
}

export function toHex(bytes: number[]): string {
  return bytes.map((byte) => byte.toString(16).padStart(2, "0")).join(" ");
}

/** Formats bytes in rows of a position, hexadecimal digits and printable characters. */
export function hexDump(bytes: number[]): string {
  const rows = [];
  for (let position = 0; position < bytes.length; position += DUMP_ROW_BYTES) {
    const row = bytes.slice(position, position + DUMP_ROW_BYTES);
    const printable = row.map((byte) => (byte >= 32 && byte < 127 ? String.fromCharCode(byte) : ".")).join("");
    rows.push(`${position.toString(16).padStart(4, "0")}  ${toHex(row).padEnd(DUMP_ROW_BYTES * 3)} ${printable}`);
  }
  return rows.join("\n");
}
