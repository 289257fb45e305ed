// Generates values from a JSON Schema. They follow its structure, but need not satisfy its formats and refinements.
import type { Json, JsonSchema } from "../schema.js";

/** The number of samples, and therefore of a union's alternatives that they cover. */
const VARIANTS = 8;
const DEPTH_MAX = 8;
const VALUES_MAX = 2000;
const LENGTH_MAX = 64;

const FORMATS: Record<string, string> = {
  date: "2001-01-01",
  "date-time": "2001-01-01T00:00:00Z",
  email: "name@example.com",
  uuid: "00000000-0000-4000-8000-000000000000",
};

function isSchema(value: unknown): value is JsonSchema {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

function list(value: unknown): unknown[] {
  return Array.isArray(value) ? value : [];
}

function numberOf(value: unknown): number | undefined {
  return typeof value === "number" || typeof value === "bigint" ? Number(value) : undefined;
}

class Sampler {
  readonly root: JsonSchema;
  readonly variant: number;
  #values = 0;

  constructor(root: JsonSchema, variant: number) {
    [this.root, this.variant] = [root, variant];
  }

  sample(schema: unknown, depth: number): Json {
    if (!isSchema(schema) || depth > DEPTH_MAX || ++this.#values > VALUES_MAX) return null;
    const inner = (schema: unknown) => this.sample(schema, depth + 1);
    if ("const" in schema) return schema["const"] as Json;
    if (Array.isArray(schema["enum"])) return (schema["enum"][0] ?? null) as Json;
    if (typeof schema["$ref"] === "string") return inner(this.#resolve(schema["$ref"]));
    const alternatives = list(schema["anyOf"] ?? schema["oneOf"]);
    if (alternatives.length > 0) return inner(alternatives[this.variant % alternatives.length]);
    const parts = list(schema["allOf"]).map(inner);
    if (parts.length > 0) return parts.every(isSchema) ? (Object.assign({}, ...parts) as Json) : (parts[0] ?? null);
    switch ([schema["type"]].flat()[0]) {
      case "object":
        return this.#object(schema, inner);
      case "array":
        return "prefixItems" in schema ? list(schema["prefixItems"]).map(inner) : [inner(schema["items"])];
      case "string":
        return this.#string(schema);
      case "integer":
      case "number":
        return Math.min(
          numberOf(schema["maximum"]) ?? Infinity,
          Math.max(1, numberOf(schema["minimum"]) ?? 1, (numberOf(schema["exclusiveMinimum"]) ?? 0) + 1),
        );
      case "boolean":
        return true;
      case "null":
        return null;
      default:
        return {};
    }
  }

  #object(schema: JsonSchema, inner: (schema: unknown) => Json): Json {
    const fields = Object.entries(isSchema(schema["properties"]) ? schema["properties"] : {});
    if (fields.length === 0 && isSchema(schema["additionalProperties"]))
      fields.push(["a", schema["additionalProperties"]]);
    return Object.fromEntries(fields.map(([name, field]) => [name, inner(field)]));
  }

  /** Strings differ from each other, because a command often refuses equal names. */
  #string(schema: JsonSchema): string {
    const length = Math.min(numberOf(schema["minLength"]) ?? 0, LENGTH_MAX);
    const text = `a${this.#values}`.padEnd(length, "a").slice(0, numberOf(schema["maxLength"]));
    return FORMATS[String(schema["format"])] ?? text;
  }

  #resolve(reference: string): unknown {
    const steps = reference.split("/").slice(1);
    return steps.reduce<unknown>(
      (parent, step) => (parent as JsonSchema | undefined)?.[step.replaceAll("~1", "/").replaceAll("~0", "~")],
      this.root,
    );
  }
}

/** Returns distinct samples as JSON. There is at least one. */
export function samplesOf(schema: JsonSchema): string[] {
  const replacer = (_: string, value: unknown) => (typeof value === "bigint" ? Number(value) : value);
  const sample = (_: unknown, variant: number) =>
    JSON.stringify(new Sampler(schema, variant).sample(schema, 0), replacer);
  return [...new Set(Array.from({ length: VARIANTS }, sample))];
}
