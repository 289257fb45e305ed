/** The subset of JSON Schema that a form can represent. Any other schema is edited as JSON. */

import { isJsonObject } from "../../../api/json";

/** The number of references and wrappers that are followed for one schema. It ends a cycle of references. */
const INDIRECTIONS_MAX = 16;

type Schema = Record<string, unknown>;

/** Nested shapes are functions, because a schema can be recursive. */
export interface Property {
  name: string;
  isRequired: boolean;
  shape: () => Shape;
}

type Kind =
  | { kind: "string" | "json" }
  | { kind: "integer" | "number" }
  | { kind: "choice"; values: unknown[] }
  | { kind: "object"; properties: Property[] }
  | { kind: "array"; item: () => Shape };

export type Shape = Kind & {
  isNullable: boolean;
  /** The schema after resolving references, for its annotations and limits. */
  schema: Schema;
};

/** Returns the target of a reference within the same document. */
function lookUp(root: unknown, reference: string): unknown {
  if (reference !== "#" && !reference.startsWith("#/")) {
    return undefined;
  }
  try {
    const keys = decodeURIComponent(reference).split("/").slice(1);
    return keys.reduce<unknown>((parent, key) => {
      const name = key.replaceAll("~1", "/").replaceAll("~0", "~");
      return Object.getOwnPropertyDescriptor(parent, name)?.value;
    }, root);
  } catch {
    return undefined;
  }
}

function listOf(value: unknown): unknown[] {
  return Array.isArray(value) ? value : [];
}

function constantsOf(schema: unknown): unknown[] {
  if (!isJsonObject(schema)) {
    return [];
  }
  return "const" in schema ? [schema.const] : listOf(schema.enum);
}

function propertiesOf(schema: Schema, root: unknown): Property[] {
  const declared = new Map(Object.entries(isJsonObject(schema.properties) ? schema.properties : {}));
  const required = listOf(schema.required).filter((name) => typeof name === "string");
  // The node sorts the keys of `properties`, so only `required` has the author's order.
  return [...new Set([...required, ...declared.keys()])]
    .filter((name) => declared.get(name) !== false)
    .map((name) => ({ name, isRequired: required.includes(name), shape: () => shapeOf(declared.get(name), root) }));
}

function kindOf(schema: Schema, root: unknown): Kind {
  if (constantsOf(schema).length > 0) {
    return { kind: "choice", values: constantsOf(schema) };
  }
  const types = [schema.type ?? ("properties" in schema ? "object" : [])].flat().filter((type) => type !== "null");
  const type = types.length === 1 ? types[0] : undefined;
  if (type === "string" || type === "integer" || type === "number") {
    return { kind: type };
  }
  if (type === "boolean") {
    return { kind: "choice", values: [true, false] };
  }
  if (type === "array" && isJsonObject(schema.items) && !("prefixItems" in schema)) {
    return { kind: "array", item: () => shapeOf(schema.items, root) };
  }
  const properties = type === "object" ? propertiesOf(schema, root) : [];
  const isClosed = type === "object" && schema.additionalProperties === false && !("patternProperties" in schema);
  return properties.length > 0 || isClosed ? { kind: "object", properties } : { kind: "json" };
}

export function shapeOf(start: unknown, root: unknown): Shape {
  let schema = isJsonObject(start) ? start : {};
  let isNullable = false;
  for (let followed = 0; followed < INDIRECTIONS_MAX; followed++) {
    const { $ref, allOf, anyOf, oneOf, ...own } = schema;
    if ([$ref, allOf, anyOf, oneOf].every((keyword) => keyword === undefined)) {
      return { ...kindOf(schema, root), schema, isNullable: isNullable || [schema.type].flat().includes("null") };
    }
    const alternatives = [...listOf(anyOf), ...listOf(oneOf)];
    const others = alternatives.filter((alternative) => !isJsonObject(alternative) || alternative.type !== "null");
    isNullable ||= others.length < alternatives.length;
    if (others.length > 1 && others.every((alternative) => constantsOf(alternative).length > 0)) {
      return { kind: "choice", values: others.flatMap(constantsOf), schema, isNullable };
    }
    const parts = [...(typeof $ref === "string" ? [lookUp(root, $ref)] : []), ...listOf(allOf), ...others];
    if (parts.length !== 1 || !isJsonObject(parts[0]) || "properties" in own || "required" in own) {
      break;
    }
    schema = { ...parts[0], ...own };
  }
  return { kind: "json", schema, isNullable };
}
