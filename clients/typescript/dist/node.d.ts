import { Client as PortableClient, type ClientOptions } from "./client.js";
import type { Transport } from "./transport.js";
export * from "./index.js";
export declare class Client extends PortableClient {
    protected transport(options: ClientOptions): Transport;
}
