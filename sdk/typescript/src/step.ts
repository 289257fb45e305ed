// Steps, which convert groups of rows between two layouts. docs/reference/steps.md describes them.
import { native } from "./native.js";
import { s, type Json } from "./schema.js";
import type { Table } from "./table.js";

/** The rule that assigns a table's rows to groups. */
export type Grouping = "key" | `prefix:${string}` | `field:${string}`;

interface Declaration {
  /** The step's identity. An application runs each name once. */
  name: string;
  /** The tables of the previous version. */
  from: Record<string, Grouping>;
  to: Record<string, Grouping | "shared">;
  /** The tables that the functions look up, each with the fields that they need, or with `*` for all fields. */
  reads?: Record<string, string[]> | undefined;
}

/** A conversion of groups of rows. */
export interface Step extends Declaration {
  /** @internal */
  run(direction: "up" | "down"): void;
}

export interface WireRow {
  table: string;
  key: string;
  document: Json;
  expires_ms?: number | null | undefined;
}

/** The rows that one call converts, and the rows that it returns for the other layout. */
export class Group {
  /** The key, key prefix or field value that the rows have in common. */
  readonly id: string;
  readonly #input: WireRow[];
  readonly #output: WireRow[];

  /** @internal */
  constructor(id: string, input: WireRow[], output: WireRow[]) {
    this.id = id;
    this.#input = input;
    this.#output = output;
  }

  /** Returns the document of the row whose key is the group's id. */
  row<T>(table: Table<T>): T | undefined {
    return this.rows(table).find(({ key }) => key === this.id)?.document;
  }

  /** Returns the group's rows in a table, in key order. */
  rows<T>({ name, schema }: Table<T>): { key: string; document: T; expiresAt: number | null }[] {
    return this.#input
      .filter(({ table }) => table === name)
      .map(({ key, document, expires_ms = null }) => {
        return { key, document: schema.parse(s.json().stringify(document)), expiresAt: expires_ms };
      });
  }

  /** Adds a row to the result. By default, it expires with the group. `null` makes it permanent. */
  put<T>({ name, schema }: Table<T>, key: string, document: NoInfer<T>, expiresAt?: number | null): void {
    this.#output.push({
      table: name,
      key,
      document: s.json().parse(schema.stringify(document)),
      expires_ms: expiresAt,
    });
  }

  /** Reads a shared row, or the fields of another row that are listed under `reads`. */
  lookup<T>(table: Table<T>, key: string): T | undefined {
    return table.get(key);
  }

  /** Returns the generated key for the row `key` of an old table. Only `up` can call this. */
  newKey(table: Table<unknown>, key: string): string {
    return request(`/new-key/${table.name}`, key);
  }

  /** Returns the old key of the row `key` of a new table, or `key` if it has none. Only `down` can call this. */
  oldKey(table: Table<unknown>, key: string): string {
    return request(`/old-key/${table.name}`, key);
  }

  /** Returns the first 32 hexadecimal digits of the SHA-256 of a value's JSON, for use as the key of a shared row. */
  digest(value: Json): string {
    return request("/digest", s.json().stringify(value));
  }
}

function request(table: string, key: string): string {
  return native.get(table, key, s.string().handle) as string;
}

function rejectInput(problem: string): never {
  throw new TypeError(`the group is not valid JSON: ${problem}`);
}

/** Passes the current call's group to `convert`, and replies with the rows that it adds to `output`. */
export function convertGroup(convert: (id: string, input: WireRow[], output: WireRow[]) => void): void {
  const { id, rows } = native.input(s.json().handle, rejectInput) as { id: string; rows: WireRow[] };
  const output: WireRow[] = [];
  convert(id, rows, output);
  native.output(s.json().handle, output);
}

/** Declares a step. List it under the application's `steps`. */
export function step(declaration: Declaration & Record<"up" | "down", (group: Group) => void>): Step {
  return {
    ...declaration,
    run: (direction) => convertGroup((id, input, output) => declaration[direction](new Group(id, input, output))),
  };
}
