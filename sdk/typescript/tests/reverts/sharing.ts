// The upgrade to apps/resources-3, whose step moves equal properties into a shared table.
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";

import { ROOT } from "../cluster.js";
import { key, type Workload } from "./scenarios.js";
import { type Binary, encode, type Subject, withSubjects } from "./subject.js";

const PROPERTIES_BYTES = 200e6;
const SHARERS = 10;
const IMPORT_BYTES = 200e3;
/** The number of rows that the clients write. A written row stops sharing its properties. */
const WRITTEN_ROWS = 1000;

function resources(rows: number): Workload {
  const outputLength = Math.floor((PROPERTIES_BYTES / rows - '{"blob":""}'.length) / 2);
  const blob = (id: string) =>
    createHash("shake128", { outputLength })
      .update(String(Number(id.replace(/\D/g, "")) % (rows / SHARERS)))
      .digest("hex");
  return {
    application: "resources",
    rowsPerWrite: 1,
    rows: (ids) => ids.map((id) => ({ id, kind: "server", properties: { blob: blob(id) } })),
    write: (number) => ({
      command: "set",
      payload: { id: key(number % WRITTEN_ROWS), name: "zone", value: String(number) },
    }),
  };
}

async function liveMegabytes(subject: Subject): Promise<number> {
  const { files } = await subject.json<{ files: { bytes: number }[] }>("/v1/snapshots", {});
  return files.reduce((sum, file) => sum + file.bytes, 0) / 1e6;
}

/** Returns the rate of single commands until `work` ends. */
async function throughput(subject: Subject, work: Promise<unknown>): Promise<number> {
  let [commands, hasEnded] = [0, false];
  const client = async () => {
    while (!hasEnded)
      await subject.send(encode([subject.workload.write(commands++ % (2 * WRITTEN_ROWS))])[0] ?? assert.fail());
  };
  const start = performance.now();
  await Promise.all([work.finally(() => (hasEnded = true)), ...Array.from({ length: 4 }, client)]);
  return (commands * 1000) / (performance.now() - start);
}

/** Waits until the log stops growing. */
async function untilIdle(subject: Subject): Promise<void> {
  for (let [before, index] = [-1, 0]; before !== index; await setTimeout(2000)) {
    [before, index] = [index, (await subject.json<{ index: number }>("/v1/apps")).index];
  }
}

export async function sharing(binary: Binary, nodes: number, rows: number): Promise<void> {
  const installation = { workload: resources(rows), first: () => join(ROOT, "apps/resources-2") };
  await withSubjects({ binaries: [binary], nodes }, installation, 0, async ([subject]) => {
    assert(subject);
    const count = Math.ceil((IMPORT_BYTES * rows) / PROPERTIES_BYTES);
    for (let start = 0; start < rows; start += count) await subject.fill(start, Math.min(count, rows - start));
    const print = (name: string, value: number) => console.log(`| ${name} | ${Math.round(value)} |`);
    const report = async (stage: string) => {
      print(`Commands per second ${stage}`, await throughput(subject, setTimeout(5000)));
      print(`Live MB ${stage}`, await liveMegabytes(subject));
    };
    console.log(`\n| Shared properties | ${rows} resources |\n|---|--:|`);
    await report("before the upgrade");
    const looked = async () => {
      const { moves } = await subject.json<{ moves?: { looked: number }[] }>("/v1/apps/resources");
      return moves?.[0]?.looked ?? 0;
    };
    const backfill = async () => {
      while ((await looked()) === 0) await setTimeout(100);
      const start = await looked();
      print("Commands per second during the backfill", await throughput(subject, setTimeout(20_000)));
      const loaded = await looked();
      print("Groups per second with clients", (loaded - start) / 20);
      await setTimeout(5000);
      print("Groups per second without clients", ((await looked()) - loaded) / 5);
    };
    const start = performance.now();
    await Promise.all([subject.runAsync("app", "upgrade", "resources", join(ROOT, "apps/resources-3")), backfill()]);
    print("Seconds until the switch", (performance.now() - start) / 1000);
    print("Live MB at the switch", await liveMegabytes(subject));
    await report("after the switch");
    await subject.request(`/v1/changes/${(await subject.openChange()).id}/finalize`, "");
    await untilIdle(subject);
    await report("after finalization");
  });
}
