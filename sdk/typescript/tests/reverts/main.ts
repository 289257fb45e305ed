// Measures the cost of lossless reverts beside a baseline binary. docs/development/benchmarks.md gives the method.
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";

import { counter } from "./counter.js";
import { cutover } from "./cutover.js";
import { Packages } from "./packages.js";
import { INSTALLATIONS, SCENARIOS } from "./scenarios.js";
import { sharing } from "./sharing.js";
import { steps } from "./steps.js";
import { type Load, openChange, scan, steady } from "./throughput.js";

const USAGE = `usage: cargo xtask reverts [FLAGS]

  --seachange BINARY  the binary to measure (default: SEACHANGE, or a release build)
  --baseline BINARY   the binary to compare it with (default: a build of the latest release)
  --only NAMES        any of steady,open,scan,steps (the default) and sharing,counter,cutover
  --languages NAMES   any of rust,typescript
  --changes NAMES     open, steps: any of shape,move,jq-move; steps omits jq-move
  --rounds N          rounds of open, scan, counter and cutover; steady has four times as many (default: 5)
  --seconds S         duration of each timed load (default: 0.5)
  --rows N            steady, open: rows that a round writes (default: 10000)
  --scan-rows N       scan: rows that a command scans (default: 3000)
  --step-rows N,N     steps: table sizes (default: 1000,1000000)
  --step-rounds N     steps: rounds of a shape change (default: 5)
  --move-rounds N     steps: rounds of a move, each of which copies the table (default: 3)
  --resources N,N     sharing: numbers of resources (default: 100000,1000000)
  --children N        counter: rows to count (default: 1000000)
  --timers N          cutover: pending timers (default: 1000000)
  --nodes N           nodes in each cluster (default: 1)
  --own-sdk           build the TypeScript modules with each binary's own SDK, not both with the baseline's`;

const text = (value: string) => ({ type: "string", default: value }) as const;
const { values: flags } = parseArgs({
  options: {
    seachange: { type: "string" },
    baseline: { type: "string" },
    only: text("steady,open,scan,steps"),
    languages: text("rust,typescript"),
    changes: text("shape,move,jq-move"),
    rounds: text("5"),
    seconds: text("0.5"),
    rows: text("10000"),
    "scan-rows": text("3000"),
    "step-rows": text("1000,1000000"),
    "step-rounds": text("5"),
    "move-rounds": text("3"),
    resources: text("100000,1000000"),
    children: text("1000000"),
    timers: text("1000000"),
    nodes: text("1"),
    "own-sdk": { type: "boolean" },
    help: { type: "boolean", short: "h" },
  },
});

function positive(value: string): number {
  assert(Number(value) > 0, `${value} is not a positive number`);
  return Number(value);
}

function selection(list: string, ...known: string[]): Set<string> {
  for (const name of list.split(",")) assert(known.includes(name), `${name} is not one of ${known.join(", ")}`);
  return new Set(list.split(","));
}

function loadFromFlags(directory: string): Load {
  const current = resolve(flags.seachange ?? assert.fail(USAGE));
  const baseline = resolve(flags.baseline ?? assert.fail(USAGE));
  const released = new Packages(baseline, join(directory, "baseline"));
  const packages = flags["own-sdk"] ? new Packages(current, join(directory, "current")) : released;
  return {
    binaries: [
      { path: current, isCurrent: true, packages },
      { path: baseline, isCurrent: false, packages: released },
    ],
    nodes: positive(flags.nodes),
    rounds: positive(flags.rounds),
    seconds: positive(flags.seconds),
    rows: positive(flags.rows),
    scanRows: positive(flags["scan-rows"]),
  };
}

/** Returns the selected measurements, each of which prints one table. */
function measurements(load: Load, directory: string): (() => Promise<void>)[] {
  const only = selection(flags.only, "steady", "open", "scan", "steps", "sharing", "counter", "cutover");
  const languages = selection(flags.languages, "rust", "typescript");
  const changes = selection(flags.changes, "shape", "move", "jq-move");
  const sizes = flags["step-rows"]
    .split(",")
    .map(positive)
    .sort((one, other) => one - other);
  const installations = INSTALLATIONS.filter(({ language }) => languages.has(language));
  const lossy = SCENARIOS.filter(({ language, change }) => languages.has(language) && changes.has(change));
  const rounds = (change: string) => positive(flags[change === "shape" ? "step-rounds" : "move-rounds"]);
  const current = load.binaries[0] ?? assert.fail();
  // The baseline's SDK can lack migrations.
  const withOwnSdk = () => ({ ...current, packages: new Packages(current.path, join(directory, "counter")) });
  const all = {
    counter: [() => counter(withOwnSdk(), load, positive(flags.children))],
    sharing: flags.resources.split(",").map((rows) => () => sharing(current, load.nodes, positive(rows))),
    cutover: [() => cutover(current, load.nodes, positive(flags.timers), load.rounds)],
    steady: installations.map((installation) => () => steady(load, installation)),
    open: lossy.map((scenario) => () => openChange(load, scenario)),
    scan: languages.has("typescript") ? [false, true].map((hasBallast) => () => scan(load, hasBallast)) : [],
    steps: lossy
      .filter(({ change }) => change !== "jq-move")
      .map((scenario) => () => steps(load, scenario, sizes, rounds(scenario.change))),
  };
  return Object.entries(all).flatMap(([name, group]) => (only.has(name) ? group : []));
}

if (flags.help) {
  console.log(USAGE);
} else {
  const directory = mkdtempSync(join(tmpdir(), "seachange-packages-"));
  try {
    for (const measure of measurements(loadFromFlags(directory), directory)) {
      // A failure does not discard the rest of a long run.
      await measure().catch((error: unknown) => {
        console.error(error);
        process.exitCode = 1;
      });
      console.error(`${Math.round(process.uptime())} s elapsed`);
    }
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}
