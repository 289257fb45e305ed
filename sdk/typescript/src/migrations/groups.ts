// The part that converts groups of rows.
import { native } from "../native.js";
import { s } from "../schema.js";
import { convertGroup, Group, type Grouping, type WireRow } from "../step.js";
import type { Table } from "../table.js";
import type { Aggregate, AggregateLookup } from "./aggregate.js";
import type { Grouped } from "./grouping.js";
import type { Direction, Part } from "./part.js";

type Aggregates = Record<string, Aggregate>;
type AnyGrouped = Grouped<Grouping | "shared">;

interface Declaration<A extends Aggregates> {
  /** The tables of the old layout. */
  from: (Table<unknown> | Grouped)[];
  /** The tables of the new layout. */
  to: (Table<unknown> | AnyGrouped)[];
  /** The tables that the functions look up. Declare only the fields that they need. */
  reads?: Table<unknown>[];
  aggregates?: A;
  /** Whether `up` gives the rows of a table that is grouped by key the keys from `newKey`, or keys that it computes. */
  changesKeys?: boolean | "computed";
  up: (group: Group, aggregates: { [N in keyof A]: AggregateLookup<A[N]> }) => void;
  down: (group: Group) => void;
}

/** The declarations that one direction can use. */
interface Scope {
  direction: Direction;
  inputs: Table<unknown>[];
  outputs: Table<unknown>[];
  lookups: Table<unknown>[];
}

/** A group that rejects the declarations of the wrong layout, which would silently read or write no fields. */
class CheckedGroup extends Group {
  readonly #scope: Scope;

  constructor(id: string, input: WireRow[], output: WireRow[], scope: Scope) {
    super(id, input, output);
    this.#scope = scope;
  }

  override rows<T>(table: Table<T>): { key: string; document: T; expiresAt: number | null }[] {
    const { direction, inputs } = this.#scope;
    this.#check(table, inputs, "read", direction === "up" ? "from" : "to");
    return super.rows(table);
  }

  override put<T>(table: Table<T>, key: string, document: NoInfer<T>, expiresAt?: number | null): void {
    const { direction, outputs } = this.#scope;
    this.#check(table, outputs, "write", direction === "up" ? "to" : "from");
    super.put(table, key, document, expiresAt);
  }

  override lookup<T>(table: Table<T>, key: string): T | undefined {
    this.#check(table, this.#scope.lookups, "look up", "reads");
    return super.lookup(table, key);
  }

  #check(table: Table<unknown>, allowed: Table<unknown>[], verb: string, list: string): void {
    if (allowed.includes(table)) return;
    throw new TypeError(
      `${this.#scope.direction} cannot ${verb} this declaration of the table ${table.name}: use one that \`${list}\` lists`,
    );
  }
}

function grouped(entry: Table<unknown> | AnyGrouped): AnyGrouped {
  return "grouping" in entry ? entry : { table: entry, grouping: "key" };
}

function groupings(entries: AnyGrouped[]): Record<string, string> {
  const byName = Object.fromEntries(entries.map(({ table, grouping }) => [table.name, grouping]));
  if (Object.keys(byName).length < entries.length)
    throw new TypeError("`from` or `to` lists a table twice. Remove one.");
  return byName;
}

/** Returns the pointers to the top-level fields that a table's schema reads, or `*` if it may read any. */
function fieldsOf({ schema }: Table<unknown>): string[] {
  let json;
  try {
    json = schema.toJSON();
  } catch {
    // A library throws for a type that JSON Schema cannot express.
    return ["*"];
  }
  const { type, properties, additionalProperties } = json;
  if (type !== "object" || !properties || additionalProperties) return ["*"];
  const pointer = (name: string) => `/${name.replaceAll("~", "~0").replaceAll("/", "~1")}`;
  return Object.keys(properties).map((name) => (/^[\w-]+$/.test(name) ? name : pointer(name)));
}

/** `up` and `down` can look up the same table with different declarations, so their fields are combined. */
function readFields(tables: Table<unknown>[]): Record<string, string[]> {
  const reads = new Map<string, string[]>();
  for (const table of tables) {
    const fields = [...new Set([...(reads.get(table.name) ?? []), ...fieldsOf(table)])];
    reads.set(table.name, fields.includes("*") ? ["*"] : fields);
  }
  return Object.fromEntries(reads);
}

/** Names in a manifest have no capital letters. */
function manifestName(name: string): string {
  return name.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
}

function lookupOf(name: string, { result }: Aggregate): (...values: (string | number)[]) => unknown {
  const source = `/aggregate/${manifestName(name)}`;
  return (...values) => native.get(source, s.json().stringify(values), result.handle);
}

/** Converts groups of rows, for changes that involve several rows or tables. */
export function convertGroups<A extends Aggregates = Record<never, never>>(declaration: Declaration<A>): Part {
  const { reads = [], changesKeys = false, up, down } = declaration;
  const from = declaration.from.map(grouped);
  const to = declaration.to.map(grouped);
  const aggregates = Object.entries<Aggregate>(declaration.aggregates ?? {});
  const lookups = Object.fromEntries(aggregates.map(([name, aggregate]) => [name, lookupOf(name, aggregate)]));
  const tablesOf = (entries: AnyGrouped[]) => entries.map(({ table }) => table);
  const shared = tablesOf(to.filter(({ grouping }) => grouping === "shared"));
  const unshared = tablesOf(to).filter((table) => !shared.includes(table));
  const scopes: Record<Direction, Scope> = {
    up: { direction: "up", inputs: tablesOf(from), outputs: tablesOf(to), lookups: reads },
    down: { direction: "down", inputs: unshared, outputs: tablesOf(from), lookups: [...reads, ...shared] },
  };
  const groups = {
    from: groupings(from),
    to: groupings(to),
    reads: reads.length > 0 ? readFields(reads) : undefined,
    changes_keys: changesKeys === true || undefined,
    computes_keys: changesKeys === "computed" || undefined,
    aggregates:
      aggregates.length > 0
        ? Object.fromEntries(aggregates.map(([name, aggregate]) => [manifestName(name), aggregate.declaration]))
        : undefined,
  };
  return {
    declare: () => ({ kind: "groups", groups }),
    outputs: tablesOf(to),
    run: (direction) =>
      convertGroup((id, input, output) => {
        const group = new CheckedGroup(id, input, output, scopes[direction]);
        if (direction === "up") up(group, lookups as Parameters<typeof up>[1]);
        else down(group);
      }),
    inverse() {
      if (shared.length > 0 || aggregates.length > 0 || changesKeys) {
        throw new TypeError(
          "undo cannot invert shared tables, aggregates or changed keys. Write the opposite conversion.",
        );
      }
      const inverseDown = (group: Group) => up(group, lookups as Parameters<typeof up>[1]);
      return convertGroups({ from: to as Grouped[], to: from, reads, up: down, down: inverseDown });
    },
  };
}
