import { Exchange, type Transport } from "./transport.js";
import { type Parameters, type Request } from "./wire.js";
type Read<T> = (exchange: Exchange) => T | Promise<T>;
/** Waits for the backoff, with jitter. */
export declare function pause(rounds: number, deadline: number): Promise<void>;
export declare class Cluster {
    #private;
    private readonly addresses;
    private readonly timeoutMs;
    constructor(addresses: string[], transport: Transport, token: () => Promise<string | undefined>, timeoutMs: number);
    deadline(): number;
    json<T>(request: Request, deadline?: number): Promise<T>;
    get<T>(path: string, headers?: Record<string, string>): Promise<T>;
    /** Yields at most `limit` items of a paged route. */
    pages<T>(path: string, parameters: Parameters, field: string, limit?: number, headers?: Record<string, string>): AsyncGenerator<T, void>;
    /** Makes the next request start at another address. */
    avoid(address: string): void;
    /** Sends the request until `read` accepts a 2xx response, an error is final, or the deadline passes. */
    call<T>(request: Request, read: Read<T>, deadline?: number): Promise<T>;
    close(): void;
}
export {};
