// Runs a module against a Store. This is the host's side of docs/reference/wasm-abi.md.
import { createHash } from "node:crypto";

import { Trap, type CompiledModule } from "../build/instance.js";
import type { Description } from "../guest/describe.js";
import { Refusal } from "../refusal.js";
import type { Json } from "../schema.js";
import { scanIndex } from "./indexes.js";
import { MeteredInstance } from "./meter.js";
import { expiryOf, type Store } from "./store.js";
import { fieldsOf, isRecord } from "./values.js";

/** The length of an absent key or bound. */
const ABSENT = -1;
const KEY_BYTES_MAX = 1 << 10;
const DOCUMENT_BYTES_MAX = 1 << 20;
const SCANNED_ROW_FUEL = 500;
const EFFECTS_BYTES_MAX = 16 << 20;

// The rules for calls are those of crates/machine/src/calls/model.
const METHODS = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE"];
const CALL_PATH = /^(?:$|\?|\/(?!\/))[\w\-.~!$&'()*+,;=:@/?%[\]]*$/;
const DOT_SEGMENT = /[/\\]\.\.?(?:$|[/\\;?#\0- ])/;
const PATH_BYTES_MAX = 8 << 10;
const PATH_DECODINGS_MAX = 4;
const HEADER_NAME = /^[\w!#$%&'*+\-.^`|~]{1,64}$/;
const RESERVED_HEADER =
  /^(?:connection|content-length|expect|forwarded|host|idempotency-key|keep-alive|te|trailer|transfer-encoding|upgrade|x-original-url|x-rewrite-url|proxy-.*|x-forwarded-.*)$/i;
const HEADERS_MAX = 32;
const HEADER_BYTES_MAX = 8 << 10;
const WITHIN_MS_MAX = 30 * 24 * 3_600_000;

/** A row of the table `/calls`. */
export interface CallRow {
  endpoint: string;
  method?: string;
  path?: string;
  headers?: Record<string, string>;
  then?: string;
  version?: number;
  context?: Json;
  within_ms?: number;
  at_most_once?: boolean;
  response_headers?: string[];
}

/** The log entry in which a call runs. */
export interface Entry {
  timeMs: number;
  index: bigint;
}

export class Guest {
  /** The lines that the application has logged. */
  readonly log: string[] = [];
  /** The fuel of the last call, without the fixed cost of host functions. It is 0 unless the module is instrumented. */
  fuel = 0;
  readonly #module: CompiledModule;
  readonly #app: Description;
  readonly #store: Store;
  #instance: MeteredInstance;
  #entry: Entry = { timeMs: 0, index: 0n };
  #canWrite = false;
  #queries = 0;
  #seed = "";
  #draws = 0;
  #effectBytes = 0;

  constructor(module: CompiledModule, app: Description, store: Store) {
    [this.#module, this.#app, this.#store] = [module, app, store];
    this.#instance = this.#start();
  }

  /** Calls an export, and returns the reply. Throws a `Refusal` or a `Trap`. */
  call(name: "apply" | "query" | "migrate", input: Buffer, entry: Entry): Buffer {
    [this.#entry, this.#draws, this.#canWrite] = [entry, 0, name === "apply"];
    this.#seed = `${name} ${name === "query" ? this.#queries++ : entry.index}`;
    this.#effectBytes = 0;
    const instance = this.#instance;
    instance.refuel();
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
      this.fuel = instance.fuelUsed;
    }
    if (output.length > 1 + DOCUMENT_BYTES_MAX) throw new Trap("the reply exceeds 1 MiB");
    if (output[0] === 0) return output.subarray(1);
    const { code, reason, ...details } = fieldsOf(output.subarray(1));
    throw new Refusal(code as string, reason as string, details as Record<string, Json>);
  }

  #start(): MeteredInstance {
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
        this.#instance.spend(document?.length ?? 0);
        return BigInt(document?.length ?? -1);
      },
      put: (table, tableLength, key, keyLength, document, length) =>
        this.#write(name(table, tableLength), bytes(key, keyLength), bytes(document, length)),
      delete: (table, tableLength, key, keyLength) =>
        this.#write(name(table, tableLength), bytes(key, keyLength), undefined),
      scan: (table, tableLength, start, startLength, end, endLength, limit, reverse, out, capacity) => {
        const rows = this.#scan(name(table, tableLength), bytes(start, startLength), optional(end, endLength));
        const page = (reverse ? rows.reverse() : rows).slice(0, limit);
        for (const row of page) this.#instance.spend(SCANNED_ROW_FUEL + row.key.length + row.document.length);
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
      random: () => this.#nextRandom().readBigUInt64LE(),
    };
    return new MeteredInstance(this.#module, imports);
  }

  #declared(table: string): string {
    const isDeclared = this.#app.tables.some(({ name }) => table === name || table === expiryOf(name));
    if (isDeclared || ["/config", "/caller", "/timers", "/calls"].includes(table)) return table;
    throw new Trap(`the table ${table} is not listed in the application's tables`);
  }

  #write(table: string, key: Buffer, document: Buffer | undefined): void {
    if (!this.#canWrite) throw new Trap("only a command can write");
    // Deleting a row accepts any key. Cancelling a timer, a call or an expiry time does not.
    if ((document || table.startsWith("/")) && (key.length === 0 || key.length > KEY_BYTES_MAX))
      throw new Trap(`a key must have 1 to ${KEY_BYTES_MAX} bytes, but this one has ${key.length}`);
    if (document) this.#checkDocument(table, document);
    this.#charge(key.length + (document?.length ?? 0));
    this.#store.set(this.#declared(table), key, document);
  }

  #checkDocument(table: string, document: Buffer): void {
    if (document.length > DOCUMENT_BYTES_MAX) throw new Trap("the document exceeds 1 MiB");
    if (table === "/calls") {
      const problem = findCallProblem(this.#app, fieldsOf(document));
      if (problem !== undefined) throw new Trap(`the call is invalid: ${problem}`);
    } else if (table === "/timers") {
      const { command } = fieldsOf(document);
      if (!this.#app.commands.some(({ name }) => name === command))
        throw new Trap(`the command ${String(command)} is not listed in the application's commands`);
    }
  }

  #charge(bytes: number): void {
    this.#effectBytes += bytes;
    if (this.#effectBytes > EFFECTS_BYTES_MAX) throw new Trap("the command's writes and events exceed 16 MiB");
  }

  #emit(stream: string, key: Buffer | null, value: Buffer): void {
    if (!this.#canWrite) throw new Trap("only a command can emit an event");
    if (!this.#app.streams.some(({ name }) => name === stream))
      throw new Trap(`the stream ${stream} is not listed in the application's streams`);
    if (value.length + (key?.length ?? 0) > DOCUMENT_BYTES_MAX) throw new Trap("the event exceeds 1 MiB");
    this.#charge(value.length + (key?.length ?? 0));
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

  /** Returns 8 bytes that are the same in every run of a test. */
  #nextRandom(): Buffer {
    return createHash("sha256").update(`${this.#seed} ${this.#draws++}`).digest().subarray(0, 8);
  }
}

/** Returns why a node would reject a call, or `undefined` if the call is valid. */
function findCallProblem(app: Description, call: Partial<CallRow>): string | undefined {
  const { endpoint = "", method = "POST", path = "", headers = {}, then, version } = call;
  const { within_ms = 1, at_most_once = false, response_headers = [] } = call;
  if (!app.endpoints.includes(endpoint)) return `the endpoint ${endpoint} is not listed in the application's endpoints`;
  if (!METHODS.includes(method)) return `the method must be one of ${METHODS.join(", ")}`;
  if (!isValidPath(path)) return "the path must start with / or ?, be percent-encoded, and have no . or .. segment";
  if ("json" in call && ("body" in call || "body_base64" in call)) return "only one of json and body may be set";
  if (!Number.isInteger(within_ms) || within_ms < 1 || within_ms > WITHIN_MS_MAX)
    return `withinMs must be an integer from 1 to ${WITHIN_MS_MAX}`;
  if (typeof at_most_once !== "boolean") return "atMostOnce must be true or false";
  const isName = (name: unknown) => typeof name === "string" && HEADER_NAME.test(name);
  if (!Array.isArray(response_headers) || response_headers.length > HEADERS_MAX || !response_headers.every(isName))
    return `responseHeaders must have at most ${HEADERS_MAX} header names`;
  const handler = app.commands.find((command) => command.name === then && command.version === version);
  if (then !== undefined && !handler?.internal)
    return `the command ${then} must be internal, and listed in the application's commands`;
  return findHeaderProblem(headers);
}

function isValidPath(path: string): boolean {
  if (typeof path !== "string" || path.length > PATH_BYTES_MAX || !CALL_PATH.test(path)) return false;
  let decoded = path.replace(/\?.*/, "");
  // Each proxy may decode the path once.
  for (let round = 0; round <= PATH_DECODINGS_MAX && !DOT_SEGMENT.test(decoded); round++) {
    const next = decoded.replace(/%([\da-f]{2})/gi, (_, digits: string) => String.fromCharCode(parseInt(digits, 16)));
    if (next === decoded) return true;
    decoded = next;
  }
  return false;
}

function findHeaderProblem(headers: unknown): string | undefined {
  if (!isRecord(headers)) return "the headers must be an object";
  const names = new Set<string>();
  let bytes = 0;
  for (const [name, value] of Object.entries(headers)) {
    if (!HEADER_NAME.test(name)) return "a header name must be an HTTP token of at most 64 bytes";
    if (RESERVED_HEADER.test(name.replaceAll("_", "-"))) return `a call cannot set the header ${name}`;
    if (typeof value !== "string" || /[^ -~]/.test(value)) return `the header ${name} must be printable ASCII`;
    if (names.has(name.toLowerCase())) return `the header ${name} is repeated`;
    names.add(name.toLowerCase());
    bytes += name.length + value.length;
  }
  const fits = names.size <= HEADERS_MAX && bytes <= HEADER_BYTES_MAX;
  return fits ? undefined : `a call is limited to ${HEADERS_MAX} headers with ${HEADER_BYTES_MAX} bytes`;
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
