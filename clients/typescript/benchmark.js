// Compares the command throughput of two releases. Each binary runs one node, and supplies its own client library.
//
//   node clients/typescript/benchmark.js BASELINE CURRENT [--seconds 10] [--rounds 3] [--concurrency 256] [--library DIR]
//
// --library replaces the library of CURRENT, to measure a change without rebuilding the binary.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import console from "node:console";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { performance } from "node:perf_hooks";
import process from "node:process";
import { createInterface } from "node:readline";
import { pathToFileURL } from "node:url";
import { parseArgs } from "node:util";

const LEDGER = join(import.meta.dirname, "../../apps/ledger-1");
const BALANCE = 1e9;

const options = Object.fromEntries(
  ["seconds", "rounds", "concurrency", "library"].map((name) => [name, { type: "string" }]),
);
const { values, positionals: binaries } = parseArgs({ options, allowPositionals: true });
const [seconds, rounds, concurrency] = [values.seconds ?? 10, values.rounds ?? 3, values.concurrency ?? 256].map(
  Number,
);
if (binaries.length !== 2 || !(seconds > 0 && rounds >= 1 && concurrency >= 1)) {
  console.error("usage: benchmark.js BASELINE CURRENT [--seconds N] [--rounds N] [--concurrency N] [--library DIR]");
  process.exit(2);
}

const ratios = [];
for (let round = 1; round <= rounds; round++) {
  const baseline = await measure("baseline", resolve(binaries[0]));
  ratios.push((await measure("current", resolve(binaries[1]), values.library)) / baseline);
}
ratios.sort((left, right) => left - right);
const median = (ratios[(ratios.length - 1) >> 1] + ratios[ratios.length >> 1]) / 2;
console.log(`ratio ${median.toFixed(2)}, the median of ${ratios.map((ratio) => ratio.toFixed(2)).join(", ")}`);

/** Returns the transfers per second on a new node. */
async function measure(label, binary, library) {
  const directory = mkdtempSync(join(tmpdir(), "seachange-benchmark-"));
  const place = { cwd: directory, env: { HOME: directory } };
  const flags = ["--json", "--until-stdin-ends", "--log=error", "--http=127.0.0.1:0", "--peer=127.0.0.1:0"];
  const node = spawn(binary, ["serve", ...flags], { ...place, stdio: ["pipe", "pipe", "inherit"] });
  const exited = once(node, "exit");
  try {
    const { value: started } = await createInterface(node.stdout)[Symbol.asyncIterator]().next();
    assert(started, `${binary} did not start`);
    const { http } = JSON.parse(started);
    const run = (...words) => execFileSync(binary, [...words, "--at", http], { ...place, stdio: "pipe" });
    run("app", "install", LEDGER);
    run("app", "client", "ledger", "--lang=typescript", "--library=library", "--out=ledger.ts");
    const { Client } = await import(pathToFileURL(join(library ?? join(directory, "library"), "dist/node.js")));
    return await load(label, new Client(http).app("ledger"));
  } finally {
    node.kill("SIGKILL");
    await exited;
    rmSync(directory, { recursive: true });
  }
}

async function load(label, ledger) {
  const senders = Array.from({ length: concurrency }, (_, number) => ({
    from: `a${number}`,
    to: `b${number}`,
    sent: 0,
  }));
  const ids = senders.flatMap(({ from, to }) => [from, to]);
  await Promise.all(ids.map((id) => ledger.send("open", { id, owner: id, balance: BALANCE })));
  const transferFor = async (durationMs) => {
    const end = performance.now() + durationMs;
    let count = 0;
    const loop = async (sender) => {
      for (; performance.now() < end; count++) {
        const reply = await ledger.send("transfer", { from: sender.from, to: sender.to, amount: 1 });
        assert.equal(reply.to, BALANCE + ++sender.sent, "a transfer was lost or applied twice");
      }
    };
    await Promise.all(senders.map(loop));
    return count;
  };
  // Warm up for a fifth of the time.
  await transferFor(seconds * 200);
  const [start, cpuBefore] = [performance.now(), process.cpuUsage()];
  const count = await transferFor(seconds * 1000);
  const [rate, { user, system }] = [(count * 1000) / (performance.now() - start), process.cpuUsage(cpuBefore)];
  console.log(`${label}: ${rate.toFixed(0)} commands/s, ${((user + system) / count).toFixed(1)} µs of client CPU each`);
  return rate;
}
