// Numbers the writes of one session, and combines concurrent commands into batches.
//
// A batch gets one attempt, and only its replies and refusals are final. Every other command is sent again singly with
// the same sequence number, so errors, failover and timeouts are those of a single command.
import { type Attempts, type Cluster, NOT_DEDUPLICATED } from "./cluster.js";
import { Failed, OutcomeUnknown, Unavailable } from "./errors.js";
import type { Integer } from "./json.js";
import type { Exchange } from "./transport.js";
import * as wire from "./wire.js";

/** Commands are queued while this many requests are in flight. */
const REQUESTS_MAX = 4;
/** Limits the time in the queue, so that stalled requests do not block later commands. */
const QUEUE_MS_MAX = 5;
/** Half of the session's window, so that the client prepares one batch while the cluster applies another. */
const COMMANDS_MAX = 64;
const PAYLOAD_LENGTH_MAX = 8192;
/** How long a decision for or against batches is valid. */
const DECISION_MS = 10_000;
/** A node counts a batch as one request, and releases its bytes at the first result. Batches would evade these quotas. */
const QUOTAS = ["principal-requests", "principal-bytes"];
const NAME = /^[a-z][a-z0-9_-]{0,63}$/;

export interface Command {
  application: string;
  name: string;
  version: number;
  /** A string is JSON. */
  payload: string | Uint8Array;
}

/** The response to a command, or a line of the response to a batch. */
export interface Result {
  outcome: string;
  line?: number;
  index?: number;
  code?: string;
  detail?: string;
}

/** The state in which a command returns to its caller. */
interface Handover {
  sequence: number;
  /** The caller's request counts against `REQUESTS_MAX`. */
  isAlone?: boolean;
  result?: Result;
  attempts?: Attempts;
}

interface Queued {
  command: Command;
  token: string | undefined;
  deadline: number;
  resume(handover: Handover): void;
}

type Group = [Queued, ...Queued[]];

export class Batcher {
  #sequence = 0;
  #requests = 0;
  #queue: Queued[] = [];
  #timer?: ReturnType<typeof setTimeout>;
  #allowedUntil = -Infinity;
  #suspendedUntil = -Infinity;

  constructor(
    private readonly cluster: Cluster,
    private readonly session: Integer,
  ) {}

  /** Sends a write in its own request. */
  write<T>(request: wire.Write, deadline: number): Promise<T> {
    return this.cluster.json(wire.inSession(request, this.session, ++this.#sequence), deadline);
  }

  /** Sends a command for which `fitsInBatch` is true. */
  async send(command: Command, deadline: number): Promise<Result> {
    if (performance.now() < this.#suspendedUntil) return this.write(singleRequest(command), deadline);
    // A token function can depend on its caller's context.
    const token = await this.cluster.token();
    const { sequence, isAlone, result, attempts } = await new Promise<Handover>((resume) => {
      if (this.#queue.push({ command, token, deadline, resume }) === 1) this.#schedule();
    });
    if (result?.outcome === "applied" || result?.outcome === "refused") return result;
    try {
      const request = wire.inSession(singleRequest(command), this.session, sequence);
      return await this.cluster.json(request, deadline, attempts);
    } catch (error) {
      // The second request was only meant to fetch the complete error of a failure that the session has stored.
      const { index, code, detail = "" } = result ?? {};
      const isLost = (error instanceof OutcomeUnknown || error instanceof Unavailable) && error.code !== code;
      const isStored = index !== undefined && code !== undefined && !NOT_DEDUPLICATED.includes(code);
      throw isLost && isStored ? new Failed(code, detail, { code, detail, index }) : error;
    } finally {
      if (isAlone) this.#finish();
    }
  }

  #schedule(): void {
    if (this.#requests < REQUESTS_MAX) void Promise.resolve().then(() => this.#flush());
    else this.#timer = setTimeout(() => this.#flush(), QUEUE_MS_MAX);
  }

  #finish(): void {
    if (--this.#requests < REQUESTS_MAX) this.#flush();
  }

  #flush(): void {
    clearTimeout(this.#timer);
    for (const group of groups(this.#queue.splice(0))) {
      // Sequence numbers are assigned this late because those of a batch must be consecutive.
      const sequence = this.#sequence + 1;
      this.#sequence += group.length;
      this.#requests++;
      if (group.length > 1) void this.#sendBatch(group, sequence);
      else group[0].resume({ sequence, isAlone: true, attempts: { token: group[0].token } });
    }
  }

  async #sendBatch(group: Group, first: number): Promise<void> {
    const { command, token } = group[0];
    const deadline = Math.min(...group.map((queued) => queued.deadline));
    let done = 0;
    let doubt: string | undefined;
    const read = async (exchange: Exchange) => {
      await readLines(exchange, deadline, (result) => {
        if (result?.line !== done + 1) throw exchange.failure("the response is not the result of a batch");
        // The node retries after a leader failure, so only a result from the log rules out that the command was applied.
        const attempts = result.index === undefined ? { doubt: `${result.detail} (${result.code})` } : undefined;
        group[done]?.resume({ sequence: first + done, result, attempts });
        done++;
      });
      if (done < group.length) throw exchange.failure("the response ended early");
    };
    try {
      if (!(await this.#isAllowed(token, deadline))) return;
      const request = wire.inSession(batchRequest(command.application, group), this.session, first);
      await this.cluster.call(request, read, deadline, { token, isLast: true });
    } catch (error) {
      if (!(error instanceof Failed)) doubt = error instanceof OutcomeUnknown ? error.detail : String(error);
      this.#suspendIfRejected(error);
    } finally {
      for (; done < group.length; done++) group[done]?.resume({ sequence: first + done, attempts: { doubt } });
      this.#finish();
    }
  }

  /** Returns whether the cluster is known to have none of the `QUOTAS`. */
  async #isAllowed(token: string | undefined, deadline: number): Promise<boolean> {
    if (performance.now() < this.#suspendedUntil) return false;
    if (performance.now() < this.#allowedUntil) return true;
    try {
      type Settings = { settings: { name: string; value: Integer | null }[] };
      const request: wire.Request = { method: "GET", path: "/v1/settings", retry: "always" };
      const { settings } = await this.cluster.json<Settings>(request, deadline, { token, isLast: true });
      const hasQuota = settings.some(({ name, value }) => QUOTAS.includes(name) && value);
      if (hasQuota) this.#suspendedUntil = performance.now() + DECISION_MS;
      else this.#allowedUntil = performance.now() + DECISION_MS;
      return !hasQuota;
    } catch (error) {
      this.#suspendIfRejected(error);
      return false;
    }
  }

  /** Avoids a wasted request per batch if, for example, a proxy blocks the route. */
  #suspendIfRejected(error: unknown): void {
    const isRejected = error instanceof Failed && !(error instanceof Unavailable);
    if (isRejected) this.#suspendedUntil = performance.now() + DECISION_MS;
  }
}

/** Returns whether a node treats the command in a batch as it treats a single one. */
export function fitsInBatch({ application, name, version, payload }: Command): boolean {
  const isValid =
    NAME.test(application) && NAME.test(name) && Number.isInteger(version) && version === (version & 0xffff);
  // The single route has additional permission checks for `documents`.
  return isValid && application !== "documents" && typeof payload === "string" && payload.length <= PAYLOAD_LENGTH_MAX;
}

export function singleRequest({ application, name, version, payload }: Command): wire.Write {
  const path = wire.path("apps", application, "commands", name) + wire.query({ version });
  const isJson = typeof payload === "string";
  const headers = { "content-type": isJson ? "application/json" : "application/octet-stream" };
  return { method: "POST", path, headers, body: isJson ? new TextEncoder().encode(payload) : payload };
}

function batchRequest(application: string, group: Group): wire.Write {
  // The payload must have the same bytes as in a single request, because the cluster compares them in a retry.
  const line = ({ command: { name, version, payload } }: Queued) =>
    `{"command":"${name}","version":${version},"payload":${payload as string}}\n`;
  const body = new TextEncoder().encode(group.map(line).join(""));
  const headers = { "content-type": "application/x-ndjson" };
  return { method: "POST", path: wire.path("apps", application, "commands"), headers, body };
}

/** Splits the queue into groups that can share a request. */
function groups(queue: Queued[]): Group[] {
  const all: Group[] = [];
  for (const queued of queue) {
    const group = all.find(
      ({ 0: { command, token }, length }) =>
        length < COMMANDS_MAX && command.application === queued.command.application && token === queued.token,
    );
    if (group) group.push(queued);
    else all.push([queued]);
  }
  return all;
}

async function readLines(exchange: Exchange, deadline: number, accept: (line: Result | null) => void): Promise<void> {
  const decoder = new TextDecoder();
  const limitMs = () => Math.max(Math.min(exchange.limitMs, deadline - performance.now()), 0);
  let rest = "";
  try {
    for (let chunk; (chunk = await exchange.chunk(limitMs()));) {
      const lines = (rest + decoder.decode(chunk, { stream: true })).split("\n");
      rest = lines.pop() ?? "";
      for (const line of lines) accept(exchange.parse(line) as Result | null);
    }
  } finally {
    exchange.close();
  }
}
