/** A search of all partitions. It reads one page at a time, so it loads a node no more than a consumer does. */

import type { Schemas } from "../../../api/types";
import { sizeOf, type Bytes } from "../bytes";
import { findExcerpt, patternOf, type Excerpt } from "./excerpt";

/** The limits of one pass. The user can continue with another. */
const PASS = { records: 100_000, bytes: 64 << 20, pages: 1000 };
export const MATCHES_MAX = 100;
const PAGE_RECORDS_MAX = 1000;

type Row = Schemas["PartitionRecord"];

interface Part {
  label: "Key" | "Value" | "Header name" | "Header";
  /** The name of the header, if this part is its value. */
  name?: Bytes | null;
  bytes: Bytes | null;
}

export type Match = Row & { partition: number; excerpts: (Part & Excerpt)[] };

export interface Criteria {
  text: string;
  /** `key`, `value` or `headers`. Anything else selects all three. */
  within: string;
}

/** The offsets of a partition that have not been searched. Without `before`, they extend to its end. */
interface Cursor {
  partition: number;
  before?: number;
}

export interface Scan {
  /** The unfinished partitions, in the order of their turns. */
  cursors: Cursor[];
  /** The cursor whose last read failed. It has no further turn until the others have finished. */
  failed?: Cursor;
  /** The number of partitions of which at least one page has been read. */
  partitions: number;
  records: number;
  bytes: number;
  matches: Match[];
  /** The number of matches that earlier passes have shown. */
  earlierMatches: number;
}

type ReadPage = (cursor: Cursor, limit: number) => Promise<Schemas["RecordPage"]>;

export function newScan(partitions: number): Scan {
  const cursors = Array.from({ length: partitions }, (_, partition) => ({ partition }));
  return { cursors, partitions: 0, records: 0, bytes: 0, matches: [], earlierMatches: 0 };
}

function partsOf(record: Row, within?: string): Part[] {
  const key: Part = { label: "Key", bytes: record.key };
  const value: Part = { label: "Value", bytes: record.value };
  if (within === "key" || within === "value") {
    return [within === "key" ? key : value];
  }
  const parts = record.headers.flatMap((header): Part[] => [
    { label: "Header name", bytes: header.name },
    { label: "Header", name: header.name, bytes: header.value },
  ]);
  return within === "headers" ? parts : [key, value, ...parts];
}

/** Decodes binary data too, because formats such as Avro and Protobuf store strings in UTF-8. */
function textOf(bytes: Bytes): string {
  return "text" in bytes
    ? bytes.text
    : new TextDecoder().decode(Uint8Array.from(atob(bytes.base64), (byte) => byte.charCodeAt(0)));
}

/** Searches the first cursor's page backward, up to the limit of matches. */
function advance(scan: Scan, cursor: Cursor, page: Schemas["RecordPage"], { text, within }: Criteria): Scan {
  const next = { ...scan, cursors: scan.cursors.slice(1), matches: [...scan.matches] };
  const [{ partition }, pattern] = [cursor, patternOf(text)];
  let before = page.from;
  for (const record of page.records.toReversed()) {
    if (next.matches.length >= MATCHES_MAX) {
      before = record.offset + 1;
      break;
    }
    next.records += 1;
    next.bytes += partsOf(record).reduce((sum, part) => sum + sizeOf(part.bytes), 0);
    const excerpts = partsOf(record, within).flatMap((part) => {
      const excerpt = part.bytes && findExcerpt(textOf(part.bytes), pattern);
      return excerpt ? [{ ...part, ...excerpt }] : [];
    });
    if (excerpts.length > 0) {
      next.matches.push({ ...record, partition, excerpts });
    }
  }
  next.partitions += cursor.before === undefined ? 1 : 0;
  if (before > page.start) {
    next.cursors.push({ partition, before });
  }
  next.cursors.sort((a, b) => Number(a === scan.failed) - Number(b === scan.failed));
  return next;
}

/** Runs one pass, and yields the state after each page. A full list of matches is replaced. */
export async function* searchPass(start: Scan, criteria: Criteria, read: ReadPage): AsyncGenerator<Scan> {
  const isFull = start.matches.length >= MATCHES_MAX;
  let scan = isFull ? { ...start, matches: [], earlierMatches: start.earlierMatches + start.matches.length } : start;
  for (let pages = 0; pages < PASS.pages && scan.matches.length < MATCHES_MAX; pages++) {
    const [cursor, recordsLeft] = [scan.cursors[0], PASS.records - (scan.records - start.records)];
    if (!cursor || recordsLeft <= 0 || scan.bytes - start.bytes >= PASS.bytes) {
      return;
    }
    // With many partitions, smaller pages let one pass reach more of them.
    const share = Math.ceil(PASS.records / Math.min(scan.cursors.length, PASS.pages));
    scan = advance(scan, cursor, await read(cursor, Math.min(PAGE_RECORDS_MAX, share, recordsLeft)), criteria);
    yield scan;
  }
}
