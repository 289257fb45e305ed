/** Measures what an open console costs a cluster, and how quickly it responds with a large table and a busy topic. */

import { spawn } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { chromium, expect, type Page } from "@playwright/test";
import { launchOptions } from "../tests/support/browser";
import { Cluster } from "../tests/support/cluster";

const ROUNDS = 6;
const LOAD_SECONDS = 4;
const IDLE_SECONDS = 20;
const ROWS = 1_000_000;
const RECORDS_PER_SECOND = 10_000;

function median(values: number[]): number {
  return values.toSorted((a, b) => a - b)[Math.floor(values.length / 2)] ?? NaN;
}

async function elapsedMs(action: () => Promise<unknown>): Promise<number> {
  const start = performance.now();
  await action();
  return Math.round(performance.now() - start);
}

async function cpuSeconds(cluster: Cluster): Promise<number> {
  const pages = await Promise.all(cluster.nodes.map(async (node) => (await fetch(`${node.url}/metrics`)).text()));
  return pages.reduce((total, page) => total + Number(/^process_cpu_seconds_total (.+)$/m.exec(page)?.[1]), 0);
}

/** Compares the nodes' CPU time at rest, and their throughput under load, with and without an open overview page. */
async function measureCost(cluster: Cluster, page: Page): Promise<void> {
  const show = async (isOpen: boolean): Promise<void> => {
    await page.goto(isOpen ? `${cluster.url}/ui/` : "about:blank");
    await expect(page.getByRole("table", { name: "Members" })).toHaveCount(Number(isOpen));
  };
  const idleCores = async (isOpen: boolean): Promise<number> => {
    await show(isOpen);
    const before = await cpuSeconds(cluster);
    await setTimeout(IDLE_SECONDS * 1000);
    return ((await cpuSeconds(cluster)) - before) / IDLE_SECONDS;
  };
  const extraCores = (await idleCores(true)) - (await idleCores(false));
  console.log(`CPU time that an open console adds to three nodes: ${(100 * extraCores).toFixed(2)}% of one core`);

  const throughput = async (isOpen: boolean): Promise<number> => {
    await show(isOpen);
    const at = cluster.nodes.map((node) => node.http).join();
    const result = await cluster.cli("bench", "write", "--at", at, "--seconds", String(LOAD_SECONDS), "--json");
    return (JSON.parse(result) as { per_second: number }).per_second;
  };
  const ratios: number[] = [];
  for (let round = 0; round < ROUNDS; round++) {
    // The order alternates, because the table grows during the benchmark.
    const isOpenFirst = round % 2 === 0;
    const [first, second] = [await throughput(isOpenFirst), await throughput(!isOpenFirst)];
    ratios.push(isOpenFirst ? first / second : second / first);
  }
  const all = ratios.map((ratio) => ratio.toFixed(2)).join(", ");
  console.log(`Throughput with / without a console on the same machine: median ${median(ratios).toFixed(3)} of ${all}`);
}

/** Returns the time to open a table, and the median time to show its next page. */
async function browse(cluster: Cluster, page: Page, table: string, rows: number): Promise<[number, number]> {
  const file = join(cluster.directory, `${table}.ndjson`);
  const line = (row: number): string =>
    JSON.stringify({ id: `row-${String(row).padStart(7, "0")}`, owner: `Owner ${row}`, balance: row });
  writeFileSync(file, Array.from({ length: rows }, (_, row) => line(row)).join("\n"));
  await cluster.cli("send", "ledger", "open", "--file", file);
  await page.goto("about:blank");
  const firstKey = page.getByRole("table", { name: "Rows" }).getByRole("link").first();
  const openMs = await elapsedMs(async () => {
    await page.goto(`${cluster.url}/ui/#/data/ledger/accounts`);
    await firstKey.waitFor();
  });
  const pagingMs: number[] = [];
  for (let round = 0; round < ROUNDS; round++) {
    const shown = page.getByText((await firstKey.textContent()) ?? "", { exact: true });
    pagingMs.push(
      await elapsedMs(async () => {
        await page.getByRole("button", { name: "Next" }).click();
        await shown.waitFor({ state: "detached" });
        await firstKey.waitFor();
      }),
    );
  }
  return [openMs, median(pagingMs)];
}

async function measureTable(cluster: Cluster, page: Page): Promise<void> {
  await cluster.cli("app", "install", "apps/ledger-1");
  for (const rows of [1000, ROWS]) {
    const [openMs, nextMs] = await browse(cluster, page, "accounts", rows);
    console.log(
      `Table of ${rows} rows: ${openMs} ms to load the console and the table, ${nextMs} ms for the next page`,
    );
  }
}

/** Tails a topic, and reports the longest time for which the page drew no frame. */
async function measureTopic(cluster: Cluster, page: Page): Promise<void> {
  await cluster.cli("topic", "create", "busy");
  await page.goto(`${cluster.url}/ui/#/streams/topic/busy`);
  const longestFrameMs = (): Promise<number> =>
    page.evaluate(`(async () => {
      let longest = 0;
      for (let last = performance.now(), end = last + 10000; last < end; ) {
        await new Promise(requestAnimationFrame);
        [longest, last] = [Math.max(longest, performance.now() - last), performance.now()];
      }
      return Math.round(longest);
    })()`);
  for (const rate of [10, RECORDS_PER_SECOND]) {
    const producer = spawn("kcat", ["-P", "-b", cluster.node().kafka, "-t", "busy", "-p", "0"]);
    const batch = `${JSON.stringify({ order: 1, note: "x".repeat(200) })}\n`.repeat(rate / 10);
    const timer = setInterval(() => producer.stdin.write(batch), 100);
    await page.getByRole("table", { name: "Records" }).waitFor();
    console.log(`Topic at ${rate} records per second: longest frame in 10 s took ${await longestFrameMs()} ms`);
    clearInterval(timer);
    producer.stdin.end();
  }
}

const browser = await chromium.launch(launchOptions());
try {
  for (const [measure, nodes] of [
    [measureCost, 3],
    [measureTable, 1],
    [measureTopic, 1],
  ] as const) {
    const [cluster, page] = [new Cluster(), await browser.newPage({ viewport: { width: 1280, height: 800 } })];
    try {
      await cluster.start(nodes);
      await measure(cluster, page);
    } finally {
      await page.close();
      await cluster.stop();
    }
  }
} finally {
  await browser.close();
}
