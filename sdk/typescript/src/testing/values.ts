// Converts between the values in a test and the bytes that a module reads and writes.
import { parseJson, stringifyJson } from "../build/json.js";
import type { Key } from "../native.js";
import type { Schema } from "../schema.js";

/** The parts of a JSON Schema that determine whether an integer is a `bigint`. */
interface Shape {
  type?: string;
  format?: string;
  enum?: unknown[];
  anyOf?: Shape[];
  items?: Shape;
  properties?: Record<string, Shape>;
  required?: string[];
  additionalProperties?: Shape;
}

export function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** Returns whether a value has the structure of a union's alternative. */
function fits(shape: Shape, value: unknown): boolean {
  if (shape.anyOf) return shape.anyOf.some((alternative) => fits(alternative, value));
  if (shape.enum) return shape.enum.includes(value);
  switch (shape.type) {
    case undefined:
      return true;
    case "null":
      return value === null;
    case "integer":
      return Number.isInteger(value) || typeof value === "bigint";
    case "array":
      return Array.isArray(value) && value.every((item) => fits(shape.items ?? {}, item));
    case "object":
      if (!isRecord(value) || shape.required?.some((name) => !Object.hasOwn(value, name))) return false;
      return Object.entries(value).every(([name, field]) => fits(fieldOf(shape, name), field));
    default:
      return typeof value === shape.type;
  }
}

function fieldOf(shape: Shape, name: string): Shape {
  return shape.properties?.[name] ?? shape.additionalProperties ?? {};
}

/** Gives each integer the type that its schema declares. */
function revive(shape: Shape, value: unknown): unknown {
  if (shape.anyOf) return revive(shape.anyOf.find((alternative) => fits(alternative, value)) ?? {}, value);
  if (Array.isArray(value)) return value.map((item) => revive(shape.items ?? {}, item));
  if (isRecord(value)) {
    return Object.fromEntries(
      Object.entries(value).map(([name, field]) => [name, revive(fieldOf(shape, name), field)]),
    );
  }
  if (shape.type === "number" && typeof value === "bigint") return Number(value);
  return Number.isInteger(value) && (shape.format === "int64" || shape.format === "bigint")
    ? BigInt(value as number)
    : value;
}

export function decode<T>(schema: Schema<T>, bytes: Buffer): T {
  if (schema.isBytes && (bytes.length > 0 || !schema.isOptional)) return new Uint8Array(bytes) as T;
  return (bytes.length === 0 ? undefined : revive(schema.toJSON(), parseJson(bytes.toString()))) as T;
}

/** Encodes a value without validating it, so that a test can send invalid input. */
export function encode(value: unknown): Buffer {
  if (value instanceof Uint8Array) return Buffer.from(value);
  return Buffer.from(value === undefined ? "" : stringifyJson(value));
}

export function bytesOf(key: Key): Buffer {
  return typeof key === "string" ? Buffer.from(key) : Buffer.from(key);
}

/** Returns the fields of a JSON object, or no fields if the bytes are something else. */
export function fieldsOf(bytes: Buffer): Record<string, unknown> {
  try {
    const value = parseJson(bytes.toString());
    return isRecord(value) ? value : {};
  } catch {
    return {};
  }
}
