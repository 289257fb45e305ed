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
type Refinement = (value: never) => string | [unknown];

/** A schema of another library, such as Zod. See https://standardschema.dev. */
interface StandardSchema<T> {
  readonly "~standard": {
    readonly validate: (value: unknown) => StandardResult<T> | Promise<StandardResult<T>>;
    readonly jsonSchema?: { readonly input: (options: { target: "draft-2020-12" }) => JsonSchema };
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
  /** Returns the JSON Schema. */
  readonly toJSON: () => JsonSchema;

  /** @internal */
  constructor(handle: number, toJSON: () => JsonSchema, isOptional = false) {
    this.handle = handle;
    this.toJSON = toJSON;
    this.isOptional = isOptional;
  }

  /** Allows a field to be absent, or a payload to be empty. */
  optional(): Schema<T | undefined> {
    return new Schema(define("optional", [this]), this.toJSON, true);
  }

  /** Allows `null`. */
  nullable(): Schema<T | null> {
    return new Schema(
      define("nullable", [this]),
      () => ({ anyOf: [this.toJSON(), { type: "null" }] }),
      this.isOptional,
    );
  }

  /** Adds a description to the JSON Schema, which generated clients show. */
  describe(description: string): Schema<T> {
    return new Schema(this.handle, () => ({ ...this.toJSON(), description }), this.isOptional);
  }

  /** Rejects the values for which `accepts` returns false. The JSON Schema does not include this condition. */
  refine(accepts: (value: Exclude<T, undefined>) => boolean, problem: string): Schema<T> {
    return refined(this, (value) => (accepts(value) ? [value] : problem), this.toJSON);
  }

  /** Parses and validates JSON without rounding integers. Throws a `TypeError` if it does not match. */
  parse(json: string | Uint8Array): T {
    return native.parse(this.handle, json) as T;
  }

  /** Validates a value, and returns it as JSON. Throws a `TypeError` if it does not match. */
  stringify(value: T): string {
    return native.stringify(this.handle, value);
  }
}

function define(
  kind: (typeof KINDS)[number],
  inner: Schema<unknown>[] = [],
  values: readonly unknown[] = [],
  extra?: unknown,
): number {
  const handles = inner.map((schema) => schema.handle);
  return native.define(KINDS.indexOf(kind), handles, values, extra);
}

function refined<T>(inner: Schema<unknown>, refinement: Refinement, toJSON: () => JsonSchema): Schema<T> {
  return new Schema(define("refined", [inner], [], refinement), toJSON, inner.isOptional);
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
const BYTES = primitive<Uint8Array>("bytes", {});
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
    const array = new Schema<T[]>(define("array", [items]), () => ({ type: "array", items: items.toJSON() }));
    return constrained(array, options, ({ length }) => outside(length, options?.minItems, options?.maxItems, " items"));
  },

  /** An object with arbitrary field names. */
  record<T>(values: Schema<T>): Schema<Record<string, T>> {
    return new Schema(define("record", [values]), () => ({ type: "object", additionalProperties: values.toJSON() }));
  },

  /** An object. Only the declared fields are read and written, in the order of their declaration. */
  object<F extends Fields>(fields: F): Schema<ObjectOf<F>> {
    return new Schema(define("object", Object.values(fields), Object.keys(fields)), () => ({
      type: "object",
      properties: Object.fromEntries(Object.entries(fields).map(([name, field]) => [name, field.toJSON()])),
      required: Object.keys(fields).filter((name) => !fields[name]?.isOptional),
    }));
  },

  /** The first alternative that matches. Give alternatives that are objects a literal field to tell them apart. */
  union<A extends Schema<unknown>[]>(...alternatives: A): Schema<Infer<A[number]>> {
    const toJSON = () => ({ anyOf: alternatives.map((alternative) => alternative.toJSON()) });
    const isOptional = alternatives.some((alternative) => alternative.isOptional);
    return new Schema(define("union", alternatives), toJSON, isOptional);
  },

  json: (): Schema<Json> => JSON_VALUE,

  /** Raw bytes instead of JSON. This can only be the schema of a whole payload, reply, row or event. */
  bytes: (): Schema<Uint8Array> => BYTES,

  /** A schema of a library that implements Standard Schema, such as Zod. */
  standard<T>(schema: StandardSchema<T>): Schema<T> {
    const standard = schema["~standard"];
    const validate = (value: unknown): string | [T] => {
      const result = standard.validate(value);
      if (result instanceof Promise) throw new TypeError("a schema must validate synchronously");
      return result.issues ? result.issues.map(describeIssue).join("; ") : [result.value];
    };
    const toJSON = () => ({ ...standard.jsonSchema?.input({ target: "draft-2020-12" }), $schema: undefined });
    return refined(JSON_VALUE, validate, toJSON);
  },
};

function describeIssue({ path = [], message }: StandardIssue): string {
  const pointer = path.map((step) => `/${String(typeof step === "object" ? step.key : step)}`).join("");
  return pointer ? `${pointer}: ${message}` : message;
}

/** Any JSON value, or none. */
export const ANYTHING: Schema<unknown> = JSON_VALUE.optional();
export const INTEGER = s.integer();
