// Runs a module against a Store. This is the host's side of docs/reference/wasm-abi.md.
import { Instance, Trap, type CompiledModule } from "../build/instance.js";
import type { Description } from "../guest/describe.js";
import { Refusal } from "../refusal.js";
import type { Json } from "../schema.js";
import { scanIndex } from "./indexes.js";
import { expiryOf, type Store } from "./store.js";
import { fieldsOf } from "./values.js";

/** The length of an absent key or bound. */
const ABSENT = -1;
const KEY_BYTES_MAX = 1 << 10;
const DOCUMENT_BYTES_MAX = 1 << 20;
/** A host may return fewer rows than a scan requests. This small limit makes tests cover several pages. */
const PAGE_ROWS_MAX = 7;
const CALL_PATH = /^(?:$|\?|\/(?!\/))[\w\-.~!$&'()*+,;=:@/?%[\]]*$/;

/** The log entry in which a call runs. */
export interface Entry {
  timeMs: number;
  index: bigint;
}

export class Guest {
  /** The lines that the application has logged. */
  readonly log: string[] = [];
  readonly #module: CompiledModule;
  readonly #app: Description;
  readonly #store: Store;
  #instance: Instance;
  #entry: Entry = { timeMs: 0, index: 0n };
  #canWrite = false;
  #random = 0n;

  constructor(module: CompiledModule, app: Description, store: Store) {
    [this.#module, this.#app, this.#store] = [module, app, store];
    this.#instance = this.#start();
  }

  /** Calls an export, and returns the reply. Throws a `Refusal` or a `Trap`. */
  call(name: "apply" | "query" | "migrate", input: Buffer, entry: Entry): Buffer {
    [this.#entry, this.#random, this.#canWrite] = [entry, entry.index, name === "apply"];
    const instance = this.#instance;
    let output;
    try {
      const address = Number(instance.call("buffer", input.length));
      instance.memory.set(input, address);
      output = instance.output(name, address, input.length);
    } catch (error) {
      this.#instance = this.#start();
      throw error;
    } finally {
      this.log.push(...instance.log());
    }
    if (output.length > 1 + DOCUMENT_BYTES_MAX) throw new Trap("the reply exceeds 1 MiB");
    if (output[0] === 0) return output.subarray(1);
    const { code, reason, ...details } = fieldsOf(output.subarray(1));
    throw new Refusal(code as string, reason as string, details as Record<string, Json>);
  }

  #start(): Instance {
    const bytes = (address: number, length: number) => this.#instance.read(address, length);
    const optional = (address: number, length: number) => (length === ABSENT ? null : bytes(address, length));
    const name = (address: number, length: number) => bytes(address, length).toString();
    const imports: Record<
      string,
      (...parameters: [number, number, number, number, number, number, number, number, number, number]) => unknown
    > = {
      get: (table, tableLength, key, keyLength, out, capacity) => {
        const document = this.#store.get(this.#declared(name(table, tableLength)), bytes(key, keyLength));
        if (document && document.length <= capacity) this.#instance.memory.set(document, out);
        return BigInt(document?.length ?? -1);
      },
      put: (table, tableLength, key, keyLength, document, length) =>
        this.#write(name(table, tableLength), bytes(key, keyLength), bytes(document, length)),
      delete: (table, tableLength, key, keyLength) =>
        this.#write(name(table, tableLength), bytes(key, keyLength), undefined),
      scan: (table, tableLength, start, startLength, end, endLength, limit, reverse, out, capacity) => {
        const rows = this.#scan(name(table, tableLength), bytes(start, startLength), optional(end, endLength));
        const page = (reverse ? rows.reverse() : rows).slice(0, Math.min(limit, PAGE_ROWS_MAX));
        return this.#writePage(
          page.map(({ key, document }) => Buffer.concat([...withLength(key), ...withLength(document)])),
          out,
          capacity,
        );
      },
      emit: (stream, streamLength, key, keyLength, value, length) =>
        this.#emit(name(stream, streamLength), optional(key, keyLength), bytes(value, length)),
      time: () => BigInt(this.#entry.timeMs),
      index: () => this.#entry.index,
      random: () => this.#nextRandom(),
    };
    return new Instance(this.#module, imports);
  }

  #declared(table: string): string {
    const isDeclared = this.#app.tables.some(({ name }) => table === name || table === expiryOf(name));
    if (isDeclared || ["/config", "/caller", "/timers", "/calls"].includes(table)) return table;
    throw new Trap(`the table ${table} is not listed in the application's tables`);
  }

  #write(table: string, key: Buffer, document: Buffer | undefined): void {
    if (!this.#canWrite) throw new Trap("only a command can write");
    if (key.length > KEY_BYTES_MAX) throw new Trap("the key exceeds 1 KiB");
    if (document && document.length > DOCUMENT_BYTES_MAX) throw new Trap("the document exceeds 1 MiB");
    if (document && table === "/timers") this.#checkCommand(fieldsOf(document)["command"]);
    if (document && table === "/calls") this.#checkCall(fieldsOf(document));
    this.#store.set(this.#declared(table), key, document);
  }

  #checkCommand(command: unknown): void {
    if (this.#app.commands.some(({ name }) => name === command)) return;
    throw new Trap(`the command ${String(command)} is not listed in the application's commands`);
  }

  #checkCall(call: { endpoint?: string; path?: string; then?: string }): void {
    const { endpoint = "", path = "", then } = call;
    if (!this.#app.endpoints.includes(endpoint))
      throw new Trap(`the endpoint ${endpoint} is not listed in the application's endpoints`);
    if (!CALL_PATH.test(path) || /^[^?]*\/(?:\.|%2e){1,2}(?:$|[/?])/i.test(path))
      throw new Trap(`the call's path ${path} is invalid`);
    if (then !== undefined) this.#checkCommand(then);
  }

  #emit(stream: string, key: Buffer | null, value: Buffer): void {
    if (!this.#canWrite) throw new Trap("only a command can emit an event");
    if (!this.#app.streams.some(({ name }) => name === stream))
      throw new Trap(`the stream ${stream} is not listed in the application's streams`);
    if (value.length + (key?.length ?? 0) > DOCUMENT_BYTES_MAX) throw new Trap("the event exceeds 1 MiB");
    this.#store.emit({ stream, key, value });
  }

  #scan(source: string, start: Buffer, end: Buffer | null) {
    const [, table = source, indexName] = /^([^/]+)\/(.*)$/.exec(source) ?? [];
    const rows = this.#store.rows(this.#declared(table));
    if (indexName === undefined)
      return rows.filter(({ key }) => key.compare(start) >= 0 && (!end || key.compare(end) < 0));
    const index = this.#app.tables.find(({ name }) => name === table)?.indexes[indexName];
    if (!index || !end) throw new Trap(`the table ${table} has no index ${indexName}`);
    return scanIndex(index, rows, start, end);
  }

  #writePage(rows: Buffer[], out: number, capacity: number): bigint {
    let written = 0;
    for (const row of rows) {
      if (written + row.length > capacity) return BigInt(written || -row.length);
      this.#instance.memory.set(row, out + written);
      written += row.length;
    }
    return BigInt(written);
  }

  /** Returns the next number of SplitMix64, as the Rust SDK's test host does. */
  #nextRandom(): bigint {
    let bits = (this.#random = BigInt.asUintN(64, this.#random + 0x9e3779b97f4a7c15n));
    bits = BigInt.asUintN(64, (bits ^ (bits >> 30n)) * 0xbf58476d1ce4e5b9n);
    bits = BigInt.asUintN(64, (bits ^ (bits >> 27n)) * 0x94d049bb133111ebn);
    return bits ^ (bits >> 31n);
  }
}

/** Returns a little-endian integer of the given size in bytes. */
export function littleEndian(value: number, size: number): Buffer {
  const bytes = Buffer.alloc(size);
  bytes.writeUIntLE(value, 0, size);
  return bytes;
}

export function withLength(bytes: Buffer, size = 4): Buffer[] {
  return [littleEndian(bytes.length, size), bytes];
}
