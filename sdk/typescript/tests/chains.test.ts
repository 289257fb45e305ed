// Conversions between neighbouring shapes.
import assert from "node:assert/strict";
import { test } from "node:test";

import { s, table } from "seachange-sdk";
import { MemoryHost } from "seachange-sdk/testing";

import { history, offers, prices } from "./fixture/chains.js";

const start = () => new MemoryHost({ project: import.meta.dirname, entry: "fixture/chains.ts" });
const tea = { amount: 250, currency: "USD", item: "tea" };

// @ts-expect-error: `up` must return the next shape.
history.to(5, s.string(), { up: ({ amount }) => amount, down: () => assert.fail() });
// @ts-expect-error: `down` must return the previous shape.
history.to(5, s.integer(), { up: ({ amount }) => amount, down: (cents) => ({ cents }) });
// @ts-expect-error: The chain must end with the table's type.
table("names", s.string(), { shape: 4, chain: history });

test("chain converts between any two shapes", () => {
  const host = start();
  const rows = Object.entries({ 1: { dollars: 2.5 }, 2: { cents: 250 }, 4: tea });
  for (const [from, row] of rows) {
    for (const [to, expected] of rows) {
      host.put(prices, "tea", row);
      host.migrate(prices, Number(from), Number(to));
      assert.deepEqual(host.rows(prices), [["tea", JSON.stringify(expected)]], `${from} to ${to}`);
    }
  }
});

test("failed link leaves the rows unchanged", () => {
  const host = start();
  host.put(prices, "tea", { ...tea, amount: -1 });
  assert.throws(() => host.migrate(prices, 4, 1), { code: "negative" });
  assert.deepEqual(host.get(prices, "tea"), { ...tea, amount: -1 });
  host.put(prices, "tea", { dollars: 0.125 });
  assert.throws(() => host.migrate(prices, 1, 4), { name: "Trap", message: /cents/ });
});

test("direct conversion serves only its own shapes", () => {
  const host = start();
  host.put(offers, "tea", 500);
  host.migrate(offers, 3, 4);
  assert.deepEqual(host.get(offers, "tea"), { amount: 500, currency: "JPY", item: "direct" });
  assert.throws(() => host.migrate(offers, 5, 3), { code: "unknown_migration" });
  host.migrate(offers, 4, 3);
  assert.deepEqual(host.rows(offers), [["tea", "500"]]);
});
