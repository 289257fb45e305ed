import { native, type Key } from "./native.js";
import { scanIndex, scanKeys, type IndexRange, type KeyRange, type Row } from "./scan.js";
import { INTEGER, type Schema } from "./schema.js";
import { logTime } from "./time.js";

// Looking these up in every call would cost fuel in loops that write.
const { put: putRow, delete: deleteRow } = native;

export interface Index {
  /** The indexed fields, most significant first. Each is a JSON pointer with an optional leading slash. */
  fields: string[];
  unique?: boolean;
}

/** The conversion between another shape of a table's documents and its current shape, `T`. */
export interface Conversion<T, Other = unknown> {
  shape: number;
  schema: Schema<Other>;
  up(document: Other, key: Key): T;
  /** The inverse of `up`, which makes a revert possible. */
  down(document: T, key: Key): Other;
}

/** Declares a conversion. This function only helps the type checker to infer the other shape's type. */
export function conversion<T, Other>(declaration: Conversion<T, Other>): Conversion<T, Other> {
  return declaration;
}

/** The conversion between two neighbouring shapes of a chain. */
interface Link<Earlier, Later> {
  up(document: Earlier, key: Key): Later;
  down(document: Later, key: Key): Earlier;
}

/** A table's shapes in order, with a conversion between each two neighbours. The last shape has the type `T`. */
export class Chain<T> {
  /** The number of the last shape. */
  readonly shape: number;
  readonly schema: Schema<T>;
  /** The earlier shapes, each with its conversion to the next one. */
  readonly links: readonly Conversion<unknown>[];

  /** @internal */
  constructor(shape: number, schema: Schema<T>, links: Conversion<unknown>[]) {
    this.shape = shape;
    this.schema = schema;
    this.links = links;
  }

  /** Returns a chain with one more shape. `up` converts to that shape from the previous one, and `down` back. */
  to<Next>(shape: number, schema: Schema<Next>, link: NoInfer<Link<T, Next>>): Chain<Next> {
    if (shape <= this.shape) {
      throw new RangeError(`Shape ${shape} cannot follow shape ${this.shape} in a chain. Use a higher number.`);
    }
    return new Chain(shape, schema, [...this.links, { ...link, shape: this.shape, schema: this.schema }]);
  }
}

/** Starts a chain of conversions at a table's earliest shape. */
export function chain<T>(shape: number, schema: Schema<T>): Chain<T> {
  return new Chain(shape, schema, []);
}

interface Options<T, I extends string> {
  indexes?: Record<I, Index>;
  /** The number of the document format. The default is 1. */
  shape?: number;
  /** The conversions between neighbouring shapes. The chain must end at `shape`. It requires level 4. */
  chain?: Chain<NoInfer<T>>;
  /** A direct conversion for every other shape that the table has had, except for those in `chain`. */
  converts?: Conversion<NoInfer<T>>[];
}

/** A table with documents of type `T`, and indexes named `I`. Its methods work only while a handler runs. */
export class Table<T, I extends string = string> {
  readonly name: string;
  readonly schema: Schema<T>;
  readonly options: Options<T, I>;

  /** @internal */
  constructor(name: string, schema: Schema<T>, options: Options<T, I>) {
    this.name = name;
    this.schema = schema;
    this.options = options;
  }

  /** Returns a copy of the document, or `undefined` if the row does not exist. */
  get(key: Key): T | undefined {
    return native.get(this.name, key, this.schema.handle) as T | undefined;
  }

  has(key: Key): boolean {
    return native.has(this.name, key);
  }

  /**
   * Inserts or replaces a row, and removes its expiry time. If this command has read the row, stored top-level fields
   * that the schema does not declare are preserved. To discard them, delete the row first.
   */
  put(key: Key, document: T): void {
    putRow(this.name, key, this.schema.handle, document);
  }

  /** Deletes a row, if it exists. */
  delete(key: Key): void {
    deleteRow(this.name, key);
  }

  /** Writes a row that expires at the given log time. */
  putUntil(key: Key, document: T, atMs: number): void {
    this.put(key, document);
    this.expire(key, atMs);
  }

  /** Sets the expiry time of a row, in milliseconds since the Unix epoch. */
  expire(key: Key, atMs: number): void {
    putRow(`/until/${this.name}`, key, INTEGER.handle, logTime(atMs));
  }

  /** Removes the expiry time of a row. */
  keep(key: Key): void {
    deleteRow(`/until/${this.name}`, key);
  }

  expiresAt(key: Key): number | undefined {
    return native.get(`/until/${this.name}`, key, INTEGER.handle) as number | undefined;
  }

  /** Iterates over rows in key order. The iteration sees the writes that are made during it. */
  scan(range: KeyRange = {}): Generator<Row<T>, void> {
    return scanKeys(this.name, this.schema, range);
  }

  /** Iterates over rows in the order of an index. It skips a row that it has returned and that was written since. */
  index(name: I, range: IndexRange = {}): Generator<Row<T>, void> {
    return scanIndex(this.name, name, this.schema, range);
  }
}

/** Declares a table. List it in the application's `tables`. */
export function table<T, I extends string = never>(
  name: string,
  schema: Schema<T>,
  options: Options<T, I> = {},
): Table<T, I> {
  const { shape = 1, chain } = options;
  if (chain && chain.shape !== shape) {
    throw new RangeError(
      `The table ${name} has shape ${shape}, but its chain ends at shape ${chain.shape}. Give both the same number.`,
    );
  }
  return new Table(name, schema, options);
}
