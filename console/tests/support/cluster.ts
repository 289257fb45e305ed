/** A cluster of real nodes on loopback. */

import { execFile } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect } from "@playwright/test";
import { BINARY, environment, ROOT, Server } from "./process";

const ANY_PORT = "127.0.0.1:0";

export class Node {
  http = ANY_PORT;
  peer = ANY_PORT;
  kafka = ANY_PORT;
  readonly data: string;
  private server?: Server;

  constructor(
    readonly name: string,
    private readonly home: string,
    private readonly flags: string[],
  ) {
    this.data = join(home, name);
  }

  get url(): string {
    return `http://${this.http}`;
  }

  /** Starts the node, on the same ports if it has run before. */
  async start(): Promise<void> {
    const addresses = ["--http", this.http, "--peer", this.peer, "--kafka", this.kafka];
    const args = ["serve", "--json", "--until-stdin-ends", "--name", this.name, "--data", this.data, ...addresses];
    this.server = new Server([...args, ...this.flags], this.home);
    const [line] = await this.server.line(/^\{.*/);
    const { http, peer, kafka } = JSON.parse(line) as Pick<Node, "http" | "peer" | "kafka">;
    Object.assign(this, { http, peer, kafka });
  }

  async kill(): Promise<void> {
    await this.server?.kill();
  }
}

export class Cluster {
  readonly nodes: Node[] = [];
  /** A temporary directory that is deleted with the cluster. */
  readonly directory = mkdtempSync(join(tmpdir(), "seachange-console-"));
  /** The administrator's token, after `secure`. `cli` and `request` send it. */
  adminToken?: string;

  /** Starts the nodes `a`, `b` and so on, and waits until all are voters. */
  async start(size: number, ...flags: string[]): Promise<void> {
    const [first, ...others] = Array.from("abcde".slice(0, size));
    await this.addNode(first ?? "a", "--zone", "zone-a", ...flags);
    await Promise.all(others.map((name) => this.addNode(name, "--zone", `zone-${name}`, ...flags)));
    const voters = async (): Promise<number> => {
      const { members } = await this.request<{ members: { voter: boolean }[] }>("GET", "/v1/status");
      return members.filter((member) => member.voter).length;
    };
    await expect.poll(voters, { timeout: 60_000 }).toBe(size);
  }

  /** Starts a node with additional flags of `seachange serve`. It joins through the first node. */
  async addNode(name: string, ...flags: string[]): Promise<Node> {
    const join = this.nodes[0] ? ["--join", this.nodes[0].peer] : [];
    const node = new Node(name, this.directory, [...join, ...flags]);
    this.nodes.push(node);
    await node.start();
    return node;
  }

  node(name = "a"): Node {
    const node = this.nodes.find((candidate) => candidate.name === name);
    if (!node) {
      throw new Error(`The cluster has no node ${name}.`);
    }
    return node;
  }

  /** The base URL of the first node. */
  get url(): string {
    return this.node().url;
  }

  /** The variables that direct the CLI to this cluster. */
  get environment(): NodeJS.ProcessEnv {
    const at = this.nodes.map((node) => node.http).join();
    return { ...environment(this.directory), SEACHANGE_AT: at, SEACHANGE_TOKEN: this.adminToken };
  }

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
    const headers = new Headers({ "content-type": "application/json" });
    if (this.adminToken !== undefined) {
      headers.set("authorization", `Bearer ${this.adminToken}`);
    }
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

  async stop(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.kill()));
    rmSync(this.directory, { recursive: true, force: true });
  }
}
