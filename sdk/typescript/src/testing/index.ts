// An in-memory host for unit tests. It runs in Node.js.
import { createHash } from "node:crypto";
import { resolve } from "node:path";

import { blobs, type BlobReference } from "../blob.js";
import { compile, type CompiledModule } from "../build/instance.js";
import { generateFiles } from "../build/manifest.js";
import { buildModule, DEFAULT_ENTRY } from "../build/snapshot.js";
import type { Call } from "../call.js";
import type { Config } from "../config.js";
import type { Caller } from "../context.js";
import type { Description } from "../guest/describe.js";
import type { Command, Query } from "../handler.js";
import type { Key } from "../native.js";
import { Refusal } from "../refusal.js";
import type { Json } from "../schema.js";
import type { Stream } from "../stream.js";
import type { Table } from "../table.js";
import { Guest, littleEndian, withLength, type CallRow } from "./guest.js";
import { hasDuplicate } from "./indexes.js";
import { instrument } from "./meter.js";
import { expiryOf, Store } from "./store.js";
import { bytesOf, decode, encode, fieldsOf } from "./values.js";

export { Trap } from "../build/instance.js";

export interface PendingTimer {
  key: string;
  atMs: number;
  command: string;
  version: number;
  payload: Json;
}

export interface PendingCall extends Omit<Call<unknown>, "then" | "context"> {
  key: string;
  /** The name of the result handler. */
  then?: string;
  context?: Json;
}

export interface Response {
  status: number;
  headers?: Record<string, string>;
  json?: Json;
  body?: string | Uint8Array;
}

const CHUNK_BYTES = 256 << 10;
const RESPONSE_BYTES_MAX = 1 << 20;

/** The modules that this process has built, by the path of their entry file. */
const builds = new Map<string, { module: CompiledModule; app: Description }>();

function build(project: string, entry: string): { module: CompiledModule; app: Description } {
  const path = resolve(project, entry);
  let known = builds.get(path);
  if (!known) {
    const { module, description } = buildModule(project, entry);
    // This reports the same invalid declarations as a build.
    generateFiles(description);
    builds.set(path, (known = { module: compile(instrument(module)), app: description }));
  }
  return known;
}

/** Returns the shapes after `from` on the way along a table's chain, or `undefined` if the chain does not apply. */
function route(
  { shape, converts, chain }: Description["tables"][number],
  from: number,
  to: number,
): number[] | undefined {
  if ((to === shape && converts.includes(from)) || (from === shape && converts.includes(to))) return undefined;
  const shapes = from < to ? [...chain, shape] : [...chain, shape].reverse();
  const [start, end] = [shapes.indexOf(from), shapes.indexOf(to)];
  return start < 0 || end < 0 ? undefined : shapes.slice(start + 1, end + 1);
}

/**
 * Builds the application's module, and runs it against in-memory tables. The handlers therefore run in the same
 * interpreter as on a node. Under `seachange app test`, they also have a node's limits on fuel and call depth.
 *
 * A method that runs a handler throws a `Refusal` or a `Trap` if the handler fails. The handler then has no effect.
 */
export class MemoryHost {
  /** The log time that the next calls see. */
  timeMs = 1_000_000_000_000;
  /** The client that the next commands come from. */
  caller: Caller | undefined;
  readonly #store = new Store();
  readonly #app: Description;
  readonly #guest: Guest;
  #index = 0n;

  constructor({ project = ".", entry = DEFAULT_ENTRY } = {}) {
    const { module, app } = build(project, entry);
    this.#app = app;
    this.#guest = new Guest(module, app, this.#store);
  }

  /** The lines that the application has logged. */
  get log(): string[] {
    return this.#guest.log;
  }

  /** Runs a command, and returns its reply. */
  apply<P, R>(command: Command<P, R>, payload: NoInfer<P>): R {
    return decode(
      command.reply,
      this.#at(this.timeMs, true, () => this.#apply(command, payload, this.caller)),
    );
  }

  /** Runs a query, and returns its reply. */
  query<P, R>(query: Query<P, R>, payload: NoInfer<P>): R {
    const input = Buffer.concat([...withLength(Buffer.from(query.name), 2), encode(payload)]);
    return decode(
      query.reply,
      this.#at(this.timeMs, false, () => this.#call("query", input)),
    );
  }

  /** Overrides a configuration value. */
  configure<T>(setting: Config<T>, value: NoInfer<T>): void {
    this.#store.set("/config", Buffer.from(setting.name), encode(value));
  }

  /** Writes a row without validating it. A `Uint8Array` is stored as it is, and any other value as JSON. */
  put<T>(table: Table<T>, key: Key, document: NoInfer<T> | Json | Uint8Array): void {
    this.#store.set(table.name, bytesOf(key), encode(document));
  }

  /** Returns a stored document, including the fields that its schema does not declare. */
  get<T>(table: Table<T>, key: Key): T | undefined {
    const document = this.#at(this.timeMs, false, () => this.#store.get(table.name, bytesOf(key)));
    return document && decode(table.schema, document);
  }

  /** Returns the keys and documents of a table as text, in key order. */
  rows(table: Table<unknown>): [key: string, document: string][] {
    const rows = this.#at(this.timeMs, false, () => this.#store.rows(table.name));
    return rows.map(({ key, document }) => [key.toString(), document.toString()]);
  }

  events<T>(stream: Stream<T>): { key: string | null; event: T }[] {
    const events = this.#store.events.filter((event) => event.stream === stream.name);
    return events.map(({ key, value }) => ({ key: key?.toString() ?? null, event: decode(stream.schema, value) }));
  }

  /** Converts every row of a table from one shape to another. Unlike a node, it does not keep remainders. */
  migrate(table: Table<unknown>, from: number, to: number): void {
    const declared = this.#app.tables.find(({ name }) => name === table.name);
    this.#at(this.timeMs, true, () => {
      let shape = from;
      for (const next of (declared && route(declared, from, to)) ?? [to]) {
        this.#convert(table, shape, next);
        shape = next;
      }
    });
  }

  #convert(table: Table<unknown>, from: number, to: number): void {
    const head = [...withLength(Buffer.from(table.name), 2), littleEndian(from, 2), littleEndian(to, 2)];
    for (const { key, document } of this.#store.rows(table.name)) {
      const expiry = this.#store.get(expiryOf(table.name), key);
      this.#store.set(table.name, key, this.#call("migrate", Buffer.concat([...head, ...withLength(key), document])));
      this.#store.set(expiryOf(table.name), key, expiry);
    }
  }

  /** Uploads a blob, and returns its reference. */
  upload(bytes: Uint8Array, media = "application/octet-stream"): BlobReference {
    const [upload, pieces] = [`upload-${this.#index}`, Math.ceil(bytes.length / CHUNK_BYTES)];
    for (let piece = 0; piece < pieces; piece++) {
      const chunk = bytes.subarray(piece * CHUNK_BYTES, (piece + 1) * CHUNK_BYTES);
      this.apply(blobs.command, Buffer.concat([...withLength(Buffer.from(upload), 1), littleEndian(piece, 4), chunk]));
    }
    return { media, bytes: bytes.length, upload, pieces };
  }

  /** Returns the pending timers, in the order in which they will run. */
  timers(): PendingTimer[] {
    return this.#timers().map(({ timer }) => timer);
  }

  /** Advances the time, and runs each timer that becomes due at its own time. Returns the timers' refusals. */
  advance(durationMs: number): Refusal[] {
    const [endMs, refusals] = [this.timeMs + durationMs, [] as Refusal[]];
    for (let [next] = this.#timers(); next && next.timer.atMs <= endMs; [next] = this.#timers()) {
      const { key, timer } = next;
      const remove = () => this.#store.set("/timers", key, undefined);
      this.timeMs = Math.max(this.timeMs, timer.atMs);
      try {
        // A timer still sees the rows that expire at its own time.
        this.#at(timer.atMs - 1, true, () => (remove(), this.#apply({ ...timer, name: timer.command }, timer.payload)));
      } catch (error) {
        if (!(error instanceof Refusal)) throw error;
        remove();
        refusals.push(error);
      }
    }
    this.timeMs = endMs;
    return refusals;
  }

  /** Returns the pending and failed calls, in key order. */
  calls(): PendingCall[] {
    return this.#store.rows("/calls").map(({ key, document }) => {
      const { body_base64, ...fields } = fieldsOf(document);
      delete fields["version"];
      const camelCase = (name: string) => name.replace(/_(.)/g, (_, letter: string) => letter.toUpperCase());
      const call = Object.fromEntries(Object.entries(fields).map(([name, value]) => [camelCase(name), value]));
      if (typeof body_base64 === "string") call["body"] = new Uint8Array(Buffer.from(body_base64, "base64"));
      return { key: key.toString(), ...call } as PendingCall;
    });
  }

  /** Ends a call with a response, and runs its result handler. If the handler fails, the call remains. */
  respond(key: string, { status, headers = {}, json, body = "" }: Response): void {
    const call = this.#findCall(key);
    if (!call.at_most_once && (status === 408 || status === 429 || status >= 500)) {
      throw new Error(`A node retries the status ${status}, so it does not end the call. Use giveUp instead.`);
    }
    const whole = json === undefined ? bytesOf(body) : encode(json);
    const bytes = whole.subarray(0, RESPONSE_BYTES_MAX);
    const isText = Buffer.from(bytes.toString()).equals(bytes);
    const content = isText ? { body: bytes.toString() } : { body_base64: bytes.toString("base64") };
    const requested = ["content-type", ...(call.response_headers ?? [])].map((name) => name.toLowerCase());
    const all = json === undefined ? headers : { "content-type": "application/json", ...headers };
    const returned = Object.entries(all)
      .map(([name, value]) => [name.toLowerCase(), value] as const)
      .filter(([name]) => requested.includes(name));
    const truncated = whole.length > bytes.length || undefined;
    const response = { status, headers: Object.fromEntries(returned), ...content, truncated };
    this.#endCall(key, call, { response }, status >= 200 && status < 300);
  }

  /** Ends a call without a response, and runs its result handler. */
  giveUp(key: string, reason: "deadline" | "interrupted" | "cancelled" = "deadline"): void {
    this.#endCall(key, this.#findCall(key), { gave_up: reason }, reason === "cancelled");
  }

  #findCall(key: string): Partial<CallRow> {
    const row = this.#store.get("/calls", Buffer.from(key));
    if (!row) throw new Error(`There is no call with the key ${key}.`);
    return fieldsOf(row);
  }

  /** A call without a result handler remains as failed, unless `needsNoHandler` is set. */
  #endCall(key: string, call: Partial<CallRow>, outcome: object, needsNoHandler: boolean): void {
    const { then, version = 1, context = null } = call;
    const id = createHash("sha256").update(key).update(encode(call)).digest("hex").slice(0, 32);
    this.#at(this.timeMs, true, () => {
      if (then !== undefined || needsNoHandler) this.#store.set("/calls", Buffer.from(key), undefined);
      if (then !== undefined) this.#apply({ name: then, version }, { key, id, context, ...outcome });
    });
  }

  #timers(): { key: Buffer; timer: PendingTimer }[] {
    const timers = this.#store.rows("/timers").map(({ key, document }) => {
      const { at_ms, command, version = 1, payload } = fieldsOf(document);
      return { key, timer: { key: key.toString(), atMs: at_ms, command, version, payload } as PendingTimer };
    });
    return timers.sort((one, other) => one.timer.atMs - other.timer.atMs);
  }

  /** Runs a transaction without the rows that have expired at `expiredMs`. */
  #at<T>(expiredMs: number, keep: boolean, action: () => T): T {
    return this.#store.transaction(keep, () => (this.#store.expire(expiredMs), action()));
  }

  #call(name: "apply" | "query" | "migrate", input: Buffer): Buffer {
    return this.#guest.call(name, input, { timeMs: this.timeMs, index: this.#index });
  }

  #apply({ name, version }: { name: string; version: number }, payload: unknown, caller?: Caller): Buffer {
    this.#index++;
    this.#store.set("/caller", Buffer.alloc(0), caller && encode(caller));
    const reply = this.#call(
      "apply",
      Buffer.concat([...withLength(Buffer.from(name), 2), littleEndian(version, 2), encode(payload)]),
    );
    for (const table of this.#app.tables) {
      const violated = Object.entries(table.indexes).find(
        ([, index]) => index.unique && hasDuplicate(index, this.#store.rows(table.name)),
      );
      if (violated)
        throw new Refusal(
          "duplicate",
          `two rows would have the same values in the unique index ${table.name}/${violated[0]}`,
        );
    }
    return reply;
  }
}
