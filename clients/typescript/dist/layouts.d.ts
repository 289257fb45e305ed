import type { Cluster } from "./cluster.js";
import type { Exchange } from "./transport.js";
export declare const VERSION_HEADER = "Seachange-App-Version";
export declare class LayoutCheck {
    #private;
    constructor(cluster: Cluster, application: string, table: string, version: number | undefined);
    /** Fails if the feed follows another layout's table, and determines the shape that its documents must have. */
    opened(exchange: Exchange): Promise<void>;
    check(shape: number | undefined): void;
}
