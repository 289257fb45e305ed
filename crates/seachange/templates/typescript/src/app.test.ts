import assert from "node:assert/strict";
import { test } from "node:test";

import { MemoryHost } from "seachange-sdk/testing";

import { add, added, counters, sum } from "./app.js";

test("additions are stored and summed", () => {
  const host = new MemoryHost();
  host.apply(add, { counter: "clicks", by: 2 });
  host.apply(add, { counter: "visits", by: 5 });
  assert.deepEqual(host.apply(add, { counter: "clicks", by: 1 }), { value: 3 });
  assert.deepEqual(host.query(sum, undefined), { counters: 2, value: 8n });
  assert.deepEqual(host.events(added).at(-1), { key: "clicks", event: { counter: "clicks", by: 1, value: 3 } });
});

test("invalid names are refused", () => {
  const host = new MemoryHost();
  for (const counter of ["", "x".repeat(2000)]) {
    assert.throws(() => host.apply(add, { counter, by: 1 }), { code: "malformed" });
  }
});

test("overflow is refused", () => {
  const host = new MemoryHost();
  host.put(counters, "clicks", { value: Number.MAX_SAFE_INTEGER });
  assert.throws(() => host.apply(add, { counter: "clicks", by: 1 }), { code: "too_large" });
  assert.deepEqual(host.events(added), []);
});
