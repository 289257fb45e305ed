// Schemas, determinism and traps, in a MemoryHost.
import assert from "node:assert/strict";
import { test } from "node:test";

import { MemoryHost } from "seachange-sdk/testing";

import * as ledger from "../examples/ledger/src/app.js";
import * as app from "./fixture/app.js";

const start = () => new MemoryHost({ project: import.meta.dirname, entry: "fixture/app.ts" });
const host = start();
const evaluate = (code: string) => host.apply(app.evaluate, code);
const traps = (code: string, message: RegExp) => assert.throws(() => evaluate(code), { name: "Trap", message }, code);
const rewrite = (schema: string, json: string) => `${schema}.stringify(${schema}.parse(${JSON.stringify(json)}))`;

test("objects have exactly their present fields", () => {
  // The wide schema has more fields than the decoder's cache of shapes distinguishes.
  for (const width of [7, 64, 70]) {
    const code = `(() => {
      const names = Array.from({ length: ${width} }, (_, i) => "f" + i);
      const schema = s.object(Object.fromEntries(names.map((name) => [name, s.integer().optional()])));
      for (let bits = 0; bits < 128; bits++) {
        const json = JSON.stringify(Object.fromEntries(names.flatMap((name, i) => (i < 7 && bits >> i & 1 ? [[name, i]] : []))));
        for (const change of [(row) => (row.added = 1), (row) => delete row.f0, Object.freeze, () => {}]) {
          const row = schema.parse(json);
          if (JSON.stringify(row) !== json || Object.values(row).includes(undefined)) return json;
          change(row);
        }
      }
      return "same";
    })()`;
    assert.equal(evaluate(code), "same", `${width} fields`);
  }
});

test("keys and strings survive at every length", () => {
  const host = start();
  for (const character of ["b", "é", "€", "😀"]) {
    for (let length = 1; length <= 20; length++) {
      const texts = Array.from({ length }, (_, at) => "a".repeat(at) + character + "a".repeat(length - at - 1));
      const code = `${JSON.stringify(texts)}.map((text) => {
        values.put(text, text);
        const [{ key, document }] = values.scan({ start: text, limit: 1 });
        return [key, document];
      })`;
      assert.deepEqual(
        host.apply(app.evaluate, code),
        texts.map((text) => [text, text]),
      );
    }
  }
});

test("a getter can write during a write", () => {
  const code = `(values.put("first", 0),
    values.put("outer", { before: 1, get nested() { values.put("inner", "x".repeat(500)); return 2 } }),
    [values.get("outer"), values.get("inner").length])`;
  assert.deepEqual(start().apply(app.evaluate, code), [{ before: 1, nested: 2 }, 500]);
});

test("a failed write releases its buffer", () => {
  const code = `(() => {
    const [raw, big] = [table("values", s.bytes()), new Uint8Array(1000000)];
    for (let i = 0; i < 15; i++) {
      raw.put("big", big);
      try { people.put("p", { name: 1 }) } catch {}
    }
    return new Uint8Array(48 << 20).length >> 20;
  })()`;
  assert.equal(start().apply(app.evaluate, code), 48);
});

test("valid JSON is rewritten exactly", () => {
  const tagged =
    's.union(s.object({ is: s.literal("a"), n: s.integer() }), s.object({ is: s.literal("b"), n: s.bigint() }))';
  for (const [schema, json, expected = json] of [
    ["s.json()", "[9007199254740993,-9223372036854775809,123456789012345678901234567890,0.1,1e+21]"],
    ["s.json()", ' {"__proto__" : {"1":[ ]}, "":{} }\n', '{"__proto__":{"1":[]},"":{}}'],
    [
      "s.string()",
      String.raw`"\u00e9\ud83d\ude00\/\"\\\b\f\n\r\t\u0000\u001f"`,
      String.raw`"é😀/\"\\\b\f\n\r\t\u0000\u001f"`,
    ],
    ["s.string({ maxLength: 1 })", '"😀"'],
    ["s.integer()", "-9007199254740991"],
    [
      "s.array(s.integer())",
      "[0,-1,999999999,1000000000,2147483648,1.0,7]",
      "[0,-1,999999999,1000000000,2147483648,1,7]",
    ],
    ["s.array(s.int64())", "[9223372036854775807,-9223372036854775808,2147483648,-2147483648,0]"],
    ["s.number()", "100000000000000000000"],
    ["s.json()", "[1e18,-9007199254740992.0,-0.0,-0]", "[1e+18,-9.007199254740992e+15,0,0]"],
    ["s.union(s.bigint(), s.number())", "1e+18"],
    ["s.array(s.integer())", "[600.0,-1.000,-0.0]", "[600,-1,0]"],
    ["s.integer()", "-0", "0"],
    ["s.record(s.boolean().nullable())", '{"a":true,"b":null}'],
    [
      "s.object({ a: s.integer(), b: s.string().optional(), c: s.enum([1, 2]) })",
      '{"c":2,"x":[],"\\u0061":1}',
      '{"a":1,"c":2}',
    ],
    [tagged, '{"n":9007199254740993,"is":"b"}', '{"is":"b","n":9007199254740993}'],
  ] as [string, string, string?][]) {
    assert.equal(evaluate(rewrite(schema, json)), expected);
  }
});

test("mismatching JSON is rejected with its path", () => {
  const malformed = [
    "",
    "01",
    "-",
    "1.",
    "1e",
    "[1,]",
    "[1 2]",
    '{"a"}',
    '{"a":1,}',
    "tru",
    "1 1",
    '"\t"',
    '"a',
    '"\\x"',
    '"\\ud800"',
    '"\\udc00"',
    "1e999",
    "1\0",
  ];
  for (const [schema, json, path = ""] of [
    ...malformed.map((json) => ["s.json()", json]),
    ["s.json()", "[".repeat(200) + "]".repeat(200)],
    ["s.integer()", "9007199254740992"],
    ["s.integer()", "1.5"],
    ["s.integer()", "1."],
    ["s.integer()", "1.0e-1"],
    ["s.integer()", "1.00000000000000000001"],
    ["s.integer()", "9007199254740992.0"],
    ["s.number()", "9007199254740993"],
    ["s.int64()", "9223372036854775808"],
    ["s.int64()", "-9223372036854775809"],
    ["s.integer({ minimum: 1 })", "0"],
    ["s.string({ pattern: '^a' })", '"b"'],
    ["s.array(s.json(), { maxItems: 1 })", "[1,2]"],
    ["s.string().refine((text) => text !== 'x', 'not x')", '"x"', "not x"],
    ["s.object({ a: s.array(s.object({ b: s.enum(['x']) })) })", '{"a":[{"b":"x"},{"b":"y"}]}', "/a/1/b"],
    ["s.object({ a: s.integer() })", '{"a":1,"a":2}', "/a"],
    ["s.object({ a: s.integer() })", "{}", "/a"],
    ["s.object({ a: s.integer() })", "[1]"],
  ] as [string, string, string?][]) {
    traps(`${schema}.parse(${JSON.stringify(json)})`, new RegExp(`does not match its schema: ${path}`));
  }
  for (const invalid of [[0xff], [0xc0, 0x80], [0xed, 0xa0, 0x80], [0xe2, 0x82]]) {
    assert.throws(() => host.apply(app.note, Uint8Array.of(0x22, ...invalid, 0x22) as never), { code: "malformed" });
  }
});

test("lossy writes are traps", () => {
  for (const value of [
    "NaN",
    "new Map([[1, 2]])",
    "[undefined]",
    '"\\ud800"',
    "() => 1",
    "((a) => (a.push(a), a))([])",
  ]) {
    traps(`values.put("a", ${value})`, /TypeError: the new row "a" of values/);
  }
  traps('people.put("a", { name: "A", age: Number.MAX_SAFE_INTEGER + 2 })', /\/age/);
  traps("s.int64().stringify(2n ** 63n)", /64-bit/);
});

test("ledger keeps 64-bit balances exact", () => {
  const bank = new MemoryHost({ project: import.meta.dirname, entry: "../examples/ledger/src/app.ts" });
  bank.put(ledger.accounts, "ada", Buffer.from('{"owner":"Ada","balance":9007199254740995}'));
  bank.apply(ledger.open, { id: "midas", owner: "Midas", balance: 2n ** 63n - 3n });
  const transfer = { from: "ada", to: "midas", amount: 2n };
  assert.deepEqual(bank.apply(ledger.transfer, transfer), { from: 9007199254740993n, to: 2n ** 63n - 1n });
  assert.throws(() => bank.apply(ledger.transfer, transfer), { code: "too_large" });
  assert.deepEqual(bank.rows(ledger.accounts)[0], ["ada", '{"owner":"Ada","balance":9007199254740993}']);
  assert.deepEqual(bank.events(ledger.transfers), [{ key: "ada", event: transfer }]);
  assert.deepEqual(bank.query(ledger.total, { limit: 1 }), { accounts: 1, balance: 9007199254740993n, next: "ada" });
});

test("module state is reset before each call", () => {
  for (let call = 0; call < 3; call++) assert.deepEqual(host.apply(app.remember, undefined), [1, 1, "a", 1, false]);
});

test("time and random numbers come from the log", () => {
  const code = "[Math.random(), context.random(), crypto.randomUUID(), [...crypto.getRandomValues(new Uint8Array(9))]]";
  const twice = (host: MemoryHost) => [0, 1].map(() => host.apply(app.evaluate, code) as unknown[]);
  const [first = [], second = []] = twice(start());
  assert.deepEqual(twice(start()), [first, second]);
  first.forEach((value, position) => assert.notDeepEqual(value, second[position]));
  assert.match(first[2] as string, /^[\da-f]{8}-[\da-f]{4}-4[\da-f]{3}-[89ab][\da-f]{3}-[\da-f]{12}$/);
  assert.deepEqual(evaluate("[Date.now(), new Date(), new Date().getHours()]"), [
    host.timeMs,
    "2001-09-09T01:46:40.000Z",
    1,
  ]);
  assert.equal(evaluate("typeof performance"), "undefined");
});

test("only a Refusal refuses", () => {
  assert.throws(() => evaluate('(() => { throw new Refusal("no", "never") })()'), {
    name: "Refusal",
    code: "no",
    message: "never",
  });
  traps('(() => { throw { code: "no", reason: "never" } })()', /object/);
  traps('(() => { throw "text" })()', /^text\n.*fixture\/app.ts:\d+/);
  traps("null.field", /^TypeError/);
});

test("exhausted memory and stack cannot be caught", () => {
  const caught = (code: string) => `(() => { try { ${code} } catch { return "caught" } })()`;
  traps(caught("for (const all = []; ; ) all.push(new Uint8Array(1 << 20))"), /out of memory/);
  traps(caught("new ArrayBuffer(2 ** 31 - 1)"), /out of memory/);
  traps(caught("(function down() { down() })()"), /too deeply/);
});

test("garbage is collected within a call", () => {
  assert.equal(
    evaluate("(() => { for (let i = 0; i < 200; i++) { const a = [new Uint8Array(1 << 20)]; a.push(a) } return 1 })()"),
    1,
  );
});

test("promises are traps", () => {
  traps("Promise.resolve(1)", /returned a promise/);
  traps('void (async () => { await 0; values.put("late", 1) })()', /asynchronous work/);
  traps('void (async () => { throw new Error("lost") })()', /lost/);
});

test("globals behave as in Node.js", () => {
  for (const code of [
    '[...new TextEncoder().encode("é😀\\ud800")]',
    '((target) => [new TextEncoder().encodeInto("aé😀", target), [...target]])(new Uint8Array(5))',
    "new TextDecoder().decode(Uint8Array.of(0xef, 0xbb, 0xbf, 0x61, 0xff, 0xc3, 0xa9))",
    "((decoder) => [0xf0, 0x9f, 0x98, 0x80, 0x61].map((byte) => decoder.decode(Uint8Array.of(byte), { stream: true })))(new TextDecoder())",
    '(() => { try { new TextDecoder("utf-8", { fatal: true }).decode(Uint8Array.of(0xff)) } catch (error) { return error.name } })()',
    "[[0xed, 0xa0, 0xbd, 0xed, 0xb8, 0x80], [0xe2, 0x82, 0x41], [0xc0, 0x80], [0xf0, 0x80, 0x80, 0x41], [0xf4, 0x90], [0xf0, 0x9f, 0x98]]" +
      ".map((bytes) => new TextDecoder().decode(Uint8Array.from(bytes)))",
    "((decoder) => [0xff, 0xe0, 0x80, 0xed, 0x9f, 0xbf].map((byte) => decoder.decode(Uint8Array.of(byte), { stream: true })))(new TextDecoder())",
    '((error) => [error instanceof TypeError, error.message, error.cause, Object.keys(error)])(structuredClone(new TypeError("a", { cause: [1] })))',
    '[btoa("ÿa"), atob("/2E=")]',
    "((a) => (a.self = a, ((b) => [b !== a, b.self === b, [...b.map], b.date.getTime(), [...b.bytes]])(structuredClone(a))))" +
      "({ map: new Map([[1, { x: 2 }]]), date: new Date(5), bytes: Uint16Array.of(1, 2, 3).subarray(1) })",
  ]) {
    assert.deepEqual(evaluate(code), new Function(`return ${code}`)(), code);
  }
});

test("console output is logged and limited", () => {
  const host = start();
  host.apply(app.evaluate, 'console.log("a", 1, { b: 2n }, new Set([3]))');
  assert.deepEqual(host.log, ['a 1 {"b":"2n"} [3]']);
  host.apply(app.evaluate, 'Array(9000).fill().forEach(() => console.log("é"))');
  assert.ok(Buffer.byteLength(host.log.join("\n")) < 8400);
  assert.match(host.log.at(-1) ?? "", /omitted/);
});

test("console.assert logs only failures", () => {
  const host = start();
  host.apply(app.evaluate, 'console.assert(true, "a"), console.assert(false, "b")');
  assert.deepEqual(host.log, ["Assertion failed: b"]);
});
