import { KINDS, native } from "./native.js";

/** Any JSON value. An integer is a `bigint` if a `number` cannot represent it safely. */
export type Json = null | boolean | number | bigint | string | Json[] | { [name: string]: Json | undefined };

export type JsonSchema = Record<string, unknown>;

/** The type of the values that a schema describes. */
export type Infer<S> = S extends Schema<infer T> ? T : never;

type Fields = Record<string, Schema<unknown>>;
type OptionalNames<F extends Fields> = { [N in keyof F]: undefined extends Infer<F[N]> ? N : never }[keyof F];
type Merged<T> = { [N in keyof T]: T[N] } & {};
type ObjectOf<F extends Fields> = Merged<
  { [N in Exclude<keyof F, OptionalNames<F>>]: Infer<F[N]> } & { [N in OptionalNames<F>]?: Infer<F[N]> }
>;

/** Returns a description of the problem, or an array that contains the value to use. */
type Refinement = (value: never, isWritten: boolean) => string | [unknown];

type Traits = Partial<Pick<Schema<unknown>, "isOptional" | "isBytes" | "isOpaque" | "isRefined">>;

/** A schema of another library, such as Zod. See https://standardschema.dev. */
interface StandardSchema<T> {
  readonly "~standard": {
    readonly validate: (value: unknown) => StandardResult<T> | Promise<StandardResult<T>>;
    readonly jsonSchema?: {
      readonly input: (options: { target: "draft-2020-12"; libraryOptions?: Record<string, unknown> }) => JsonSchema;
    };
  };
}
type StandardIssue = { message: string; path?: readonly (PropertyKey | { key: PropertyKey })[] | undefined };
type StandardResult<T> = { value: T; issues?: undefined } | { issues: readonly StandardIssue[] };

/** A description of JSON values. It gives their TypeScript type and their JSON Schema, and validates them. */
export class Schema<T> {
  /** This field exists only for the type checker. */
  declare readonly type: T;
  /** @internal */
  readonly handle: number;
  /** Whether an object's field with this schema may be absent. */
  readonly isOptional: boolean;
  /** Whether the values are raw bytes instead of JSON. */
  readonly isBytes: boolean;
  /** Whether the schema contains one of a library that does not provide JSON Schemas. */
  readonly isOpaque: boolean;
  /** Whether the schema may have conditions that its JSON Schema does not show, from `refine` or from a library. */
  readonly isRefined: boolean;
  /** Returns the JSON Schema. */
  readonly toJSON: () => JsonSchema;

  /** @internal */
  constructor(
    handle: number,
    toJSON: () => JsonSchema,
    { isOptional = false, isBytes = false, isOpaque = false, isRefined = false }: Traits = {},
  ) {
    this.handle = handle;
    this.toJSON = toJSON;
    this.isOptional = isOptional;
    this.isBytes = isBytes;
    this.isOpaque = isOpaque;
    this.isRefined = isRefined;
  }

  /** Allows a field to be absent, or a payload to be empty. */
  optional(): Schema<T | undefined> {
    return new Schema(define("optional", [this]), this.toJSON, { ...this, isOptional: true });
  }

  /** Allows `null`. */
  nullable(): Schema<T | null> {
    return new Schema(
      define("nullable", [this]),
      () => ({ anyOf: [nested(this, "anyOf", "0"), { type: "null" }] }),
      this,
    );
  }

  /** Adds a description to the JSON Schema, which generated clients show. */
  describe(description: string): Schema<T> {
    return new Schema(this.handle, () => ({ ...this.toJSON(), description }), this);
  }

  /** Rejects the values for which `accepts` returns false. The JSON Schema does not include this condition. */
  refine(accepts: (value: Exclude<T, undefined>) => boolean, problem: string): Schema<T> {
    const { handle } = refined(this, (value) => (accepts(value) ? [value] : problem), this.toJSON);
    return new Schema(handle, this.toJSON, { ...this, isRefined: true });
  }

  /** Parses and validates JSON without rounding integers. Throws a `TypeError` if it does not match. */
  parse(json: string | Uint8Array): T {
    return native.parse(this.handle, json) as T;
  }

  /** Validates a value, and returns it as JSON. Throws a `TypeError` if it does not match. */
  stringify(value: T): string {
    if (this.isBytes) throw new TypeError("s.bytes() does not describe JSON. Use another schema for this value.");
    return native.stringify(this.handle, value);
  }
}

function define(
  kind: (typeof KINDS)[number],
  inner: Schema<unknown>[] = [],
  values: readonly unknown[] = [],
  extra?: unknown,
): number {
  if (kind !== "optional" && kind !== "refined" && inner.some(({ isBytes }) => isBytes)) {
    throw new TypeError(
      "s.bytes() cannot be part of a JSON value. Use it only for a whole payload, reply, row or event.",
    );
  }
  const handles = inner.map((schema) => schema.handle);
  return native.define(KINDS.indexOf(kind), handles, values, extra);
}

function containing(...inner: Schema<unknown>[]): Traits {
  return { isOpaque: inner.some(({ isOpaque }) => isOpaque), isRefined: inner.some(({ isRefined }) => isRefined) };
}

function refined<T>(inner: Schema<unknown>, refinement: Refinement, toJSON: () => JsonSchema): Schema<T> {
  return new Schema(define("refined", [inner], [], refinement), toJSON, inner);
}

/** Returns a schema's JSON Schema for use at a path inside another, with references that start at the outer one. */
export function nested(schema: Schema<unknown>, ...path: string[]): JsonSchema {
  const steps = path.map((step) => `/${encodeURIComponent(step.replaceAll("~", "~0").replaceAll("/", "~1"))}`);
  return rebase(schema.toJSON(), `#${steps.join("")}`) as JsonSchema;
}

function rebase(json: unknown, root: string): unknown {
  if (Array.isArray(json)) return json.map((item) => rebase(item, root));
  // The references in a schema with an `$id` are relative to that schema.
  if (typeof json !== "object" || json === null || "$id" in json) return json;
  return mapFields(json, (value, keyword) => {
    if (keyword === "$ref" && typeof value === "string") return value.replace(/^#(?=$|\/)/, () => root);
    if (["const", "default", "enum", "examples"].includes(keyword)) return value;
    const isMap = ["properties", "patternProperties", "dependentSchemas", "$defs", "definitions"].includes(keyword);
    return isMap ? mapFields(value as object, (inner) => rebase(inner, root)) : rebase(value, root);
  });
}

function mapFields(object: object, map: (value: unknown, name: string) => unknown): object {
  return Object.fromEntries(Object.entries(object).map(([name, value]) => [name, map(value, name)]));
}

function primitive<T>(kind: (typeof KINDS)[number], json: JsonSchema): Schema<T> {
  return new Schema(define(kind), () => json);
}

/** Adds JSON Schema keywords, which `findProblem` enforces. Without keywords, validation stays in the runtime. */
function constrained<T>(
  inner: Schema<T>,
  keywords: object | undefined,
  findProblem: (value: T) => string | undefined,
): Schema<T> {
  if (keywords === undefined) return inner;
  const toJSON = () => ({ ...inner.toJSON(), ...keywords });
  return refined(inner, (value: T) => findProblem(value) ?? [value], toJSON);
}

function outside<N extends number | bigint>(
  value: N,
  minimum: N | undefined,
  maximum: N | undefined,
  unit = "",
): string | undefined {
  if (minimum !== undefined && value < minimum) return `expected at least ${minimum}${unit}`;
  return maximum !== undefined && value > maximum ? `expected at most ${maximum}${unit}` : undefined;
}

function numeric<N extends number | bigint>(inner: Schema<N>): (bounds?: { minimum?: N; maximum?: N }) => Schema<N> {
  return (bounds) => constrained(inner, bounds, (value) => outside(value, bounds?.minimum, bounds?.maximum));
}

function oneOf<const V extends readonly (string | number | boolean | null)[]>(values: V): Schema<V[number]> {
  const problem = `expected ${values.map((value) => JSON.stringify(value)).join(" or ")}`;
  const toJSON = () => (values.length === 1 && values[0] === null ? { type: "null" } : { enum: values });
  return new Schema(define("enum", [], values, problem), toJSON);
}

const JSON_VALUE = primitive<Json>("json", {});
const BYTES = new Schema<Uint8Array>(define("bytes"), () => ({}), { isBytes: true });
const STRING = primitive<string>("string", { type: "string" });
const BOOLEAN = primitive<boolean>("boolean", { type: "boolean" });
const SAFE = Number.MAX_SAFE_INTEGER;

/** The functions that create schemas. */
export const s = {
  /** A string. Lengths count code points. */
  string(options?: { minLength?: number; maxLength?: number; pattern?: string }): Schema<string> {
    const pattern = options?.pattern === undefined ? undefined : new RegExp(options.pattern, "u");
    return constrained(STRING, options, (text) => {
      const length = /[\ud800-\udbff]/.test(text) ? [...text].length : text.length;
      const problem = outside(length, options?.minLength, options?.maxLength, " characters");
      return problem ?? (pattern?.test(text) === false ? `expected the pattern ${pattern.source}` : undefined);
    });
  },

  boolean: (): Schema<boolean> => BOOLEAN,

  /** A finite floating-point number. */
  number: numeric(primitive<number>("number", { type: "number" })),

  /** An integer within ±(2^53 − 1), as a `number`. A value outside that range is rejected, and never rounded. */
  integer: numeric(primitive<number>("integer", { type: "integer", minimum: -SAFE, maximum: SAFE })),

  /** An integer in the range of Rust's `i64`, as a `bigint`. */
  int64: numeric(primitive<bigint>("int64", { type: "integer", format: "int64" })),

  /** An integer of any size, as a `bigint`. */
  bigint: numeric(primitive<bigint>("bigint", { type: "integer", format: "bigint" })),

  /** One of the listed values. */
  enum: oneOf,

  literal: <const V extends string | number | boolean | null>(value: V): Schema<V> => oneOf([value]),

  array<T>(items: Schema<T>, options?: { minItems?: number; maxItems?: number }): Schema<T[]> {
    const toJSON = () => ({ type: "array", items: nested(items, "items") });
    const array = new Schema<T[]>(define("array", [items]), toJSON, containing(items));
    return constrained(array, options, ({ length }) => outside(length, options?.minItems, options?.maxItems, " items"));
  },

  /** An object with arbitrary field names. */
  record<T>(values: Schema<T>): Schema<Record<string, T>> {
    const toJSON = () => ({
      type: "object",
      additionalProperties: nested(values, "additionalProperties"),
    });
    return new Schema(define("record", [values]), toJSON, containing(values));
  },

  /** An object. Only the declared fields are read and written, in the order of their declaration. */
  object<F extends Fields>(fields: F): Schema<ObjectOf<F>> {
    const toJSON = () => ({
      type: "object",
      properties: Object.fromEntries(
        Object.entries(fields).map(([name, field]) => [name, nested(field, "properties", name)]),
      ),
      required: Object.keys(fields).filter((name) => !fields[name]?.isOptional),
    });
    const inner = Object.values(fields);
    return new Schema(define("object", inner, Object.keys(fields)), toJSON, containing(...inner));
  },

  /** The first alternative that matches. Give alternatives that are objects a literal field to tell them apart. */
  union<A extends Schema<unknown>[]>(...alternatives: A): Schema<Infer<A[number]>> {
    const toJSON = () => ({
      anyOf: alternatives.map((alternative, position) => nested(alternative, "anyOf", `${position}`)),
    });
    const isOptional = alternatives.some((alternative) => alternative.isOptional);
    return new Schema(define("union", alternatives), toJSON, { ...containing(...alternatives), isOptional });
  },

  json: (): Schema<Json> => JSON_VALUE,

  /** Raw bytes instead of JSON. This can only be the schema of a whole payload, reply, row or event. */
  bytes: (): Schema<Uint8Array> => BYTES,

  /**
   * A schema of a library that implements Standard Schema, such as Zod. A value can be written only if the schema
   * would read it back unchanged. Unless `warm` is false, the build validates samples with it.
   */
  standard<T>(schema: StandardSchema<T>, { warm = true } = {}): Schema<T> {
    const standard = schema["~standard"];
    const validate = (value: unknown): string | [T] => {
      const result = standard.validate(value);
      if (result instanceof Promise) throw new TypeError("a schema must validate synchronously");
      return result.issues ? result.issues.map(describeIssue).join("; ") : [result.value];
    };
    const toJSON = () => ({ ...inputSchema(standard), $schema: undefined });
    const refinement = (value: unknown, isWritten: boolean) =>
      isWritten ? readBack(value, validate) : validate(value);
    if (warm) librarySchemas.push({ validate, toJSON });
    const inner = acceptsUndefined(validate) ? ANYTHING : JSON_VALUE;
    return new Schema(define("standard", [inner], [], refinement), toJSON, {
      ...inner,
      isRefined: true,
      isOpaque: !standard.jsonSchema,
    });
  },
};

/** The `$comment` of a JSON Schema in which a type that JSON Schema cannot express accepts any value. */
export const INCOMPLETE = "Some types of this schema have no JSON Schema.";

function inputSchema({ jsonSchema }: StandardSchema<unknown>["~standard"]): JsonSchema | undefined {
  const target = "draft-2020-12";
  try {
    return jsonSchema?.input({ target });
  } catch {
    // Without this option, Zod throws for a type such as a date.
    return { ...jsonSchema?.input({ target, libraryOptions: { unrepresentable: "any" } }), $comment: INCOMPLETE };
  }
}

type Validate = (value: unknown) => string | [unknown];

/** The arguments of `s.standard` so far. */
export const librarySchemas: { validate: Validate; toJSON: () => JsonSchema }[] = [];

function acceptsUndefined(validate: Validate): boolean {
  try {
    return typeof validate(undefined) !== "string";
  } catch {
    // A preprocessor may assume that there is a value.
    return false;
  }
}

/** Checks that a written value is read back unchanged. Otherwise, a transform would be applied to its own output. */
function readBack(value: unknown, validate: Validate): string | [unknown] {
  const written = ANYTHING.stringify(value);
  const result = validate(ANYTHING.parse(written));
  if (typeof result === "string") return result;
  const read = ANYTHING.stringify(result[0]);
  const isSame = read === written || isEqual(ANYTHING.parse(read), ANYTHING.parse(written));
  return isSame
    ? result
    : "the schema would change the value when it is read back: write it with a schema that does not";
}

/** Compares JSON values, regardless of the order of their fields. */
function isEqual(one: unknown, other: unknown): boolean {
  if (typeof one !== "object" || typeof other !== "object" || one === null || other === null) return one === other;
  const [fields, others] = [Object.entries(one), new Map(Object.entries(other))];
  return (
    Array.isArray(one) === Array.isArray(other) &&
    fields.length === others.size &&
    fields.every(([name, field]) => isEqual(field, others.get(name)))
  );
}

function describeIssue({ path = [], message }: StandardIssue): string {
  const pointer = path.map((step) => `/${String(typeof step === "object" ? step.key : step)}`).join("");
  return pointer ? `${pointer}: ${message}` : message;
}

/** Any JSON value, or none. */
export const ANYTHING: Schema<unknown> = JSON_VALUE.optional();
export const INTEGER = s.integer();
