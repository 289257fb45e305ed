// The functions of the runtime, which runtime/bindings.c and runtime/tables.c implement.

/** The key of a row, an event or a timer. A string is stored as UTF-8. */
export type Key = string | Uint8Array;

/** The kinds of schema, in the order of runtime/schema.h. */
export const KINDS = [
  ...["json", "bytes", "string", "boolean", "number", "integer", "bigint", "int64"],
  ...["enum", "array", "record", "object", "union", "optional", "nullable", "refined", "standard"],
] as const;

/** The flags of runtime/collation.h. */
export const COLLATION = { numeric: 1, upperFirst: 2, posix: 4 };

/** The address of a schema in the runtime. */
type Handle = number;

/** An iteration over a table or an index. The runtime closes it when it is no longer referenced. */
type Cursor = object;

/** The functions that the runtime calls. They read their input with `input`, and write their result with `output`. */
export interface Dispatcher {
  apply(name: string, version: number): void;
  query(name: string): void;
  migrate(table: string, from: number, to: number, key: Key): void;
  describe(): void;
  /** Writes the reason if the uncaught exception is a refusal, and returns whether it is one. */
  refuse(exception: unknown): boolean;
}

interface Native {
  define: (kind: number, schemas: Handle[], values: readonly unknown[], extra: unknown) => Handle;
  serve: (dispatcher: Dispatcher) => void;
  input: (schema: Handle, onMismatch: (problem: string) => never) => unknown;
  output: (schema: Handle, value: unknown) => void;
  parse: (schema: Handle, text: Key) => unknown;
  stringify: (schema: Handle, value: unknown) => string;
  toUtf8: (text: Key) => Uint8Array;
  /** Returns `undefined` if `fatal` is set and the bytes are not UTF-8. */
  fromUtf8: (bytes: Key, fatal: boolean) => string | undefined;
  /** Returns `undefined` if the order depends on a character beyond printable ASCII. */
  collate: (one: string, other: string, flags: number) => number | undefined;
  log: (line: string) => void;
  mapStack: (stack: string) => string;
  time: () => number;
  index: () => bigint;
  random: () => number;
  randomBits: () => bigint;
  get: (table: string, key: Key, schema: Handle) => unknown;
  has: (table: string, key: Key) => boolean;
  put: (table: string, key: Key, schema: Handle, document: unknown) => void;
  delete: (table: string, key: Key) => void;
  emit: (stream: string, key: Key | null, schema: Handle, event: unknown) => void;
  /** `limit` must be at least 1. */
  openCursor: (
    source: string,
    start: Key,
    end: Key | undefined,
    limit: number,
    reverse: boolean,
    schema: Handle,
  ) => Cursor;
  /** Returns a `Row`, or `undefined` at the end of the range. */
  nextRow: (cursor: Cursor) => object | undefined;
}

/** In Node.js, a test can import an application's declarations, but only a `MemoryHost` can run its handlers. */
function outsideModule(_: Native, name: string | symbol): () => Handle {
  return () => {
    if (name === "define") return 0;
    throw new Error("This function works only inside an application's module. Run the command with a MemoryHost.");
  };
}

export const native: Native =
  (globalThis as { seachangeRuntime?: Native }).seachangeRuntime ?? new Proxy({} as Native, { get: outsideModule });
