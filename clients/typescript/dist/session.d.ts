import type { Cluster } from "./cluster.js";
import type { Integer } from "./json.js";
import type { Request } from "./wire.js";
/** A session from `Client.openSession`, and a sequence number from 1 that no other write in it uses. */
export interface IdempotencyKey {
    session: Integer;
    sequence: Integer;
}
export declare class Session {
    #private;
    private readonly cluster;
    constructor(cluster: Cluster);
    open(deadline?: number): Promise<Integer>;
    /** Sends a write to a route that supports sessions, and returns the JSON response. */
    write<T>(request: Omit<Request, "retry">, key?: IdempotencyKey): Promise<T>;
}
