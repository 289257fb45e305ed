// JSON that never rounds an integer.

/** An integer is a `bigint` only if a `number` cannot represent it safely. */
export type Integer = number | bigint;

const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

/** Like `JSON.parse`, but returns an integer beyond `Number.MAX_SAFE_INTEGER` as a `bigint`. */
export function parseJson(text: string): unknown {
  const rounded: unknown = JSON.parse(text);
  if (!/\d{16}/.test(text)) return rounded;
  const isLarge = (token: string) => /^-?\d{16,}$/.test(token) && !Number.isSafeInteger(Number(token));
  const quoted = text.replace(STRING_OR_NUMBER, (token) => (isLarge(token) ? `"${token}"` : token));
  return restore(rounded, JSON.parse(quoted));
}

/** Replaces each number in `rounded` that is a string in `quoted`. The two have the same structure. */
function restore(rounded: unknown, quoted: unknown): unknown {
  if (typeof rounded === "number" && typeof quoted === "string") return BigInt(quoted);
  if (typeof rounded === "object" && rounded !== null) {
    const [target, source] = [rounded as Record<string, unknown>, quoted as Record<string, unknown>];
    for (const key of Object.keys(target)) target[key] = restore(target[key], source[key]);
  }
  return rounded;
}

/** Like `JSON.stringify`, but writes a `bigint` as a number, and throws instead of writing NaN or Infinity as null. */
export function stringifyJson(value: unknown): string {
  let hasBigint = false;
  const write = (marker: string) =>
    JSON.stringify(value, (_, item: unknown) => {
      if (typeof item === "number" && !Number.isFinite(item)) throw new TypeError(`JSON cannot represent ${item}`);
      if (typeof item !== "bigint") return item;
      hasBigint = true;
      return `${marker}${item}`;
    }) as string | undefined;
  const plain = write("");
  if (plain === undefined) throw new TypeError(`JSON cannot represent a value of type ${typeof value}`);
  if (!hasBigint) return plain;
  let marker = "bigint";
  while (plain.includes(marker)) marker += Math.floor(Math.random() * 10) + "_";
  return (write(marker) ?? "").replace(new RegExp(`"${marker}(-?\\d+)"`, "g"), "$1");
}
