// The entry point for Node.js. Unlike `fetch`, its HTTP modules accept certificates and report whether they connected.
import http from "node:http";
import https from "node:https";
import type { TLSSocket } from "node:tls";

import { Client as PortableClient, type ClientOptions } from "./client.js";
import type { Delivery, RawResponse, Transport } from "./transport.js";
import type { Request } from "./wire.js";

export * from "./index.js";

// Proxies close idle connections after as little as 5 s. A write on such a connection would have an unknown outcome.
const POOL = { keepAlive: true, timeout: 4000, maxFreeSockets: 32 };

export class Client extends PortableClient {
  protected override transport(options: ClientOptions): Transport {
    return new NodeTransport(options);
  }
}

class NodeTransport implements Transport {
  readonly #tls: https.AgentOptions;
  readonly #agents: { plain: http.Agent; tls: https.Agent };

  constructor({ ca, certificate, key }: ClientOptions) {
    const pem = (value?: string | Uint8Array) => (value === undefined ? undefined : Buffer.from(value));
    this.#tls = { ca: pem(ca), cert: pem(certificate), key: pem(key) };
    this.#agents = { plain: new http.Agent(POOL), tls: new https.Agent({ ...POOL, ...this.#tls }) };
  }

  send(address: string, request: Request, signal: AbortSignal, delivery: Delivery): Promise<RawResponse> {
    const isTls = address.startsWith("https:");
    // Only a new connection shows reliably that a dead node did not receive the request.
    const agent = request.retry !== "never" && (isTls ? this.#agents.tls : this.#agents.plain);
    const options = { ...this.#tls, method: request.method, headers: request.headers, agent };
    let received: http.IncomingMessage | undefined;
    delivery.wasSent = false;
    return new Promise((resolve, reject) => {
      const sent = (isTls ? https : http).request(address + request.path, options, (response) => {
        received = response;
        const chunks: AsyncIterator<Uint8Array, undefined> = response[Symbol.asyncIterator]();
        delivery.wasSent = true;
        resolve({
          status: response.statusCode ?? 0,
          header: (name) => response.headers[name]?.toString(),
          chunk: async () => (await chunks.next()).value,
        });
      });
      sent.on("socket", (socket) => {
        if (socket.connecting) socket.once(isTls ? "secureConnect" : "connect", () => (delivery.wasSent = true));
        else delivery.wasSent = true;
      });
      sent.on("error", (error) => {
        delivery.isUntrusted = Boolean((sent.socket as TLSSocket | null)?.authorizationError);
        reject(error);
      });
      // The `signal` option would raise an uncaught error on a socket whose response has already arrived completely.
      signal.addEventListener("abort", () => (received ? received.destroy() : sent.destroy(new Error("aborted"))));
      sent.end(request.body);
    });
  }

  close(): void {
    for (const agent of Object.values(this.#agents)) {
      for (const socket of Object.values(agent.freeSockets).flat()) socket?.destroy();
    }
  }
}
