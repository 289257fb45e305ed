/** An integer is a `bigint` only if a `number` cannot represent it safely. */
export type Integer = number | bigint;
/** Like `JSON.parse`, but returns an integer beyond `Number.MAX_SAFE_INTEGER` as a `bigint`. */
export declare function parseJson(text: string): unknown;
/** Like `JSON.stringify`, but writes a `bigint` as a number, and throws instead of writing NaN or Infinity as null. */
export declare function stringifyJson(value: unknown): string;
