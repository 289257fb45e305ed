// The cost of commands: writes with and without an open change, and scans of converted rows.
import assert from "node:assert/strict";

import type { Packages } from "./packages.js";
import { Figures } from "./report.js";
import { type Installation, key, LEDGER, type Scenario } from "./scenarios.js";
import { type Cost, encode, inRound, type Setup, type Subject, withSubjects, writes } from "./subject.js";

/** A target of 3% needs more rounds than the other figures. */
const STEADY_ROUNDS_FACTOR = 4;
/** jq is much slower than a move by fields, both for existing rows and for writes. */
const JQ_ROWS_DIVISOR = 10;

export interface Load extends Setup {
  rounds: number;
  seconds: number;
  rows: number;
  scanRows: number;
}

function record(figures: Figures, subject: Subject, name: string, cost: Cost): void {
  figures.add(subject, `${name} per second`, cost.perSecond);
  figures.add(subject, `${name}, node CPU µs each`, cost.cpuUs);
}

export async function steady(load: Load, scenario: Installation): Promise<void> {
  const figures = new Figures();
  const batches = writes(scenario.workload, 0, load.rows);
  await withSubjects(load, scenario, load.rows, async (subjects) => {
    for (const subject of subjects) await subject.measure(batches, load.seconds);
    for (let round = 0; round < load.rounds * STEADY_ROUNDS_FACTOR; round++) {
      for (const subject of inRound(subjects, round)) {
        const cost = await subject.measure(batches, load.seconds);
        record(figures, subject, "commands", cost);
        figures.add(subject, "load generator, cores", cost.generatorLoad);
      }
    }
    for (const subject of subjects) await subject.expectRemainders(0, 0);
  });
  figures.print(`${scenario.language}, no open change`);
}

/** Each round writes its own rows for the first time since the switch, and then writes them repeatedly. */
export async function openChange(load: Load, scenario: Scenario): Promise<void> {
  const { workload, second, change, language } = scenario;
  const figures = new Figures();
  const rows = 2 * Math.ceil(load.rows / (change === "jq-move" ? JQ_ROWS_DIVISOR : 1) / 2);
  await withSubjects(load, scenario, rows * (load.rounds + 1), async (subjects) => {
    await Promise.all(subjects.map((subject) => subject.upgrade(second(subject.packages, subject.hasRemainders))));
    for (const subject of subjects) {
      await subject.expectRemainders(0, 0);
      await subject.measure(writes(workload, 0, rows));
    }
    for (let round = 1; round <= load.rounds; round++) {
      const batches = writes(workload, round * rows, rows);
      for (const subject of inRound(subjects, round)) {
        record(figures, subject, "first writes", await subject.measure(batches));
        await subject.expectRemainders((round + 1) * rows);
      }
      for (const subject of inRound(subjects, round)) {
        record(figures, subject, "repeated writes", await subject.measure(batches, load.seconds));
        await subject.expectRemainders((round + 1) * rows);
      }
    }
    for (const subject of subjects) await subject.openChange();
  });
  figures.print(`${language}, open lossy ${change}`);
}

/** The new version scans rows that the old version wrote, and as many that it wrote itself. */
export async function scan(load: Load, hasBallast: boolean): Promise<void> {
  const { scanRows: rows, seconds } = load;
  const figures = new Figures();
  const first = (packages: Packages) => packages.typescript("first", hasBallast);
  const sum = (start: number) => encode([{ command: "sum", payload: { start: key(start), end: key(start + rows) } }]);
  await withSubjects(load, { workload: LEDGER, first }, rows, async (subjects) => {
    await Promise.all(subjects.map((subject) => subject.upgrade(subject.packages.typescript("reshaped", hasBallast))));
    for (const subject of subjects) {
      await subject.fill(rows, rows);
      for (const batch of [...sum(0), ...sum(rows)]) assert.match(await subject.send(batch), RegExp(`"rows":${rows},`));
    }
    for (let round = 0; round < load.rounds; round++) {
      for (const subject of inRound(subjects, round)) {
        const converted = await subject.measure(sum(0), seconds / 2, 1);
        const current = await subject.measure(sum(rows), seconds / 2, 1);
        figures.add(subject, "current rows, node CPU ms", current.cpuUs / 1000);
        figures.add(subject, "converted rows, node CPU ms", converted.cpuUs / 1000);
        figures.add(subject, "converted ÷ current, node CPU", converted.cpuUs / current.cpuUs);
        figures.add(subject, "converted ÷ current, latency", current.perSecond / converted.perSecond);
      }
    }
    for (const subject of subjects) await subject.openChange();
  });
  figures.print(`typescript, scan of ${rows} rows, ${hasBallast ? "1.4 MiB heap" : "plain module"}`);
}
