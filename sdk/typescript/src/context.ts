import { encodeCall, type Call } from "./call.js";
import type { Config } from "./config.js";
import type { Command } from "./handler.js";
import { native, type Key } from "./native.js";
import { s } from "./schema.js";
import { logTime } from "./time.js";

/** The authenticated client that sent a command. */
export interface Caller {
  name: string;
  groups: string[];
}

/** What a handler can read besides its tables. Every value is the same on every node, and in every replay. */
export interface QueryContext {
  /** The log time, in milliseconds since the Unix epoch. `Date.now()` returns the same value. */
  readonly timeMs: number;
  /** The index of the log entry. */
  readonly index: bigint;
  /**
   * Returns 64 pseudorandom bits. At level 4, clients cannot predict them, but anyone with the log, a data directory or
   * a backup can. Below level 4, so can anyone who receives one value.
   */
  random(): bigint;
  /** Returns the value that the deployed manifest has, or the declared value if it has none. */
  config<T>(setting: Config<T>): T;
}

export interface Context extends QueryContext {
  /** The client, or `undefined` for clients without credentials, timers and the results of calls. */
  readonly caller: Caller | undefined;
  /** Runs a command at the given log time. The timer replaces any other timer with the same key. */
  schedule<P>(key: Key, atMs: number, command: Command<P>, payload: NoInfer<P>): void;
  /** Cancels the pending or failed timer with this key, if there is one. */
  cancel(key: Key): void;
  /** Requests an HTTP call, which is sent only if the command succeeds. It replaces any other call with the same key. */
  call<C>(key: string, call: Call<C>): void;
  /** Returns whether a call with this key is pending or has failed. */
  hasCall(key: string): boolean;
  /** Cancels a call, so that its result handler does not run. A request that was already sent is not undone. */
  cancelCall(key: string): void;
}

const CALLER = s.object({ name: s.string(), groups: s.array(s.string()).optional() });

function putJson(table: string, key: Key, json: string): void {
  native.put(table, key, s.bytes().handle, native.toUtf8(json));
}

export const context: Context = {
  get timeMs() {
    return native.time();
  },
  get index() {
    return native.index();
  },
  get caller() {
    const caller = native.get("/caller", "", CALLER.handle) as typeof CALLER.type | undefined;
    return caller && { name: caller.name, groups: caller.groups ?? [] };
  },
  random: () => native.randomBits(),
  config<T>(setting: Config<T>) {
    const value = native.get("/config", setting.name, setting.schema.handle) as T | undefined;
    return value === undefined ? setting.value : value;
  },
  schedule(key, atMs, command, payload) {
    // The row is the same as that of the Rust SDK, which omits version 1.
    const version = command.version > 1 ? `"version":${command.version},` : "";
    const json = command.payload.stringify(payload) || "null";
    putJson("/timers", key, `{${version}"at_ms":${logTime(atMs)},"command":"${command.name}","payload":${json}}`);
  },
  cancel: (key) => native.delete("/timers", key),
  call: (key, call) => putJson("/calls", key, encodeCall(call)),
  hasCall: (key) => native.has("/calls", key),
  cancelCall: (key) => native.delete("/calls", key),
};
