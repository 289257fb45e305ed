import { OutcomeUnknown } from "./errors.js";
/** The cluster expires a session after 30 idle minutes. */
const IDLE_MS_MAX = 20 * 60 * 1000;
/** The most writes from the oldest unfinished one on. The cluster rejects a write that 4,096 later ones have overtaken. */
const WINDOW = 128;
export class Session {
    cluster;
    #current;
    #usedMs = 0;
    /** For each recent write, a promise that resolves when it and all earlier writes have finished. */
    #finished = [];
    constructor(cluster) {
        this.cluster = cluster;
    }
    async open(deadline) {
        const request = { method: "POST", path: "/v1/sessions", retry: "always" };
        return (await this.cluster.json(request, deadline)).session;
    }
    /** Sends a write to a route that supports sessions, and returns the JSON response. */
    async write(request, key) {
        const deadline = this.cluster.deadline();
        const send = ({ session, sequence }) => {
            const headers = { ...request.headers, "seachange-session": `${session}`, "seachange-sequence": `${sequence}` };
            return this.cluster.json({ ...request, headers, retry: "in-session" }, deadline);
        };
        if (key)
            return send(key);
        return this.#inWindow(async () => {
            const current = this.#use(deadline);
            try {
                return await send({ session: await current.id, sequence: ++current.sequence });
            }
            catch (error) {
                if (error instanceof OutcomeUnknown && error.code === "session_expired")
                    this.#discard(current);
                throw error;
            }
        });
    }
    #inWindow(write) {
        const previous = this.#finished.at(-1);
        const turn = this.#finished.length >= WINDOW ? this.#finished.shift() : undefined;
        const result = turn ? turn.then(write) : write();
        this.#finished.push(Promise.allSettled([previous, result]).then(() => undefined));
        return result;
    }
    #use(deadline) {
        if (!this.#current || Date.now() - this.#usedMs > IDLE_MS_MAX) {
            const opening = { id: this.open(deadline), sequence: 0 };
            opening.id.catch(() => this.#discard(opening));
            this.#current = opening;
        }
        this.#usedMs = Date.now();
        return this.#current;
    }
    #discard(session) {
        if (this.#current === session)
            this.#current = undefined;
    }
}
