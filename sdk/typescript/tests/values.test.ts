// Values that must survive being written and read back, in a MemoryHost.
import assert from "node:assert/strict";
import { test } from "node:test";

import { MemoryHost } from "seachange-sdk/testing";

import * as shop from "./fixture/shop.js";

const start = () => new MemoryHost({ project: import.meta.dirname, entry: "fixture/shop.ts" });
const host = start();
const evaluate = (code: string) => host.apply(shop.execute, `return ${code}`);
const traps = (code: string, message: RegExp) => assert.throws(() => evaluate(code), { name: "Trap", message }, code);

/** Stores a document, changes it with `code`, and returns the new document. */
function modify(document: string, code: string, rates = "rates"): string | undefined {
  host.put(shop.rates, "a", Buffer.from(document));
  host.apply(shop.execute, `const t = ${rates}; let row = t.get("a"); ${code}; t.put("a", row)`);
  return host.rows(shop.rates)[0]?.[1];
}

const [LONG, NEAR_ONE] = ["0.10000000000000000001", "1.00000000000000000001"];

test("untouched numbers keep their value", () => {
  const numbers = `[0.12345678901234567890123,9007199254740993.0,1e-400,3e-324,-${LONG},${NEAR_ONE},1e+18]`;
  const document = (n: number) => `{"n":${n},"rate":${LONG},"extra":{"a":${numbers},"b":0.1,"c":[{"":${LONG}},0.1]}}`;
  for (const code of ["row.n++", "row = { ...structuredClone(row), n: 1 }", 't.delete("a"); row.n++']) {
    assert.equal(modify(document(0), code), document(1), code);
  }
  assert.equal(modify(` { "r\\u0061te" : ${LONG} , "n" : 0 } `, ""), `{"n":0,"rate":${LONG}}`);
  assert.equal(
    modify(`{"n":0,"extra":[true,"1",null,${LONG},2]}`, "row.extra.splice(0, 3)"),
    `{"n":0,"extra":[${LONG},2]}`,
  );
  assert.equal(modify(NEAR_ONE, "", 'table("rates", s.union(s.integer(), s.number()))'), NEAR_ONE);
});

test("changed number replaces a long decimal", () => {
  assert.equal(
    modify(`{"n":0,"rate":${LONG}}`, "row.extra = row.rate; row.rate *= 2"),
    '{"n":0,"rate":0.2,"extra":0.1}',
  );
});

test("indistinguishable decimals are not rounded", () => {
  for (const numbers of [`0.1,${LONG}`, `${NEAR_ONE},1`, "0,1e-400", "1e-400,1e-500"]) {
    assert.throws(() => modify(`{"n":0,"extra":[${numbers}]}`, ""), { name: "Trap", message: /would round/ }, numbers);
  }
  const same = "12.5000000000000000000";
  assert.equal(modify(`{"n":0,"extra":[1.25e1,${same}]}`, ""), `{"n":0,"extra":[${same},${same}]}`);
});

test("conversion preserves long decimals", () => {
  const host = start();
  host.put(shop.rates, "Math.round(row.n)", Buffer.from(`{"n":${NEAR_ONE},"rate":${LONG}}`));
  host.migrate(shop.rates, 1, 2);
  assert.equal(host.rows(shop.rates)[0]?.[1], `{"n":1,"rate":${LONG}}`);
});

test("large float is read back as a number", () => {
  assert.equal(evaluate('(results.put("a", 1e18), results.get("a") * 2)'), 2e18);
  host.put(shop.results, "a", 1e18);
  assert.equal(evaluate('typeof results.get("a")'), "number");
});

test("absent fields are not inherited", () => {
  const fields = 'constructor: s.string().optional(), ["__proto__"]: s.json().optional()';
  const rates = `table("rates", s.object({ ${fields} }))`;
  for (const code of ["", "row = {}", "row = { constructor: row.constructor }"]) {
    assert.equal(modify("{}", code, rates), "{}", code);
  }
  const present = '{"constructor":"a","__proto__":1}';
  assert.equal(modify(present, "", rates), present);
});

test("transformed value cannot be written", () => {
  const cents = "s.standard(z.object({ n: z.number().transform((n) => n * 100) }))";
  assert.deepEqual(evaluate(`${cents}.parse('{"n":5}')`), { n: 500 });
  traps(`table("results", ${cents}).put("a", { n: 500 })`, /read back/);
  traps(`context.schedule("a", 1, { ...wake, payload: ${cents} }, { n: 500 })`, /read back/);
  traps("s.standard(z.date()).stringify(new Date(0))", /expected date/);
  const stable = "s.standard(z.object({ at: z.coerce.date(), name: z.string().trim() }))";
  assert.equal(
    evaluate(`${stable}.stringify({ name: "a", at: new Date(0) })`),
    '{"name":"a","at":"1970-01-01T00:00:00.000Z"}',
  );
});

test("negative zero keeps its sign only as a float", () => {
  assert.deepEqual(evaluate("[s.number(), s.integer(), s.json()].map((it) => it.stringify(-0))"), ["-0.0", "0", "0"]);
});

test("Standard Schema can be optional", () => {
  const object =
    's.object({ a: s.standard(z.string().optional()), b: s.standard(z.string().default("x")).nullable() })';
  assert.deepEqual(evaluate(`[${object}.parse("{}"), ${object}.toJSON().required]`), [{ b: "x" }, []]);
  assert.equal(evaluate('s.standard(z.number().default(3)).parse("")'), 3);
  traps('s.object({ a: s.standard(z.preprocess((text) => text.trim(), z.string())) }).parse("{}")', /missing/);
});

test("bytes cannot become JSON", () => {
  traps(`context.schedule("a", 1, echo, new TextEncoder().encode("1"))`, /does not describe JSON/);
  const then = "then: { ...received, context: s.bytes() }, context: Uint8Array.of(49)";
  traps(`context.call("a", { endpoint: "payments", ${then} })`, /does not describe JSON/);
  traps("s.object({ a: s.bytes().optional() })", /cannot be part of a JSON value/);
});

test("bytes can be described, refined and optional", () => {
  const bytes = Uint8Array.of(0x20, 0xff);
  assert.deepEqual(host.apply(shop.echo, bytes), bytes);
  assert.equal(host.apply(shop.echo, undefined), undefined);
  assert.throws(() => host.apply(shop.echo, new Uint8Array(4)), { code: "malformed" });
});
