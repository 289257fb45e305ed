// A cluster, with the commands and requests that the SDK's tests send.
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { request } from "node:http";

import { LocalCluster } from "../../../testing/harness/typescript/cluster.js";
import { ROOT } from "../../../testing/harness/typescript/process.js";

export { ROOT };

export class Cluster extends LocalCluster {
  /** Runs a command that must succeed, and returns its output. */
  run(...parameters: string[]): string {
    return execFileSync(this.binary, parameters, {
      env: this.environment,
      encoding: "utf8",
      stdio: "pipe",
      timeout: 480_000,
    });
  }

  /** Sends a GET request, or a POST request if there is a body. */
  async request(path: string, body?: string, type = "application/json"): Promise<string> {
    const method = body === undefined ? "GET" : "POST";
    const sent = request(this.url + path, { method, headers: { "content-type": type } }).end(body);
    const [response] = await once(sent, "response");
    return Buffer.concat(await response.toArray()).toString();
  }

  /** Sends one command per line, and returns one outcome per line. */
  batch(application: string, lines: string): Promise<string> {
    return this.request(`/v1/apps/${application}/commands`, lines, "application/x-ndjson");
  }
}
