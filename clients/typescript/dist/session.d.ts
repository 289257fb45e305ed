import { type Command, type Result } from "./batcher.js";
import type { Cluster } from "./cluster.js";
import type { Integer } from "./json.js";
import { type Write } from "./wire.js";
/** A session from `Client.openSession`, and a sequence number from 1 that no other write in it uses. */
export interface IdempotencyKey {
    session: Integer;
    sequence: Integer;
}
export declare class Session {
    #private;
    private readonly cluster;
    private readonly isBatching;
    constructor(cluster: Cluster, isBatching?: boolean);
    open(deadline?: number): Promise<Integer>;
    /** Sends a write to a route that supports sessions, and returns the JSON response. */
    write<T>(request: Write, key?: IdempotencyKey): Promise<T>;
    /** Like `write`, but the command can share a request with concurrent ones. */
    send(command: Command, key?: IdempotencyKey): Promise<Result>;
}
