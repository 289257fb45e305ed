// ../test_feeds_and_keys.py runs this test against a node that accepts no more shared feeds.
import assert from "node:assert/strict";
import { test } from "node:test";

import { Client } from "../../../clients/typescript/dist/node.js";

test("rejected feed uses its own connection", async (context) => {
  const client = new Client(JSON.parse(process.env.SEACHANGE_FIXTURE ?? "").at, { timeoutMs: 120_000 });
  const changes = client.app("ledger").table("accounts", { version: 1 }).watch({ prefix: "absent" });
  context.after(async () => (await changes.return(), client.close()));
  const kinds = [];
  while (kinds.at(-1) !== "complete") kinds.push((await changes.next()).value?.kind);
  assert.ok(!kinds.includes("put"));
});
