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
const RECORDED_SECONDS = 15;
const REPLAYS = 50;
const FEW_ROWS = 1000;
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

/** Records the overview page's requests, and replays them many times to measure the CPU time that the nodes spend. */
async function measureNodeCost(cluster: Cluster, page: Page): Promise<void> {
  await cluster.cli("app", "install", "apps/ledger-1");
  await page.goto(`${cluster.url}/ui/`);
  await page.getByRole("table", { name: "Members" }).waitFor();
  const urls: string[] = [];
  page.on("request", (request) => urls.push(request.url()));
  await setTimeout(RECORDED_SECONDS * 1000);
  await page.close();
  const before = await cpuSeconds(cluster);
  for (let replay = 0; replay < REPLAYS; replay++) {
    for (const url of urls) {
      await (await fetch(url)).arrayBuffer();
    }
  }
  const cores = ((await cpuSeconds(cluster)) - before) / (REPLAYS * RECORDED_SECONDS);
  const rate = (urls.length / RECORDED_SECONDS).toFixed(1);
  console.log(`An open console sends ${rate} requests per second, which use ${(100 * cores).toFixed(2)}% of one core`);
}

/** Compares the throughput with and without an open overview page. The browser competes with the nodes for the CPU. */
async function measureThroughput(cluster: Cluster, page: Page): Promise<void> {
  const show = async (isOpen: boolean): Promise<void> => {
    await page.goto(isOpen ? `${cluster.url}/ui/` : "about:blank");
    await expect(page.getByRole("table", { name: "Members" })).toHaveCount(Number(isOpen));
  };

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

/** Grows a table from `first` to `rows` rows. Returns the time to open it, and the median time to show its next page. */
async function browse(cluster: Cluster, page: Page, first: number, rows: number): Promise<[number, number]> {
  const file = join(cluster.directory, "accounts.ndjson");
  const line = (row: number): string =>
    JSON.stringify({ id: `row-${String(row).padStart(7, "0")}`, owner: `Owner ${row}`, balance: row });
  writeFileSync(file, Array.from({ length: rows - first }, (_, row) => line(first + row)).join("\n"));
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
  for (const [first, rows] of [
    [0, FEW_ROWS],
    [FEW_ROWS, ROWS],
  ] as const) {
    const [openMs, nextMs] = await browse(cluster, page, first, rows);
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

/** Each measurement, with its number of nodes. The command's arguments can select some of them. */
const MEASUREMENTS = [
  ["cpu", measureNodeCost, 3],
  ["throughput", measureThroughput, 3],
  ["table", measureTable, 1],
  ["topic", measureTopic, 1],
] as const;

const names = process.argv.slice(2);
const browser = await chromium.launch(launchOptions());
try {
  for (const [, measure, nodes] of MEASUREMENTS.filter(([name]) => names.length === 0 || names.includes(name))) {
    const [cluster, page] = [
      new Cluster({ smallSegments: false }),
      await browser.newPage({ viewport: { width: 1280, height: 800 } }),
    ];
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
