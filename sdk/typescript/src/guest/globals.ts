// The globals that npm packages expect besides those of ECMAScript. The bundle runs this module first.
import { native } from "../native.js";
import { structuredClone } from "./clone.js";
import { TextDecoder, TextEncoder, wellFormed } from "./text.js";

function loggable(_: string, value: unknown): unknown {
  if (typeof value === "bigint") return `${value}n`;
  return value instanceof Map || value instanceof Set ? [...value] : value;
}

function format(value: unknown): string {
  if (value instanceof Error) return `${String(value)}${native.mapStack(value.stack ?? "")}`;
  try {
    // eslint-disable-next-line @typescript-eslint/no-base-to-string -- The value is not an object there.
    return typeof value === "object" ? JSON.stringify(value, loggable) : String(value);
  } catch {
    // Logging a value that contains itself must not trap.
    return "[object]";
  }
}

function log(...values: unknown[]): void {
  native.log(wellFormed(values.map(format).join(" ")));
}

function assert(condition: unknown, ...values: unknown[]): void {
  if (!condition) log(values.length > 0 ? "Assertion failed:" : "Assertion failed", ...values);
}

function getRandomValues<T extends ArrayBufferView>(array: T): T {
  const bytes = new Uint8Array(array.buffer, array.byteOffset, array.byteLength);
  const words = new BigUint64Array(Math.ceil(bytes.length / 8)).map(native.randomBits);
  bytes.set(new Uint8Array(words.buffer, 0, bytes.length));
  return array;
}

function randomUUID(): string {
  // These masks set the version and the variant.
  const high = (native.randomBits() & ~0xf000n) | 0x4000n;
  const low = (native.randomBits() >> 2n) | (1n << 63n);
  const digits = ((high << 64n) | low).toString(16).padStart(32, "0");
  return digits.replace(/(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
}

Reflect.deleteProperty(globalThis, "seachangeRuntime");
Object.assign(globalThis, {
  self: globalThis,
  console: { assert, log, debug: log, info: log, warn: log, error: log, trace: log },
  crypto: { getRandomValues, randomUUID },
  structuredClone,
  TextDecoder,
  TextEncoder,
});
Math.random = native.random;
// The default of 10 frames may end inside a package, before the application's own code.
Error.stackTraceLimit = 32;
