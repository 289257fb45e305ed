// Gives each write an idempotency key, so that the cluster applies it once however often it is sent.
import { Batcher, fitsInBatch, singleRequest } from "./batcher.js";
import { OutcomeUnknown } from "./errors.js";
import { inSession } from "./wire.js";
/** The cluster expires a session after 30 idle minutes. */
const IDLE_MS_MAX = 20 * 60 * 1000;
/** The most writes from the oldest unfinished one on. The cluster rejects a write that 4,096 later ones have overtaken. */
const WINDOW = 128;
export class Session {
    cluster;
    isBatching;
    #current;
    #usedMs = 0;
    // Writes get consecutive tickets. A write runs when its ticket is less than `#oldest + WINDOW`.
    #tickets = 0;
    #oldest = 0;
    #finished = new Set();
    #waiting = new Map();
    constructor(cluster, isBatching = true) {
        this.cluster = cluster;
        this.isBatching = isBatching;
    }
    async open(deadline) {
        const request = { method: "POST", path: "/v1/sessions", retry: "always" };
        return (await this.cluster.json(request, deadline)).session;
    }
    /** Sends a write to a route that supports sessions, and returns the JSON response. */
    write(request, key) {
        if (key)
            return this.cluster.json(inSession(request, key.session, key.sequence));
        return this.#inWindow((batcher, deadline) => batcher.write(request, deadline));
    }
    /** Like `write`, but the command can share a request with concurrent ones. */
    send(command, key) {
        if (key || !this.isBatching || !fitsInBatch(command))
            return this.write(singleRequest(command), key);
        return this.#inWindow((batcher, deadline) => batcher.send(command, deadline));
    }
    async #inWindow(write) {
        const deadline = this.cluster.deadline();
        const ticket = this.#tickets++;
        if (ticket >= this.#oldest + WINDOW)
            await new Promise((resume) => this.#waiting.set(ticket, resume));
        const current = this.#use(deadline);
        try {
            return await write(await current, deadline);
        }
        catch (error) {
            if (error instanceof OutcomeUnknown && error.code === "session_expired")
                this.#discard(current);
            throw error;
        }
        finally {
            this.#finished.add(ticket);
            for (; this.#finished.delete(this.#oldest); this.#oldest++) {
                this.#waiting.get(this.#oldest + WINDOW)?.();
                this.#waiting.delete(this.#oldest + WINDOW);
            }
        }
    }
    #use(deadline) {
        const nowMs = Date.now();
        if (!this.#current || nowMs - this.#usedMs > IDLE_MS_MAX) {
            const opening = this.open(deadline).then((session) => new Batcher(this.cluster, session));
            opening.catch(() => this.#discard(opening));
            this.#current = opening;
        }
        this.#usedMs = nowMs;
        return this.#current;
    }
    #discard(session) {
        if (this.#current === session)
            this.#current = undefined;
    }
}
