// A migration that adds a counter cache: the rate of its backfill, and the cost of a write with few and with many siblings.
import assert from "node:assert/strict";

import type { Packages } from "./packages.js";
import { Figures } from "./report.js";
import type { Workload } from "./scenarios.js";
import { type Binary, encode, type Subject, withSubjects } from "./subject.js";
import type { Load } from "./throughput.js";

const FEW_POSTS = 10;
/** The user `many` has a tenth of all posts. */
const MANY_POSTS_DIVISOR = 10;
const OTHER_USERS_POSTS = 100;
const BATCH_COMMANDS = 256;

function forum(posts: number): Workload {
  const author = (post: number) => {
    if (post < FEW_POSTS) return "few";
    return post < FEW_POSTS + posts / MANY_POSTS_DIVISOR ? "many" : String(Math.floor(post / OTHER_USERS_POSTS));
  };
  return {
    application: "forum",
    rowsPerWrite: 1,
    rows: (ids) => ids.map((id) => ({ id, author: author(Number(id)) })),
    write: () => assert.fail("each write needs an author"),
  };
}

/** Returns batches whose commands alternately add and delete one post. */
function toggles(author: string, count: number) {
  return encode(Array<object>(count).fill({ command: "toggle", payload: { id: author, author } }));
}

async function compareWrites(subject: Subject, { rounds, seconds }: Load, figures: Figures, stage: string) {
  for (let round = 0; round < rounds; round++) {
    for (const author of round % 2 === 0 ? ["few", "many"] : ["many", "few"]) {
      const { cpuUs } = await subject.measure(toggles(author, BATCH_COMMANDS), seconds);
      figures.add({ isCurrent: author === "many" }, `${stage}, node CPU µs per write`, cpuUs);
    }
  }
}

/** Prints the time of the revert and the next write, which would wait for any work that depends on the rows. */
async function measureRevert(subject: Subject): Promise<void> {
  const [{ id }, start] = [await subject.openChange(), performance.now()];
  const reverted = await subject.json<object>(`/v1/changes/${id}/revert`, {});
  assert("index" in reverted, JSON.stringify(reverted));
  await subject.send(toggles("many", 1)[0] ?? assert.fail());
  console.log(`The revert and the next write took ${(performance.now() - start).toFixed(1)} ms.`);
}

export async function counter(binary: Binary, load: Load, posts: number): Promise<void> {
  const [figures, siblings] = [new Figures(), Math.ceil(posts / MANY_POSTS_DIVISOR)];
  const installation = { workload: forum(posts), first: (packages: Packages) => packages.typescript("uncounted") };
  await withSubjects({ binaries: [binary], nodes: load.nodes }, installation, posts, async ([subject]) => {
    assert(subject);
    await compareWrites(subject, load, figures, "before the upgrade");
    let start: number | undefined;
    await subject.upgrade(binary.packages.typescript("counted"), () => (start ??= performance.now()));
    const seconds = (performance.now() - (start ?? assert.fail("the backfill was too short to measure"))) / 1000;
    console.log(
      `\nThe backfill counted ${posts} posts in ${seconds.toFixed(1)} s: ${Math.round(posts / seconds)} per second.`,
    );
    assert.match(await subject.send(toggles("many", 2)[0] ?? assert.fail()), RegExp(`"posts":${siblings}\\b`));
    await compareWrites(subject, load, figures, "after the switch");
    await measureRevert(subject);
  });
  figures.print("Counter cache", [`${siblings} siblings`, `${FEW_POSTS} siblings`]);
}
