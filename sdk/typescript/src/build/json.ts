// JSON for the parts of the SDK that run in Node.js. It never rounds an integer.

const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

/** Like `JSON.parse`, but returns an integer outside the safe range as a `bigint`. */
export function parseJson(text: string): unknown {
  const marker = unusedMarker(JSON.stringify(JSON.parse(text)));
  const isLarge = (token: string) => /^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token));
  const marked = text.replace(STRING_OR_NUMBER, (token) => (isLarge(token) ? `"${marker}${token}"` : token));
  const isMarked = (value: unknown): value is string => typeof value === "string" && value.startsWith(marker);
  return JSON.parse(marked, (_, value: unknown) => (isMarked(value) ? BigInt(value.slice(marker.length)) : value));
}

/** Like `JSON.stringify`, but writes a `bigint` as a number. */
export function stringifyJson(value: unknown, indent?: number): string {
  const write = (marker: string) =>
    JSON.stringify(value, (_, item: unknown) => (typeof item === "bigint" ? `${marker}${item}` : item), indent);
  const marker = unusedMarker(write(""));
  return write(marker).replace(new RegExp(`"${marker}(-?\\d+)"`, "g"), "$1");
}

function unusedMarker(text: string): string {
  let number = 0;
  while (text.includes(`bigint${number}_`)) number++;
  return `bigint${number}_`;
}
