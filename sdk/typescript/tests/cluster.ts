// Starts nodes on free loopback ports, with the binary in SEACHANGE.
import assert from "node:assert/strict";
import { execFileSync, spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { request } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";

export const ROOT = fileURLToPath(new URL("../../..", import.meta.url));
const BINARY = process.env["SEACHANGE"] ?? join(ROOT, "target/debug/seachange");
const ENVIRONMENT = { PATH: process.env["PATH"], SEACHANGE_CODE_CACHE: process.env["SEACHANGE_CODE_CACHE"] };

export class Cluster {
  readonly directory = mkdtempSync(join(tmpdir(), "seachange-typescript-"));
  readonly #nodes: ChildProcess[] = [];
  /** The HTTP and peer addresses of the first node. */
  #addresses: string[] = [];

  async addNode(): Promise<void> {
    const name = `n${this.#nodes.length}`;
    const flags = ["--name", name, "--data", name, "--http", "127.0.0.1:0", "--peer", "127.0.0.1:0"];
    if (this.#addresses[1]) flags.push("--join", this.#addresses[1]);
    const node = spawn(BINARY, ["serve", ...flags], {
      cwd: this.directory,
      env: ENVIRONMENT,
      stdio: ["ignore", "pipe", "ignore"],
    });
    this.#nodes.push(node);
    for await (const line of createInterface(node.stdout)) {
      if (this.#nodes.length === 1) this.#addresses = line.match(/127\.0\.0\.1:\d+/g) ?? [];
      return;
    }
    assert.fail(`${BINARY} exited before it served`);
  }

  get #http(): string {
    return this.#addresses[0] ?? assert.fail("no node is running");
  }

  /** Runs a command that must succeed, and returns its output. */
  run(...parameters: string[]): string {
    const env = { ...ENVIRONMENT, HOME: this.directory, SEACHANGE_AT: this.#http };
    return execFileSync(BINARY, parameters, { env, encoding: "utf8", stdio: ["ignore", "pipe", "pipe"] });
  }

  /** Sends a GET request, or a POST request if there is a body. */
  async request(path: string, body?: string, type = "application/json"): Promise<string> {
    const method = body === undefined ? "GET" : "POST";
    const sent = request(`http://${this.#http}${path}`, { method, headers: { "content-type": type } }).end(body);
    const [response] = await once(sent, "response");
    return Buffer.concat(await response.toArray()).toString();
  }

  /** Sends one command per line, and returns one outcome per line. */
  batch(application: string, lines: string): Promise<string> {
    return this.request(`/v1/apps/${application}/commands`, lines, "application/x-ndjson");
  }

  async stop(): Promise<void> {
    const running = this.#nodes.filter((node) => node.kill("SIGKILL"));
    await Promise.all(running.map((node) => once(node, "exit")));
    rmSync(this.directory, { recursive: true });
  }
}
