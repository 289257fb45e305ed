// A cluster of one binary, and the operations that the benchmark times.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { promisify } from "node:util";

import { until } from "../../../../testing/harness/typescript/polling.js";
import { Cluster } from "../cluster.js";
import type { Packages } from "./packages.js";
import { type Installation, key, type Workload } from "./scenarios.js";

const CONNECTIONS = 4;
const BATCH_COMMANDS = 256;
const IMPORT_ROWS = 500;
const IMPORTS_PER_BATCH = 4;
const ROWS_PER_SECOND_MAX = 1_000_000;
const UPGRADE_SECONDS_MAX = 900;

export interface Binary {
  path: string;
  isCurrent: boolean;
  packages: Packages;
}

export interface Setup {
  /** The current binary, and then the baseline. */
  binaries: Binary[];
  nodes: number;
}

export interface Batch {
  lines: string;
  commands: number;
}

export interface Cost {
  perSecond: number;
  /** The CPU time of all nodes per command, in microseconds. */
  cpuUs: number;
  /** The CPU time of the load generator, as a fraction of one core. */
  generatorLoad: number;
}

export interface Move {
  change: number;
  looked: number;
  done_ms?: number | null;
}

export interface Change {
  id: number;
  stage: string;
  switch_index: number;
}

/** Encodes commands before the measurement, so that the load generator uses little CPU time. */
export function encode(commands: object[], size = BATCH_COMMANDS): Batch[] {
  return Array.from({ length: Math.ceil(commands.length / size) }, (_, number) => {
    const part = commands.slice(number * size, (number + 1) * size);
    return { lines: part.map((command) => `${JSON.stringify(command)}\n`).join(""), commands: part.length };
  });
}

/** Returns batches that write each of `count` rows once, in scattered order. */
export function writes(workload: Workload, start: number, count: number): Batch[] {
  const numbers = Array.from({ length: Math.floor(count / workload.rowsPerWrite) }, (_, number) => number);
  numbers.sort((one, other) => Math.imul(one, 0x9e3779b1) - Math.imul(other, 0x9e3779b1));
  return encode(numbers.map((number) => workload.write(start + number * workload.rowsPerWrite)));
}

export class Subject extends Cluster {
  readonly isCurrent: boolean;
  readonly packages: Packages;
  readonly workload: Workload;
  /** Whether the binary has remainders and the row check, which were released together. */
  readonly hasRemainders: boolean;

  constructor({ path, isCurrent, packages }: Binary, workload: Workload) {
    super({ smallSegments: false, binary: path });
    this.isCurrent = isCurrent;
    this.packages = packages;
    this.workload = workload;
    this.hasRemainders = /^ +remainders /m.test(this.run("app", "--help"));
  }

  async json<Body>(path: string, body?: object): Promise<Body> {
    return JSON.parse(await this.request(path, body && JSON.stringify(body))) as Body;
  }

  async runAsync(...parameters: string[]): Promise<void> {
    await promisify(execFile)(this.binary, parameters, { env: this.environment, timeout: UPGRADE_SECONDS_MAX * 1000 });
  }

  /** Returns the outcomes. A refusal is an error, because it costs less than the work that is to be measured. */
  async send({ lines, commands }: Batch): Promise<string> {
    const outcomes = await this.batch(this.workload.application, lines);
    assert.equal(
      outcomes.split('"outcome":"applied"').length - 1,
      commands,
      `${this.binary}: ${outcomes.slice(0, 1000)}`,
    );
    return outcomes;
  }

  async fill(start: number, count: number): Promise<void> {
    const imports = Array.from({ length: Math.ceil(count / IMPORT_ROWS) }, (_, number) => {
      const length = Math.min(IMPORT_ROWS, count - number * IMPORT_ROWS);
      const ids = Array.from({ length }, (_, row) => key(start + number * IMPORT_ROWS + row));
      return { command: "import", payload: this.workload.rows(ids) };
    });
    await this.measure(encode(imports, IMPORTS_PER_BATCH));
  }

  /** Sends each batch once or, with `seconds`, repeats the batches for that time. */
  async measure(batches: Batch[], seconds?: number, connections = CONNECTIONS): Promise<Cost> {
    const [threads, usage, start] = [this.threadTimes(), process.cpuUsage(), performance.now()];
    let [sent, commands] = [0, 0];
    const hasMore = () => (seconds === undefined ? sent < batches.length : performance.now() - start < seconds * 1000);
    const connection = async () => {
      while (hasMore()) {
        const batch = batches[sent++ % batches.length] ?? assert.fail("there are too few rows");
        commands += batch.commands;
        await this.send(batch);
      }
    };
    await Promise.all(Array.from({ length: connections }, connection));
    const [elapsedMs, { user, system }] = [performance.now() - start, process.cpuUsage(usage)];
    let cpuNs = 0;
    for (const [thread, time] of this.threadTimes()) cpuNs += time - (threads.get(thread) ?? 0);
    return {
      perSecond: (commands * 1000) / elapsedMs,
      cpuUs: cpuNs / 1000 / commands,
      generatorLoad: (user + system) / 1000 / elapsedMs,
    };
  }

  /** Returns the CPU nanoseconds of each thread. The totals of a process have a resolution of only 10 ms. */
  private threadTimes(): Map<string, number> {
    const times = new Map<string, number>();
    for (const { pid } of this.nodes) {
      for (const thread of readdirSync(`/proc/${pid}/task`)) {
        try {
          times.set(thread, parseInt(readFileSync(`/proc/${pid}/task/${thread}/schedstat`, "utf8")));
        } catch (error) {
          if (!["ENOENT", "ESRCH"].includes((error as NodeJS.ErrnoException).code ?? "")) throw error;
        }
      }
    }
    return times;
  }

  /** Upgrades without finalizing, and without a rate limit for moves. Reports the unfinished moves to `progress`. */
  async upgrade(directory: string, progress: (moves: Move[]) => void = () => {}): Promise<Change> {
    const { application } = this.workload;
    let [hasEnded, isUnlimited] = [false, false];
    const poll = async () => {
      const { moves = [] } = await this.json<{ moves?: Move[] }>(`/v1/apps/${application}`);
      const unfinished = moves.filter((move) => !move.done_ms);
      if (unfinished.length > 0) progress(unfinished);
      if (unfinished.length > 0 && !isUnlimited) {
        const request = { rows_per_second: ROWS_PER_SECOND_MAX };
        isUnlimited = "index" in (await this.json<object>(`/v1/apps/${application}/conversion`, request));
      }
      return hasEnded;
    };
    // The row check precedes the switch, so it is not measured.
    const upgraded = this.runAsync(
      "app",
      "upgrade",
      application,
      directory,
      ...(this.hasRemainders ? ["--skip-scan"] : []),
    );
    await Promise.all([upgraded.finally(() => (hasEnded = true)), until("the switch", poll, UPGRADE_SECONDS_MAX)]);
    return this.openChange();
  }

  /** Returns the latest change, and fails unless it is open. An automatic revert would invalidate a measurement. */
  async openChange(): Promise<Change> {
    const change = (await this.json<{ changes: Change[] }>("/v1/changes")).changes.at(-1);
    assert(change?.stage === "switched", JSON.stringify(change));
    return change;
  }

  /** Fails unless the number of rows with a remainder is in this range. */
  async expectRemainders(min: number, max = Infinity): Promise<void> {
    if (!this.hasRemainders) return;
    const path = `/v1/apps/${this.workload.application}/remainders`;
    const { remainders } = await this.json<{ remainders: { count: number }[] }>(path);
    const count = remainders.reduce((sum, summary) => sum + summary.count, 0);
    assert(count >= min && count <= max, `expected ${min} to ${max} remainders: ${JSON.stringify(remainders)}`);
  }
}

/** Runs `body` with a new cluster of each binary, in which `first` is installed and has `rows` rows. */
export async function withSubjects(
  { binaries, nodes }: Setup,
  { workload, first }: Omit<Installation, "language">,
  rows: number,
  body: (subjects: Subject[]) => Promise<void>,
): Promise<void> {
  const subjects = binaries.map((binary) => new Subject(binary, workload));
  const prepare = async (subject: Subject) => {
    await subject.start(nodes);
    await subject.runAsync("app", "install", first(subject.packages));
    await subject.fill(0, rows);
  };
  try {
    // A failure must not stop a cluster while the other is still starting its nodes.
    for (const result of await Promise.allSettled(subjects.map(prepare))) {
      if (result.status === "rejected") throw result.reason;
    }
    await body(subjects);
  } finally {
    await Promise.all(subjects.map((subject) => subject.stop()));
  }
}

/** Alternates the order, so that neither binary always runs while the disk is busy with the other's writes. */
export function inRound(subjects: Subject[], round: number): Subject[] {
  return round % 2 === 0 ? subjects : subjects.toReversed();
}
