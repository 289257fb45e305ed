// Gives each write an idempotency key, so that the cluster applies it once however often it is sent.
import type { Cluster } from "./cluster.js";
import { OutcomeUnknown } from "./errors.js";
import type { Integer } from "./json.js";
import type { Request } from "./wire.js";

/** The cluster expires a session after 30 idle minutes. */
const IDLE_MS_MAX = 20 * 60 * 1000;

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
    const current = this.#use(deadline);
    try {
      return await send({ session: await current.id, sequence: ++current.sequence });
    } catch (error) {
      if (error instanceof OutcomeUnknown && error.code === "session_expired") this.#discard(current);
      throw error;
    }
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
