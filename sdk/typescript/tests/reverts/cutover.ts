// The pause of a cutover and its revert, with many timers and sessions beside that with none.
import assert from "node:assert/strict";
import { setTimeout } from "node:timers/promises";

import { Figures } from "./report.js";
import { key, type Workload } from "./scenarios.js";
import { type Binary, encode, type Subject, withSubjects } from "./subject.js";

const SESSIONS = 10_000;
const CONNECTIONS = 16;
const WRITE_INTERVAL_MS = 2;
/** The time for which the client writes after the command has ended, while the clusters clean up. */
const AFTERMATH_MS = 1000;

const ALARMS: Workload = {
  application: "alarms",
  rowsPerWrite: 1,
  rows: (ids) => ids,
  write: (row) => ({ command: "import", payload: [key(row)] }),
};

async function useSessions(source: Subject): Promise<void> {
  const connection = async () => {
    for (let count = 0; count < SESSIONS / CONNECTIONS; count++) {
      const { session } = await source.json<{ session: number }>("/v1/sessions", {});
      const headers = { "seachange-session": String(session), "seachange-sequence": "1" };
      const response = await fetch(`${source.url}/v1/apps/alarms/commands/import`, {
        method: "POST",
        headers,
        body: "[]",
      });
      assert.match(await response.text(), /"applied"/);
    }
  };
  await Promise.all(Array.from({ length: CONNECTIONS }, connection));
}

/** Returns the longest response time during `command`, and the longest from the last second of it on. */
async function pauses(
  source: Subject,
  command: Promise<void>,
): Promise<{ longest: number; last: number; seconds: number }> {
  const [start, responses] = [performance.now(), [] as { at: number; ms: number }[]];
  let end = Infinity;
  const write = async () => {
    while (performance.now() < end + AFTERMATH_MS) {
      const sent = performance.now();
      await source.send(encode([ALARMS.write(responses.length % 10)])[0] ?? assert.fail());
      responses.push({ at: performance.now(), ms: performance.now() - sent });
      await setTimeout(WRITE_INTERVAL_MS);
    }
  };
  await Promise.all([command.finally(() => (end = performance.now())), write()]);
  const since = (time: number) => responses.reduce((max, { at, ms }) => (at > time ? Math.max(max, ms) : max), 0);
  return { longest: since(start), last: since(end - 1000), seconds: (end - start) / 1000 };
}

export async function cutover(binary: Binary, nodes: number, timers: number, rounds: number): Promise<void> {
  const figures = new Figures();
  const installation = { workload: ALARMS, first: () => binary.packages.typescript("alarms") };
  for (const isCurrent of [false, true]) {
    await withSubjects({ binaries: [binary, binary], nodes }, installation, 0, async ([source, target]) => {
      assert(source && target);
      if (isCurrent) {
        await source.fill(0, timers);
        await useSessions(source);
      }
      const from = ["--from", new URL(source.url).host];
      await target.runAsync("migrate", "start", ...from, "--app", "alarms", "--follow");
      for (let round = 0; round < rounds; round++) {
        for (const step of [["switch", ...from], ["revert"]]) {
          const { longest, last, seconds } = await pauses(source, target.runAsync("migrate", ...step));
          figures.add({ isCurrent }, `${step[0]}: pause (ms)`, last);
          figures.add({ isCurrent }, `${step[0]}: longest response, including the pre-copy (ms)`, longest);
          figures.add({ isCurrent }, `${step[0]}: duration (s)`, seconds);
        }
      }
    });
  }
  figures.print(`Cutover with ${timers} timers and ${SESSIONS} sessions; the baseline has none`);
}
