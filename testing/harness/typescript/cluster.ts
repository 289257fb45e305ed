/** A cluster of real nodes on loopback, for the tests of the console and of the SDK. */

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { until } from "./polling.js";
import { reserveAddress } from "./ports.js";
import { BINARY, environment, Server } from "./process.js";

interface Status {
  node: number;
  leader: number | null;
  level: number;
  last: number;
  applied: number;
  members: { name: string; voter: boolean }[];
}

export class Node {
  http = "";
  peer = "";
  kafka = "";
  readonly name: string;
  readonly data: string;
  readonly flags: string[];
  private readonly home: string;
  private readonly binary: string;
  private server: Server | undefined;

  constructor(name: string, home: string, flags: string[], binary = BINARY) {
    this.name = name;
    this.binary = binary;
    this.home = home;
    this.flags = flags;
    this.data = join(home, name);
  }

  get url(): string {
    return `http://${this.http}`;
  }

  get isRunning(): boolean {
    return this.server !== undefined;
  }

  get pid(): number | undefined {
    return this.server?.pid;
  }

  /** Starts the node, on the same ports if it has run before. */
  async start(): Promise<void> {
    const args = ["serve", "--json", "--until-stdin-ends", "--name", this.name, "--data", this.data];
    for (const port of ["http", "peer", "kafka"] as const) {
      this[port] ||= await reserveAddress();
      args.push(`--${port}`, this[port]);
    }
    this.server = new Server([...args, ...this.flags], this.home, this.binary);
    await this.server.line(/^\{/);
  }

  async kill(): Promise<void> {
    await this.server?.kill();
    this.server = undefined;
  }
}

export class LocalCluster {
  readonly nodes: Node[] = [];
  /** A temporary directory that is deleted with the cluster. */
  readonly directory = mkdtempSync(join(tmpdir(), "seachange-test-"));
  /** The token that the CLI and requests send, if the cluster requires one. */
  adminToken?: string;
  readonly binary: string;
  private readonly flags: string[];

  /** Small log segments spare each node most of its initial writes. A benchmark needs the default size. */
  constructor({ smallSegments = true, binary = BINARY } = {}) {
    this.binary = binary;
    this.flags = smallSegments ? ["--log-segment-bytes", "8MiB"] : [];
  }

  /** Starts the nodes `a`, `b` and so on, and waits until the cluster has settled. */
  async start(size: number, ...flags: string[]): Promise<void> {
    for (let number = 0; number < size; number++) {
      const name = String.fromCharCode("a".charCodeAt(0) + number);
      await this.addNode(name, "--zone", `zone-${name}`, ...flags);
    }
    await this.settled();
  }

  /** Starts a node with additional flags of `seachange serve`. It joins through the first node. */
  async addNode(name: string, ...flags: string[]): Promise<Node> {
    const join = this.nodes[0] ? ["--join", this.nodes[0].peer] : [];
    const node = new Node(name, this.directory, [...this.flags, ...join, ...flags], this.binary);
    this.nodes.push(node);
    await node.start();
    return node;
  }

  /** Waits until the running nodes agree on a running leader, the level and the voters, and have applied the log. */
  async settled(): Promise<void> {
    const names = (members: { name: string }[]): string =>
      members
        .map(({ name }) => name)
        .sort()
        .join();
    const voters = names(this.nodes.filter((node) => !node.flags.includes("--learner")));
    let target: number | undefined;
    await until(`the voters ${voters} to settle`, async () => {
      const statuses = await Promise.all(this.nodes.filter((node) => node.isRunning).map((node) => this.status(node)));
      const leader = statuses.find((status) => status && status.node === status.leader);
      if (!leader || leader.level === 0) {
        return false;
      }
      const agrees = (status?: Status): status is Status =>
        status?.leader === leader.node &&
        status.level === leader.level &&
        names(status.members.filter(({ voter }) => voter)) === voters;
      if (!statuses.every(agrees)) {
        return false;
      }
      // The log now contains the final membership. The target is fixed, because clients may keep writing.
      target ??= leader.last;
      return Math.min(...statuses.map(({ applied }) => applied)) >= target;
    });
  }

  private async status(node: Node): Promise<Status | undefined> {
    const response = await fetch(`${node.url}/v1/status`, {
      headers: this.headers,
      signal: AbortSignal.timeout(60_000),
    });
    const status = (await response.json()) as Status;
    return response.ok ? status : undefined;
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

  /** The headers that authenticate a request. */
  get headers(): Record<string, string> {
    return this.adminToken === undefined ? {} : { authorization: `Bearer ${this.adminToken}` };
  }

  /** The variables that direct the CLI to this cluster. */
  get environment(): NodeJS.ProcessEnv {
    const at = this.nodes.map((node) => node.http).join();
    return {
      ...environment(this.directory),
      SEACHANGE_AT: at,
      SEACHANGE_TOKEN: this.adminToken,
      SEACHANGE_TIMEOUT: "60",
    };
  }

  async stop(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.kill()));
    rmSync(this.directory, { recursive: true, force: true });
  }
}
