import type { Application, ExpectedDifference, Move } from "../application.js";
import type { Cast } from "../handler.js";
import { ANYTHING, INCOMPLETE, type JsonSchema, type Schema } from "../schema.js";
import type { Step } from "../step.js";
import type { Conversion, Index } from "../table.js";
import type { MigrationDescription } from "./migrations.js";

interface Operation {
  name: string;
  payload: JsonSchema;
  reply: JsonSchema;
}

/** An application's declarations as JSON, from which the build writes the manifest. */
export interface Description {
  name: string;
  version: number;
  about: string;
  commands: (Operation & { version: number; internal: boolean; upcasts: Cast[] })[];
  queries: Operation[];
  tables: {
    name: string;
    schema: JsonSchema;
    /** Whether `schema` describes every part of every row. */
    describesRows: boolean;
    isRefined: boolean;
    shape: number;
    converts: number[];
    chain: number[];
    indexes: Record<string, Index>;
  }[];
  streams: { name: string; schema: JsonSchema; eventVersion?: number; downcasts?: Cast[] }[];
  config: { name: string; value: unknown }[];
  endpoints: string[];
  propagateIdempotencyKeys: boolean;
  /** `null` if the application does not use a history. */
  migrations: MigrationDescription[] | null;
  moves: Move[];
  steps: Omit<Step, "run">[];
  expectedDifferences: ExpectedDifference[];
}

function operation({
  name,
  payload,
  reply,
}: {
  name: string;
  payload: Schema<unknown>;
  reply: Schema<unknown>;
}): Operation {
  return { name, payload: payload.toJSON(), reply: reply.toJSON() };
}

/**
 * Describes the stored rows that a schema can read. For a Standard Schema, these are its inputs: a stored row may lack
 * a field that has a default, and may have fields of another version.
 */
export function rowSchema(schema: Schema<unknown>): { schema: JsonSchema; describesRows: boolean } {
  try {
    const json = schema.toJSON();
    if (ANYTHING.stringify(json).includes(INCOMPLETE)) return { schema: {}, describesRows: false };
    // With an optional schema, a row can be empty, which is not JSON.
    return { schema: json, describesRows: !schema.isOpaque && !schema.isOptional };
  } catch {
    // A library throws for a type that JSON Schema cannot express.
    return { schema: {}, describesRows: false };
  }
}

function shapesOf(conversions: readonly Conversion<unknown>[] = []): number[] {
  return conversions.map(({ shape }) => shape);
}

export function describe(app: Required<Application>): Description {
  return {
    ...app,
    commands: app.commands.map((command) => {
      const { version, internal, upcasts } = command;
      return { ...operation(command), version, internal, upcasts };
    }),
    queries: app.queries.map(operation),
    // The code that describes the entries is bundled only if there are any.
    migrations: app.migrations && [],
    steps: app.steps.map(({ name, from, to, reads }) => ({ name, from, to, reads })),
    tables: app.tables.map(({ name, schema, options: { shape = 1, converts = [], chain, indexes = {} } }) => {
      return {
        name,
        ...rowSchema(schema),
        isRefined: schema.isRefined,
        shape,
        converts: shapesOf(converts),
        chain: shapesOf(chain?.links),
        indexes,
      };
    }),
    streams: app.streams.map(({ name, schema, options }) => ({ name, schema: schema.toJSON(), ...options })),
    config: app.config.map(({ name, schema, value }) => ({ name, value: ANYTHING.parse(schema.stringify(value)) })),
  };
}
