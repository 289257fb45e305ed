// Compares two JSON Schemas. A table can change without a migration, so only definite contradictions count.
import type { JsonSchema } from "../schema.js";

function typeOf({ type }: JsonSchema): string | undefined {
  return typeof type !== "string" ? undefined : type === "integer" ? "number" : type;
}

/** Returns why no value that `written` describes can match `read`, or `undefined` if one might. */
export function findMismatch(written: JsonSchema, read: JsonSchema, pointer = ""): string | undefined {
  const writtenType = typeOf(written);
  const readType = typeOf(read);
  if (writtenType === undefined || readType === undefined) return undefined;
  if (writtenType !== readType) return `${pointer || "a row"} has the type ${writtenType} instead of ${readType}`;
  const writtenFields = written["properties"] as Record<string, JsonSchema> | undefined;
  const readFields = (read["properties"] ?? {}) as Record<string, JsonSchema>;
  if (!writtenFields || written["additionalProperties"]) return undefined;
  for (const name of (read["required"] ?? []) as string[]) {
    const field = `${pointer}/${name}`;
    if (!Object.hasOwn(writtenFields, name)) return `the required field ${field} is missing`;
    const mismatch = findMismatch(writtenFields[name] ?? {}, readFields[name] ?? {}, field);
    if (mismatch) return mismatch;
  }
  return undefined;
}
