import type { Cluster } from "./cluster.js";
import type { Key, ReadOptions } from "./wire.js";
/** A value is a `Uint8Array` if it is not JSON. */
export interface Event<T> {
    offset: number;
    timeMs: number;
    key?: Key;
    value: T;
    version: number;
}
export interface ConsumeOptions {
    /** Waits for new events. Otherwise the read stops at the end that the stream had when the read began. */
    follow?: boolean;
    limit?: number;
    signal?: AbortSignal;
}
export interface EventOptions extends ConsumeOptions, ReadOptions {
    /** The first offset. The default is that of the oldest retained event. */
    start?: number;
}
interface Source {
    cluster: Cluster;
    stream: string;
    eventVersion?: number;
}
export declare class Stream<T = unknown> {
    #private;
    constructor(source: Source);
    /** Yields events in order and without gaps. */
    events(options?: EventOptions): AsyncGenerator<Event<T>, void>;
    consumer(name: string): Consumer<T>;
}
/** A reader whose position the cluster stores. Run only one reader per name. */
export declare class Consumer<T = unknown> {
    #private;
    readonly name: string;
    constructor(source: Source, name: string);
    /**
     * Yields each event after the consumer's position at least once.
     *
     * An event counts as processed when the caller requests the next one. The position is committed after the events that
     * arrived together, and at least once a second between them. Leaving the loop early commits nothing more. Fails with
     * `consumer_moved` if another reader commits.
     */
    events(options?: ConsumeOptions): AsyncGenerator<Event<T>, void>;
    /** Returns the offset of the next event to process, or `undefined` before the first commit. */
    position(): Promise<number | undefined>;
    /**
     * Marks the events before `offset` as processed. With `expected`, the consumer must be at that position. Only `reset`
     * can move it backward.
     */
    commit(offset: number, { expected, reset }?: {
        expected?: number;
        reset?: boolean;
    }): Promise<void>;
    remove(): Promise<void>;
}
export {};
