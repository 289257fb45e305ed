// Converts a source map (ECMA-426) to the table that runtime/messages.h describes.

const BASE64 = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

/** A position in the bundle, the index of its source or -1, and its line in that source. All positions start at 1. */
type Mapping = [line: number, column: number, source: number, sourceLine: number];

/** Decodes the variable-length integers of a segment. */
function decodeSegment(segment: string): number[] {
  const fields = [];
  let [value, shift] = [0, 0];
  for (const character of segment) {
    const digit = BASE64.indexOf(character);
    value |= (digit & 31) << shift;
    shift += 5;
    if (digit < 32) {
      fields.push(value & 1 ? -(value >>> 1) : value >>> 1);
      [value, shift] = [0, 0];
    }
  }
  return fields;
}

/** Returns only the mappings at which the source or its line changes. */
function decodeMappings(encoded: string, hidden: boolean[]): Mapping[] {
  const mappings: Mapping[] = [];
  let [source, sourceLine] = [0, 1];
  encoded.split(";").forEach((segments, index) => {
    let column = 1;
    for (const [position, segment] of (segments ? segments.split(",") : []).entries()) {
      const [columns = 0, sources = 0, lines = 0] = decodeSegment(segment);
      column += columns;
      source += sources;
      sourceLine += lines;
      // The first mapping of a line also covers its indentation.
      const start = position === 0 ? 1 : column;
      const last = mappings.at(-1);
      const next: Mapping = hidden[source] ? [index + 1, start, -1, 0] : [index + 1, start, source, sourceLine];
      if (last?.[2] !== next[2] || last[3] !== next[3]) mappings.push(next);
    }
  });
  return mappings;
}

/** Stack traces omit the frames of the sources for which `isHidden` returns true. */
export function encodeSourceMap(json: string, isHidden: (source: string) => boolean): Uint8Array {
  const map = JSON.parse(json) as { sources: string[]; mappings: string };
  const hidden = map.sources.map(isHidden);
  const mappings = decodeMappings(map.mappings, hidden);
  const names = map.sources.map((source, index) => Buffer.from(hidden[index] ? "" : `${source}\0`));
  let offset = 4 + 16 * mappings.length;
  const offsets = names.map((name) => (offset += name.length) - name.length);
  const words = mappings.flatMap(([line, column, source, sourceLine]) => [
    line,
    column,
    offsets[source] ?? 0,
    sourceLine,
  ]);
  const table = Buffer.alloc(4 + 4 * words.length);
  [mappings.length, ...words].forEach((word, index) => table.writeUInt32LE(word, 4 * index));
  return Buffer.concat([table, ...names]);
}
