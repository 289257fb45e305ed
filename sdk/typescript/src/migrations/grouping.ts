// The rules that assign a table's rows to groups.
import type { Grouping } from "../step.js";
import type { Table } from "../table.js";
import type { Field } from "./aggregate.js";

/** A table with a rule for grouping its rows. A table that is listed without one is grouped by key. */
export interface Grouped<G extends Grouping | "shared" = Grouping> {
  readonly table: Table<unknown>;
  readonly grouping: G;
}

/** Groups rows by a string or number in their documents, such as the key of their parent. */
export function byField<T>(table: Table<T>, field: NoInfer<Field<T>>): Grouped {
  return { table, grouping: `field:${field}` };
}

/** Groups rows by the part of their keys before the first `separator`. */
export function byPrefix(table: Table<unknown>, separator: string): Grouped {
  return { table, grouping: `prefix:${separator}` };
}

/** Lets several groups return the same row of a new table, which is then stored once. */
export function shared(table: Table<unknown>): Grouped<"shared"> {
  return { table, grouping: "shared" };
}
