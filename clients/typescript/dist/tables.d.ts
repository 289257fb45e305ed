import type { Cluster } from "./cluster.js";
import type { Key, ReadOptions } from "./wire.js";
/** A document is a `Uint8Array` if it is not JSON. */
export interface Row<T> {
    key: Key;
    document: T;
}
/** A record of a table's feed. `complete` means that all rows as of `index` have been delivered. */
export type Change<T> = {
    cursor: string;
    index: number;
} & ({
    kind: "put";
    key: Key;
    document: T;
    shape: number;
    command?: string;
    timeMs?: number;
    expiresAtMs?: number;
} | {
    kind: "delete";
    key: Key;
    command?: string;
    timeMs?: number;
} | {
    kind: "complete";
});
export interface ScanOptions extends ReadOptions {
    prefix?: Key;
    /** Inclusive. */
    start?: Key;
    /** Exclusive. */
    end?: Key;
    reverse?: boolean;
    limit?: number;
}
/** `prefix`, `start` and `end` apply to the first field that `equals` does not cover. */
export interface IndexScanOptions extends ReadOptions {
    /** The value of the first field, or an array of values for the leading fields. */
    equals?: unknown;
    prefix?: string;
    start?: unknown;
    end?: unknown;
    reverse?: boolean;
    limit?: number;
}
export interface WatchOptions {
    prefix?: string;
    /** Resumes after the record with this cursor. */
    cursor?: string;
    /** Whether to wait for new changes. The default is true. */
    follow?: boolean;
    signal?: AbortSignal;
}
export declare class Table<T = unknown> {
    #private;
    constructor(cluster: Cluster, application: string, name: string, version?: number);
    /** Returns the document, or `undefined` if the row does not exist. */
    get(key: Key, options?: ReadOptions): Promise<T | undefined>;
    /** Yields rows in key order. Each page is read at its own log index. */
    scan(options?: ScanOptions): AsyncGenerator<Row<T>, void>;
    /** Yields rows in index order. */
    scanIndex(index: string, options?: IndexScanOptions): AsyncGenerator<Row<T>, void>;
    /**
     * Yields the current rows and then every change, or the records after `cursor`. Without `cursor`, it enables the
     * table's feed if necessary. If the table has a version, all documents have that version's layout, or the watch fails
     * with the reason `layout_unavailable`.
     */
    watch({ prefix, cursor, follow, signal }?: WatchOptions): AsyncGenerator<Change<T>, void>;
}
