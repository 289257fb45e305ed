// The limits of a MemoryHost under `seachange app test`. node.test.ts has the same cases on a node.
import assert from "node:assert/strict";
import { test } from "node:test";

import { MemoryHost } from "seachange-sdk/testing";

import { BINARY } from "../../../testing/harness/typescript/process.js";
import { describeFuel } from "../src/build/fuel.js";
import { buildModule } from "../src/build/snapshot.js";
import * as app from "./fixture/app.js";

process.env["SEACHANGE_METER"] = BINARY;
const host = new MemoryHost({ project: import.meta.dirname, entry: "fixture/app.ts" });

test("exhausted fuel has a source position", () => {
  const spin = (rounds: number) =>
    host.query(app.inspect, `(() => { let i = 0; while (i < ${rounds}) i++; return i })()`);
  assert.throws(() => spin(1e7), /fuel_exhausted[^]*fixture.app\.ts:\d+/);
  for (let round = 0; round < 5; round++) assert.equal(spin(150_000), 150_000);
});

test("call depth is limited", () => {
  const down = (levels: number) =>
    host.query(app.inspect, `(function down(n) { return n && 1 + down(n - 1) })(${levels})`);
  assert.throws(() => down(1000), /depth_exhausted/);
  assert.equal(down(100), 100);
});

test("the build warms schema libraries", () => {
  const fuel = (entry: string) => {
    const { module, description } = buildModule(import.meta.dirname, entry);
    const lines = describeFuel(module, description).slice(1);
    return lines.map((line) => Number(/: ([\d,]+)$/.exec(line)?.[1]?.replaceAll(",", "")));
  };
  const [warmed = NaN, cold = NaN, named = NaN] = fuel("fixture/warmed.ts");
  assert.ok(2 * warmed < cold, `${warmed} and ${cold}`);
  assert.ok(named > 0, "the sample is refused");
});
