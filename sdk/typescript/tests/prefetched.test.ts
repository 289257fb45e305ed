// Writes to rows that an iteration has read from the host, but has not returned.
import assert from "node:assert/strict";
import { test } from "node:test";

import { MemoryHost } from "seachange-sdk/testing";

import * as app from "./fixture/app.js";

const host = new MemoryHost({ project: import.meta.dirname, entry: "fixture/app.ts" });

/** Fills `prices` with the rows k100 to k139, which have an undeclared field. Runs the code, and returns row k102. */
function rowAfter(code: string): unknown {
  const run = (body: string) =>
    host.apply(app.evaluate, `((raw, write) => { ${body} })(table("prices", s.json()), ${WRITE})`);
  run('for (let price = 100; price < 140; price++) raw.put("k" + price, { price, extra: price })');
  return run(`${code}; return raw.get("k102")`);
}

const WRITE = '() => prices.put("k102", { price: 9 })';
const ABANDON = "for (const row of prices.scan()) break";
const [PRESERVED, DISCARDED] = [{ price: 9, extra: 102 }, { price: 9 }];

test("prefetched rows keep undeclared fields", () => {
  for (const code of [
    `${ABANDON}; write()`,
    'const [first] = prices.index("price"); write()',
    'const [last] = prices.scan({ end: "k110", reverse: true }); write()',
    'for (const { key } of prices.scan()) if (key === "k100") write()',
    'for (const { key } of prices.scan()) if (key === "k100") prices.put("a", { price: 1 }); else break; write()',
    'const rows = prices.scan(); rows.next(); prices.keep("k139"); rows.next(); write()',
    "const open = [prices.scan(), prices.scan({ start: 'k120' })]; for (const rows of open) rows.next(); write()",
    `${ABANDON}; write(); write()`,
    `${ABANDON}; raw.put("k102", { price: 1 }); ${ABANDON}; write()`,
  ])
    assert.deepEqual(rowAfter(code), PRESERVED, code);
});

test("prefetched rows keep long decimals", () => {
  const document = '{"rate":0.10000000000000000001}';
  for (const key of ["a", "b"]) host.put(app.values, key, Buffer.from(document));
  host.apply(app.evaluate, 'values.scan().next(), values.put("b", { rate: 0.1 })');
  assert.equal(new Map(host.rows(app.values)).get("b"), document);
});

test("deleted and unread rows lose undeclared fields", () => {
  for (const code of [
    `${ABANDON}; prices.delete("k102"); write()`,
    'for (const { key } of prices.scan()) if (key === "k100") { prices.delete("k102"); write() }',
    `raw.put("k102", { price: 1, extra: 1, tags: ["a", "b"] });
     for (const { key } of prices.index("tag", { start: "a" })) prices.delete(key);
     write()`,
    "const [first] = prices.scan({ limit: 2 }); write()",
    "const [last] = prices.scan({ reverse: true }); write()",
  ])
    assert.deepEqual(rowAfter(code), DISCARDED, code);
});

test("the latest read supplies undeclared fields", () => {
  for (const read of [ABANDON, 'prices.get("k102")']) {
    const code = `const rows = prices.scan(); rows.next(); raw.put("k102", { price: 1, extra: 7 }); ${read}; write()`;
    assert.deepEqual(rowAfter(code), { price: 9, extra: 7 }, read);
  }
  const other = 'table("prices", s.object({ price: s.integer() })).scan().next()';
  assert.deepEqual(rowAfter(`${other}; prices.get("k102"); write()`), PRESERVED);
  const skipped = `for (const { key } of prices.index("price", { start: 102 }))
    if (key === "k102") raw.put(key, { price: 500, extra: 7 })`;
  assert.deepEqual(rowAfter(`${skipped}; write()`), { price: 9, extra: 7 });
});

test("invalid prefetched rows can be replaced", () => {
  assert.deepEqual(rowAfter(`raw.put("k102", { extra: 1, price: "none" }); ${ABANDON}; write()`), DISCARDED);
  const throwing = `const checked = table("prices", s.object({ price: s.integer() }).refine(({ price }) => {
      if (price === 102) throw new Error("unexpected price");
      return true;
    }, ""));
    checked.scan().next();
    checked.put("k102", { price: 9 })`;
  assert.deepEqual(rowAfter(throwing), DISCARDED);
});

test("prefetched rows use bounded memory", () => {
  const code = `${ABANDON};
    values.put("a", 1);
    values.put("b", "x".repeat(30_000));
    for (let round = 0; round < 3000; round++) values.scan().next();
    write()`;
  assert.deepEqual(rowAfter(code), PRESERVED);
});
