// Values over any number of rows of the old layout, which the cluster maintains for a migration's `up`.
import { s, type Schema } from "../schema.js";
import type { Table } from "../table.js";
import type { AggregateDeclaration } from "./part.js";

/** The name of a field of `T`, or a JSON pointer. */
export type Field<T> = (T extends unknown ? keyof T & string : never) | `/${string}`;

/** An aggregate with results of type `R`. It is looked up with one value for each field in `By`. */
export interface Aggregate<R = unknown, By extends readonly string[] = readonly string[]> {
  /** This field exists only for the type checker. */
  readonly by?: By;
  /** @internal */
  readonly declaration: AggregateDeclaration;
  /** @internal */
  readonly result: Schema<R>;
}

/** The function with which `up` looks up an aggregate. */
export type AggregateLookup<A> =
  A extends Aggregate<infer R, infer By>
    ? (...values: { [N in keyof By]: string | number | bigint | boolean }) => R
    : never;

interface Selection<By> {
  /** The fields that must equal the looked-up values. Without them, the aggregate covers the whole table. */
  by?: By;
}

interface OfField<T, R, By> extends Selection<By> {
  field: Field<T>;
  /** The schema of the result. A result that does not match it fails the conversion, instead of being rounded. */
  as: Schema<R>;
}

function declared<R, By extends readonly string[]>(
  name: AggregateDeclaration["function"],
  table: Table<unknown>,
  { by, field }: { by?: By; field?: string | undefined },
  result: Schema<R>,
): Aggregate<R, By> {
  return { declaration: { function: name, table: table.name, by: by?.length ? [...by] : undefined, field }, result };
}

/** The functions that declare aggregates. List the results under `aggregates` in `convertGroups`. */
export const aggregate = {
  /** The number of matching rows. */
  count<T, const By extends readonly Field<T>[] = []>(
    table: Table<T>,
    options: Selection<By> = {},
  ): Aggregate<number, By> {
    return declared("count", table, options, s.integer());
  },

  /** The exact sum of a field, or 0 if no row matches. */
  sum<T, R extends number | bigint, const By extends readonly Field<T>[] = []>(
    table: Table<T>,
    options: OfField<T, R, By>,
  ): Aggregate<R, By> {
    return declared("sum", table, options, options.as);
  },

  /** The smallest value of a field, or `null` if no row matches. */
  min<T, R, const By extends readonly Field<T>[] = []>(
    table: Table<T>,
    options: OfField<T, R, By>,
  ): Aggregate<R | null, By> {
    return declared("min", table, options, options.as.nullable());
  },

  /** The largest value of a field, or `null` if no row matches. */
  max<T, R, const By extends readonly Field<T>[] = []>(
    table: Table<T>,
    options: OfField<T, R, By>,
  ): Aggregate<R | null, By> {
    return declared("max", table, options, options.as.nullable());
  },

  /** The key of the first matching row, in the order of `orderBy` and then of keys, or `null` if no row matches. */
  first<T, const By extends readonly Field<T>[] = []>(
    table: Table<T>,
    options: Selection<By> & { orderBy?: Field<T> } = {},
  ): Aggregate<string | null, By> {
    return declared("first", table, { ...options, field: options.orderBy }, s.string().nullable());
  },
};
