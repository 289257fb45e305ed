/** JSON parsing that loses no digits. `JSON.stringify` writes the results back exactly. */

interface JsonWithSource {
  parse(text: string, reviver: (key: string, value: unknown, context: { source?: string }) => unknown): unknown;
  rawJSON(text: string): unknown;
}

const json = JSON as unknown as JsonWithSource;

export const supportsExactJson = "rawJSON" in JSON;

/**
 * A number that is kept as its source text. Any 64-bit field of a response can be one although its type is `number`, so
 * arithmetic on it must approximate. On a bare result of `JSON.rawJSON`, it would throw.
 */
export class RawNumber {
  constructor(readonly rawJSON: string) {}

  valueOf(): number {
    return Number(this.rawJSON);
  }

  toString(): string {
    return this.rawJSON;
  }

  toJSON(): unknown {
    return json.rawJSON(this.rawJSON);
  }
}

export function isRawNumber(value: unknown): value is RawNumber {
  return value instanceof RawNumber;
}

function parse(text: string, keepsSource: (value: number, source: string) => boolean): unknown {
  return json.parse(text, (_key, value, { source }) =>
    typeof value === "number" && source !== undefined && keepsSource(value, source) ? new RawNumber(source) : value,
  );
}

/** Parses an API response. Integers beyond 2^53 become a `RawNumber`. */
export function parseJson(text: string): unknown {
  return parse(text, (value, source) => !Number.isSafeInteger(value) && /^-?\d+$/.test(source));
}

/** Parses user data. Each number that JavaScript would write differently, such as `1.0`, becomes a `RawNumber`. */
export function parseExact(text: string): unknown {
  return parse(text, (value, source) => String(value) !== source);
}

/** Returns whether `value` is a JSON object, as opposed to an array, a `RawNumber` or a scalar. */
export function isJsonObject(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value) && !isRawNumber(value);
}

export function prettyJson(value: unknown): string {
  return JSON.stringify(value, null, 2) ?? "";
}
