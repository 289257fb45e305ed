/** A cluster, with the commands and requests that browser tests use to prepare it. */

import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { LocalCluster } from "../../../testing/harness/typescript/cluster";
import { BINARY, ROOT } from "../../../testing/harness/typescript/process";

export class Cluster extends LocalCluster {
  /** Runs the CLI in the repository's root, and returns its standard output. Throws if the command fails. */
  async cli(...args: string[]): Promise<string> {
    return (await promisify(execFile)(BINARY, args, { cwd: ROOT, env: this.environment })).stdout;
  }

  /** Runs a command line that the console shows, with `seachange` as the binary under test. */
  async shell(command: string): Promise<string> {
    const script = `seachange() { "$0" "$@"; }\n${command}`;
    return (await promisify(execFile)("bash", ["-c", script, BINARY], { cwd: ROOT, env: this.environment })).stdout;
  }

  /** Sends a request to the first node, and returns its JSON response. A string body is sent as it is. */
  async request<T = unknown>(method: string, path: string, body?: unknown): Promise<T> {
    const headers = { ...this.headers, "content-type": "application/json" };
    const payload = typeof body === "string" ? body : JSON.stringify(body);
    const response = await fetch(this.url + path, { method, headers, body: payload });
    const text = await response.text();
    if (!response.ok) {
      throw new Error(`${method} ${path} failed with status ${response.status}: ${text}`);
    }
    return (text === "" ? null : JSON.parse(text)) as T;
  }

  /** Creates an administrator and requires credentials. Returns the administrator's token. */
  async secure(): Promise<string> {
    const { data, http } = this.node();
    const created = await this.cli("access", "bootstrap", "--json", "--data", data, "--at", http);
    this.adminToken = (JSON.parse(created) as { token: string }).token;
    await this.request("PUT", "/v1/access", { required: true });
    return this.adminToken;
  }

  /** Returns a new token with one role. Call `secure` first. */
  async token(role: string, principal: string = role): Promise<string> {
    return (await this.request<{ token: string }>("POST", "/v1/tokens", { principal, roles: [role] })).token;
  }
}
