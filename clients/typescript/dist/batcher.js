// Numbers the writes of one session, and combines concurrent commands into batches.
//
// A batch gets one attempt, and only its replies and refusals are final. Every other command is sent again singly with
// the same sequence number, so errors, failover and timeouts are those of a single command.
import { NOT_DEDUPLICATED } from "./cluster.js";
import { Failed, OutcomeUnknown, Unavailable } from "./errors.js";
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
export class Batcher {
    cluster;
    session;
    #sequence = 0;
    #requests = 0;
    #queue = [];
    #timer;
    #allowedUntil = -Infinity;
    #suspendedUntil = -Infinity;
    constructor(cluster, session) {
        this.cluster = cluster;
        this.session = session;
    }
    /** Sends a write in its own request. */
    write(request, deadline) {
        return this.cluster.json(wire.inSession(request, this.session, ++this.#sequence), deadline);
    }
    /** Sends a command for which `fitsInBatch` is true. */
    async send(command, deadline) {
        if (performance.now() < this.#suspendedUntil)
            return this.write(singleRequest(command), deadline);
        // A token function can depend on its caller's context.
        const token = await this.cluster.token();
        const { sequence, isAlone, result, attempts } = await new Promise((resume) => {
            if (this.#queue.push({ command, token, deadline, resume }) === 1)
                this.#schedule();
        });
        if (result?.outcome === "applied" || result?.outcome === "refused")
            return result;
        try {
            const request = wire.inSession(singleRequest(command), this.session, sequence);
            return await this.cluster.json(request, deadline, attempts);
        }
        catch (error) {
            // The second request was only meant to fetch the complete error of a failure that the session has stored.
            const { index, code, detail = "" } = result ?? {};
            const isLost = (error instanceof OutcomeUnknown || error instanceof Unavailable) && error.code !== code;
            const isStored = index !== undefined && code !== undefined && !NOT_DEDUPLICATED.includes(code);
            throw isLost && isStored ? new Failed(code, detail, { code, detail, index }) : error;
        }
        finally {
            if (isAlone)
                this.#finish();
        }
    }
    #schedule() {
        if (this.#requests < REQUESTS_MAX)
            void Promise.resolve().then(() => this.#flush());
        else
            this.#timer = setTimeout(() => this.#flush(), QUEUE_MS_MAX);
    }
    #finish() {
        if (--this.#requests < REQUESTS_MAX)
            this.#flush();
    }
    #flush() {
        clearTimeout(this.#timer);
        for (const group of groups(this.#queue.splice(0))) {
            // Sequence numbers are assigned this late because those of a batch must be consecutive.
            const sequence = this.#sequence + 1;
            this.#sequence += group.length;
            this.#requests++;
            if (group.length > 1)
                void this.#sendBatch(group, sequence);
            else
                group[0].resume({ sequence, isAlone: true, attempts: { token: group[0].token } });
        }
    }
    async #sendBatch(group, first) {
        const { command, token } = group[0];
        const deadline = Math.min(...group.map((queued) => queued.deadline));
        let done = 0;
        let doubt;
        const read = async (exchange) => {
            await readLines(exchange, deadline, (result) => {
                if (result?.line !== done + 1)
                    throw exchange.failure("the response is not the result of a batch");
                // The node retries after a leader failure, so only a result from the log rules out that the command was applied.
                const attempts = result.index === undefined ? { doubt: `${result.detail} (${result.code})` } : undefined;
                group[done]?.resume({ sequence: first + done, result, attempts });
                done++;
            });
            if (done < group.length)
                throw exchange.failure("the response ended early");
        };
        try {
            if (!(await this.#isAllowed(token, deadline)))
                return;
            const request = wire.inSession(batchRequest(command.application, group), this.session, first);
            await this.cluster.call(request, read, deadline, { token, isLast: true });
        }
        catch (error) {
            if (!(error instanceof Failed))
                doubt = error instanceof OutcomeUnknown ? error.detail : String(error);
            this.#suspendIfRejected(error);
        }
        finally {
            for (; done < group.length; done++)
                group[done]?.resume({ sequence: first + done, attempts: { doubt } });
            this.#finish();
        }
    }
    /** Returns whether the cluster is known to have none of the `QUOTAS`. */
    async #isAllowed(token, deadline) {
        if (performance.now() < this.#suspendedUntil)
            return false;
        if (performance.now() < this.#allowedUntil)
            return true;
        try {
            const request = { method: "GET", path: "/v1/settings", retry: "always" };
            const { settings } = await this.cluster.json(request, deadline, { token, isLast: true });
            const hasQuota = settings.some(({ name, value }) => QUOTAS.includes(name) && value);
            if (hasQuota)
                this.#suspendedUntil = performance.now() + DECISION_MS;
            else
                this.#allowedUntil = performance.now() + DECISION_MS;
            return !hasQuota;
        }
        catch (error) {
            this.#suspendIfRejected(error);
            return false;
        }
    }
    /** Avoids a wasted request per batch if, for example, a proxy blocks the route. */
    #suspendIfRejected(error) {
        const isRejected = error instanceof Failed && !(error instanceof Unavailable);
        if (isRejected)
            this.#suspendedUntil = performance.now() + DECISION_MS;
    }
}
/** Returns whether a node treats the command in a batch as it treats a single one. */
export function fitsInBatch({ application, name, version, payload }) {
    const isValid = NAME.test(application) && NAME.test(name) && Number.isInteger(version) && version === (version & 0xffff);
    // The single route has additional permission checks for `documents`.
    return isValid && application !== "documents" && typeof payload === "string" && payload.length <= PAYLOAD_LENGTH_MAX;
}
export function singleRequest({ application, name, version, payload }) {
    const path = wire.path("apps", application, "commands", name) + wire.query({ version });
    const isJson = typeof payload === "string";
    const headers = { "content-type": isJson ? "application/json" : "application/octet-stream" };
    return { method: "POST", path, headers, body: isJson ? new TextEncoder().encode(payload) : payload };
}
function batchRequest(application, group) {
    // The payload must have the same bytes as in a single request, because the cluster compares them in a retry.
    const line = ({ command: { name, version, payload } }) => `{"command":"${name}","version":${version},"payload":${payload}}\n`;
    const body = new TextEncoder().encode(group.map(line).join(""));
    const headers = { "content-type": "application/x-ndjson" };
    return { method: "POST", path: wire.path("apps", application, "commands"), headers, body };
}
/** Splits the queue into groups that can share a request. */
function groups(queue) {
    const all = [];
    for (const queued of queue) {
        const group = all.find(({ 0: { command, token }, length }) => length < COMMANDS_MAX && command.application === queued.command.application && token === queued.token);
        if (group)
            group.push(queued);
        else
            all.push([queued]);
    }
    return all;
}
async function readLines(exchange, deadline, accept) {
    const decoder = new TextDecoder();
    const limitMs = () => Math.max(Math.min(exchange.limitMs, deadline - performance.now()), 0);
    let rest = "";
    try {
        for (let chunk; (chunk = await exchange.chunk(limitMs()));) {
            const lines = (rest + decoder.decode(chunk, { stream: true })).split("\n");
            rest = lines.pop() ?? "";
            for (const line of lines)
                accept(exchange.parse(line));
        }
    }
    finally {
        exchange.close();
    }
}
