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

/** Returns a number as text that is not read as an integer if the number is −0 or outside the safe range. */
export function numberText(value: number): string {
  if (Object.is(value, -0)) return "-0.0";
  return Math.abs(value) > Number.MAX_SAFE_INTEGER ? value.toExponential() : String(value);
}

/** Like `JSON.stringify`, but writes numbers and `bigint`s so that `parseJson` returns the same value. */
export function stringifyJson(value: unknown, indent?: number): string {
  const mark = (marker: string, item: unknown) => {
    if (typeof item === "bigint") return `${marker}${item}`;
    return Number.isInteger(item) ? `${marker}${numberText(item as number)}` : item;
  };
  const write = (marker: string) => JSON.stringify(value, (_, item: unknown) => mark(marker, item), indent);
  const marker = unusedMarker(write(""));
  return write(marker).replace(new RegExp(`"${marker}([^"]+)"`, "g"), "$1");
}

function unusedMarker(text: string): string {
  let number = 0;
  while (text.includes(`bigint${number}_`)) number++;
  return `bigint${number}_`;
}
