// Gives each write an idempotency key, so that the cluster applies it once however often it is sent.
import type { Cluster } from "./cluster.js";
import { OutcomeUnknown } from "./errors.js";
import type { Integer } from "./json.js";
import type { Request } from "./wire.js";

/** The cluster expires a session after 30 idle minutes. */
const IDLE_MS_MAX = 20 * 60 * 1000;
/** The most writes from the oldest unfinished one on. The cluster rejects a write that 4,096 later ones have overtaken. */
const WINDOW = 128;

/** A session from `Client.openSession`, and a sequence number from 1 that no other write in it uses. */
export interface IdempotencyKey {
  session: Integer;
  sequence: Integer;
}

interface OpenSession {
  id: Promise<Integer>;
  sequence: number;
}

export class Session {
  #current?: OpenSession;
  #usedMs = 0;
  /** For each recent write, a promise that resolves when it and all earlier writes have finished. */
  readonly #finished: Promise<void>[] = [];

  constructor(private readonly cluster: Cluster) {}

  async open(deadline?: number): Promise<Integer> {
    const request: Request = { method: "POST", path: "/v1/sessions", retry: "always" };
    return (await this.cluster.json<{ session: Integer }>(request, deadline)).session;
  }

  /** Sends a write to a route that supports sessions, and returns the JSON response. */
  async write<T>(request: Omit<Request, "retry">, key?: IdempotencyKey): Promise<T> {
    const deadline = this.cluster.deadline();
    const send = ({ session, sequence }: IdempotencyKey) => {
      const headers = { ...request.headers, "seachange-session": `${session}`, "seachange-sequence": `${sequence}` };
      return this.cluster.json<T>({ ...request, headers, retry: "in-session" }, deadline);
    };
    if (key) return send(key);
    return this.#inWindow(async () => {
      const current = this.#use(deadline);
      try {
        return await send({ session: await current.id, sequence: ++current.sequence });
      } catch (error) {
        if (error instanceof OutcomeUnknown && error.code === "session_expired") this.#discard(current);
        throw error;
      }
    });
  }

  #inWindow<T>(write: () => Promise<T>): Promise<T> {
    const previous = this.#finished.at(-1);
    const turn = this.#finished.length >= WINDOW ? this.#finished.shift() : undefined;
    const result = turn ? turn.then(write) : write();
    this.#finished.push(Promise.allSettled([previous, result]).then(() => undefined));
    return result;
  }

  #use(deadline: number): OpenSession {
    if (!this.#current || Date.now() - this.#usedMs > IDLE_MS_MAX) {
      const opening = { id: this.open(deadline), sequence: 0 };
      opening.id.catch(() => this.#discard(opening));
      this.#current = opening;
    }
    this.#usedMs = Date.now();
    return this.#current;
  }

  #discard(session: OpenSession): void {
    if (this.#current === session) this.#current = undefined;
  }
}
