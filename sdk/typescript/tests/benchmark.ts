// Measures transfers per second of the Rust ledger and the TypeScript ledger, alternately on one cluster.
// Usage: tsx benchmark.ts [NODES [SECONDS [ROUNDS]]]
import assert from "node:assert/strict";
import { join } from "node:path";

import { Cluster, ROOT } from "./cluster.js";

const [NODES = 3, SECONDS = 5, ROUNDS = 3] = process.argv.slice(2).map(Number);
const ACCOUNTS = 1000;
const LOADS = [
  { name: "256 in flight", connections: 4, batch: 64 },
  { name: "1 in flight", connections: 1, batch: 1 },
];

function lines(count: number, command: string, payload: (number: number) => object): string {
  return Array.from(
    { length: count },
    (_, number) => `${JSON.stringify({ command, payload: payload(number) })}\n`,
  ).join("");
}

function transfer(number: number): object {
  const from = Math.floor(Math.random() * ACCOUNTS);
  const to = (from + 1 + Math.floor(Math.random() * (ACCOUNTS - 1))) % ACCOUNTS;
  return { id: `t${number}`, from: `account-${from}`, to: `account-${to}`, amount: 1 + (number % 100) };
}

async function send(cluster: Cluster, batch: string, count: number): Promise<void> {
  const outcomes = await cluster.batch("ledger", batch);
  assert.equal(outcomes.split('"outcome":"applied"').length - 1, count, outcomes);
}

/** Returns transfers per second. The batches are encoded beforehand, so that the client uses little of the CPU. */
async function measure(cluster: Cluster, load: (typeof LOADS)[number], seconds: number): Promise<number> {
  const batches = Array.from({ length: 256 }, () => lines(load.batch, "transfer", transfer));
  const start = performance.now();
  let sent = 0;
  const connection = async () => {
    while (performance.now() - start < seconds * 1000)
      await send(cluster, batches[sent++ % batches.length] ?? "", load.batch);
  };
  await Promise.all(Array.from({ length: load.connections }, connection));
  return (sent * load.batch * 1000) / (performance.now() - start);
}

async function measureAll(cluster: Cluster): Promise<number[]> {
  const rates = [];
  for (const load of LOADS) {
    await measure(cluster, load, SECONDS / 5);
    rates.push(await measure(cluster, load, SECONDS));
  }
  return rates;
}

function median(rounds: number[][], load: number): number {
  return Math.round(rounds.map((rates) => rates[load] ?? 0).sort((one, other) => one - other)[rounds.length >> 1] ?? 0);
}

const cluster = new Cluster({ smallSegments: false });
try {
  await cluster.start(NODES);
  cluster.run("app", "install", join(ROOT, "apps/ledger-1"));
  await send(
    cluster,
    lines(ACCOUNTS, "open", (number) => ({ id: `account-${number}`, owner: `Owner ${number}`, balance: 10_000_000 })),
    ACCOUNTS,
  );
  const [rust, typescript]: [number[][], number[][]] = [[], []];
  for (let round = 0; round < ROUNDS; round++) {
    rust.push(await measureAll(cluster));
    const upgraded = cluster.run("app", "upgrade", "ledger", join(ROOT, "sdk/typescript/examples/ledger"));
    typescript.push(await measureAll(cluster));
    cluster.run("change", "revert", /change revert (\d+)/.exec(upgraded)?.[1] ?? assert.fail(upgraded));
  }
  console.log(`Transfers per second with ${NODES} node(s); the median of ${ROUNDS} round(s) of ${SECONDS} s:`);
  for (const [load, { name }] of LOADS.entries()) {
    const [one, other] = [median(rust, load), median(typescript, load)];
    console.log(`${name}: Rust ${one}, TypeScript ${other}, ratio ${(other / one).toFixed(2)}`);
  }
} finally {
  await cluster.stop();
}
