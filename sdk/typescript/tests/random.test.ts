// The random values of the test host.
import assert from "node:assert/strict";
import { test } from "node:test";

import { MemoryHost } from "seachange-sdk/testing";

import * as app from "./fixture/app.js";

test("each query has its own values", () => {
  const host = new MemoryHost({ project: import.meta.dirname, entry: "fixture/app.ts" });
  const code = "crypto.randomUUID()";
  const ids = [host.apply(app.evaluate, code), host.query(app.inspect, code), host.query(app.inspect, code)];
  assert.equal(new Set(ids).size, 3);
});
