import { type Cluster } from "./cluster.js";
import type { Integer } from "./json.js";
import * as wire from "./wire.js";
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
export declare class Batcher {
    #private;
    private readonly cluster;
    private readonly session;
    constructor(cluster: Cluster, session: Integer);
    /** Sends a write in its own request. */
    write<T>(request: wire.Write, deadline: number): Promise<T>;
    /** Sends a command for which `fitsInBatch` is true. */
    send(command: Command, deadline: number): Promise<Result>;
}
/** Returns whether a node treats the command in a batch as it treats a single one. */
export declare function fitsInBatch({ application, name, version, payload }: Command): boolean;
export declare function singleRequest({ application, name, version, payload }: Command): wire.Write;
