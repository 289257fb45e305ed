// The tables and streams of a MemoryHost.

export interface StoredRow {
  key: Buffer;
  document: Buffer;
}

export interface StoredEvent {
  stream: string;
  key: Buffer | null;
  value: Buffer;
}

export function expiryOf(table: string): string {
  return `/until/${table}`;
}

export class Store {
  readonly events: StoredEvent[] = [];
  /** The documents by table and key. A key is decoded as Latin-1, so that strings sort like its bytes. */
  readonly #tables = new Map<string, Map<string, Buffer>>();
  /** The steps that undo the current transaction, in the order of its writes. */
  #undo: (() => void)[] = [];

  #table(name: string): Map<string, Buffer> {
    const table = this.#tables.get(name) ?? new Map<string, Buffer>();
    this.#tables.set(name, table);
    return table;
  }

  get(table: string, key: Buffer): Buffer | undefined {
    return this.#table(table).get(key.toString("latin1"));
  }

  /** Writes a row, or deletes it if `document` is `undefined`. Either removes the row's expiry time. */
  set(table: string, key: Buffer, document: Buffer | undefined): void {
    const [rows, text] = [this.#table(table), key.toString("latin1")];
    const write = (value: Buffer | undefined) => (value ? rows.set(text, value) : rows.delete(text));
    const before = rows.get(text);
    this.#undo.push(() => write(before));
    write(document);
    if (!table.startsWith("/")) this.set(expiryOf(table), key, undefined);
  }

  emit(event: StoredEvent): void {
    this.events.push(event);
    this.#undo.push(() => this.events.pop());
  }

  /** Returns the rows of a table in key order. */
  rows(table: string): StoredRow[] {
    const rows = [...this.#table(table)].sort(([one], [other]) => (one < other ? -1 : 1));
    return rows.map(([key, document]) => ({ key: Buffer.from(key, "latin1"), document }));
  }

  /** Deletes the rows that expire at or before the given time. */
  expire(timeMs: number): void {
    for (const name of [...this.#tables.keys()].filter((name) => !name.startsWith("/"))) {
      const expired = this.rows(expiryOf(name)).filter(({ document }) => Number(document.toString()) <= timeMs);
      for (const { key } of expired) this.set(name, key, undefined);
    }
  }

  /** Runs `action`, and undoes its writes if it throws or if `keep` is false. */
  transaction<T>(keep: boolean, action: () => T): T {
    this.#undo = [];
    try {
      const result = action();
      if (keep) this.#undo = [];
      return result;
    } finally {
      for (const step of this.#undo.reverse()) step();
    }
  }
}
