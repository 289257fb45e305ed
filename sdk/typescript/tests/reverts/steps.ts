// The pauses that a writer sees at the switch and at the revert.
import assert from "node:assert/strict";

import { Figures } from "./report.js";
import type { Scenario } from "./scenarios.js";
import { encode, inRound, type Setup, type Subject, withSubjects, writes } from "./subject.js";

/** The number of writes after a step that count towards its longest gap. */
const WRITES_AFTER = 20;
/** A writer throttles a backfill, so it starts only when this many rows are left. */
const ROWS_LEFT = 5000;
/** The number of rows that get a remainder before the revert, if the table has that many. */
const REMAINDERS = 10_000;

/** Sends one write at a time, and records the log index of each and the time since the previous response. */
class Writer {
  private readonly responses: { index: number; gapMs: number }[] = [];
  private readonly subject: Subject;
  private running: Promise<void> | undefined;
  private stepIndex = Infinity;
  private writesAfter = 0;

  constructor(subject: Subject) {
    this.subject = subject;
  }

  /** Starts to write, unless it already has. */
  start(): void {
    this.running ??= this.run();
    // `pauseAt` reports the error.
    this.running.catch(() => {});
  }

  /** Sends one write, and waits for its response. */
  async write(since = performance.now()): Promise<number> {
    const [batch = assert.fail()] = encode([this.subject.workload.write(0)]);
    const { index } = JSON.parse(await this.subject.send(batch)) as { index: number };
    const now = performance.now();
    this.responses.push({ index, gapMs: now - since });
    if (index > this.stepIndex) this.writesAfter++;
    return now;
  }

  private async run(): Promise<void> {
    let last = performance.now();
    while (this.writesAfter < WRITES_AFTER) last = await this.write(last);
  }

  /** Stops, and records the gap that spans the entry `index`, and the longest gap around that entry. */
  async pauseAt(index: number, step: string, figures: Figures): Promise<void> {
    this.stepIndex = index;
    await this.running;
    const next = this.responses.findIndex((response) => response.index > index);
    assert(next > 0, "the writer started after the step");
    const gaps = this.responses.slice(next - 1, next + WRITES_AFTER).map(({ gapMs }) => gapMs);
    // The previous write can be applied in one batch with the step.
    figures.add(this.subject, `${step}, pause ms`, Math.max(...gaps.slice(0, 2)));
    figures.add(this.subject, `${step}, longest gap ms`, Math.max(...gaps));
  }
}

async function switchAndRevert(subject: Subject, scenario: Scenario, rows: number, figures: Figures): Promise<void> {
  const { workload, second } = scenario;
  const directory = second(subject.packages, subject.hasRemainders);
  const atSwitch = new Writer(subject);
  if (scenario.change === "shape" || rows <= 10 * ROWS_LEFT) atSwitch.start();
  const change = await subject.upgrade(directory, (moves) => {
    if (moves.every(({ looked }) => looked >= rows - ROWS_LEFT)) atSwitch.start();
  });
  await atSwitch.pauseAt(change.switch_index, `switch, ${rows} rows`, figures);

  const written = 2 * Math.floor(Math.min(rows, REMAINDERS) / 2);
  await subject.measure(writes(workload, 0, written));
  await subject.expectRemainders(written);

  const atRevert = new Writer(subject);
  await atRevert.write();
  atRevert.start();
  const start = performance.now();
  const reverted = await subject.json<{ index?: number }>(`/v1/changes/${change.id}/revert`, {});
  const requestMs = performance.now() - start;
  const index = reverted.index ?? assert.fail(JSON.stringify(reverted));
  await atRevert.pauseAt(index, `revert, ${rows} rows`, figures);
  figures.add(subject, `revert, ${rows} rows, request ms`, requestMs);
}

/** `sizes` must be in ascending order, because one table grows through them. */
export async function steps(setup: Setup, scenario: Scenario, sizes: number[], rounds: number): Promise<void> {
  const figures = new Figures();
  await withSubjects(setup, scenario, 0, async (subjects) => {
    let filled = 0;
    for (const rows of sizes) {
      await Promise.all(subjects.map((subject) => subject.fill(filled, rows - filled)));
      filled = rows;
      for (let round = 0; round < rounds; round++) {
        for (const subject of inRound(subjects, round)) await switchAndRevert(subject, scenario, rows, figures);
      }
    }
  });
  figures.print(`${scenario.language}, steps of a lossy ${scenario.change}`);
}
