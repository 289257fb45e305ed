// Blobs have the same rows and references as in the Rust SDK.
import { command } from "./handler.js";
import { native } from "./native.js";
import { Refusal } from "./refusal.js";
import { s } from "./schema.js";
import { table } from "./table.js";

/** A reference to a binary value of up to 16 MiB, which a client has uploaded. Store it in only one document. */
export interface BlobReference {
  /** The media type, as declared by the uploader. */
  media: string;
  /** The length. */
  bytes: number;
  /** The id of the upload. */
  upload: string;
  /** The number of chunks. */
  pieces: number;
}

/** The time after which chunks expire if no command has kept their blob. */
const UNCLAIMED_MS = 3_600_000;
const CHUNKS_MAX = 64;

const chunks = table("pieces", s.bytes());

/** The payload is the length of the upload's id (one byte), the id, the chunk's index (four bytes) and its data. */
const storeChunk = command("piece", {
  payload: s.bytes(),
  run(context, payload) {
    const idEnd = 1 + (payload[0] ?? 0);
    const upload = native.fromUtf8(payload.subarray(1, idEnd), true);
    if (upload === undefined || payload.length < idEnd + 4)
      throw new Refusal("malformed", "the payload is not a chunk of a blob");
    const key = chunkKey(upload, new DataView(payload.buffer).getUint32(idEnd, true));
    const untilMs = context.timeMs + UNCLAIMED_MS;
    // If a chunk is sent again after a document has referred to it, its longer lifetime must be preserved.
    if (!chunks.has(key) || (chunks.expiresAt(key) ?? Infinity) < untilMs) {
      chunks.putUntil(key, payload.subarray(idEnd + 4), untilMs);
    }
  },
});

function chunkKey(upload: string, index: number): string {
  return `${upload}/${index.toString(16).padStart(8, "0")}`;
}

/** The number of chunks is limited here because it comes from the client. */
function chunkKeys({ upload, pieces }: BlobReference): string[] {
  return Array.from({ length: pieces > CHUNKS_MAX ? 0 : pieces }, (_, index) => chunkKey(upload, index));
}

/** Calls `visit` for each chunk, and refuses unless the blob is complete. */
function eachChunk(blob: BlobReference, visit: (key: string, chunk: Uint8Array) => void): void {
  const incomplete = () =>
    new Refusal("incomplete", "some chunks of the blob have not arrived or have expired: upload it again");
  let bytes = 0;
  for (const key of chunkKeys(blob)) {
    const chunk = chunks.get(key);
    if (chunk === undefined) throw incomplete();
    bytes += chunk.length;
    visit(key, chunk);
  }
  if (bytes !== blob.bytes || blob.pieces < 0 || blob.pieces > CHUNKS_MAX) throw incomplete();
}

/** To accept uploads, list `blobs.table` in the application's `tables`, and `blobs.command` in its `commands`. */
export const blobs = {
  table: chunks,
  command: storeChunk,
  /** The schema of a reference. */
  schema: s.object({ media: s.string(), bytes: s.integer(), upload: s.string(), pieces: s.integer() }),

  /** Retains a blob until it is deleted. Otherwise, it expires an hour after its upload. */
  keep(blob: BlobReference): void {
    eachChunk(blob, (key) => chunks.keep(key));
  },

  /** Retains a blob until the given log time. */
  keepUntil(blob: BlobReference, atMs: number): void {
    eachChunk(blob, (key) => chunks.expire(key, atMs));
  },

  read(blob: BlobReference): Uint8Array {
    const parts: Uint8Array[] = [];
    eachChunk(blob, (_, chunk) => parts.push(chunk));
    const whole = new Uint8Array(blob.bytes);
    parts.reduce((offset, part) => (whole.set(part, offset), offset + part.length), 0);
    return whole;
  },

  delete(blob: BlobReference): void {
    for (const key of chunkKeys(blob)) chunks.delete(key);
  },
};
