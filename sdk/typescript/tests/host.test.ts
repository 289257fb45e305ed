// The SDK's features, in a MemoryHost.
import assert from "node:assert/strict";
import { test } from "node:test";

import { MemoryHost } from "seachange-sdk/testing";

import * as app from "./fixture/app.js";
import * as shop from "./fixture/shop.js";
import { interleaving } from "./interleaving.js";
import { INDEX_SCANS, KEY_SCANS, LOOPS, PEOPLE } from "./scans.js";

const start = (entry = "app") => new MemoryHost({ project: import.meta.dirname, entry: `fixture/${entry}.ts` });
const ada = { key: "ada", person: { name: "Ada" } };

test("scans follow their bounds across pages", () => {
  const host = start();
  for (const person of PEOPLE) host.apply(app.add, person);
  for (const [range, keys] of KEY_SCANS) assert.deepEqual(host.query(app.byKey, range), keys);
  for (const [range, keys] of INDEX_SCANS) assert.deepEqual(host.query(app.byCity, range), keys);
});

test("binary keys and large rows are scanned", () => {
  const host = start();
  host.put(app.values, Uint8Array.of(0xff, 0xff, 1), "x".repeat(100_000));
  host.put(app.values, "a", 1);
  const rows = "[...values.scan({ prefix: Uint8Array.of(0xff) })]";
  const found = host.query(app.inspect, `${rows}.map((row) => [...row.keyBytes, values.get(row.keyBytes).length])`);
  assert.deepEqual(found, [[0xff, 0xff, 1, 100_000]]);
});

test("array has one index entry per distinct element", () => {
  const host = start("shop");
  for (const [key, body] of Object.entries({ a: [3, 1, 3], b: [2], c: [] })) host.put(shop.results, key, { body });
  assert.deepEqual(host.query(shop.byElement, undefined), ["c", "a", "b", "a"]);
});

test("unique index refuses a duplicate", () => {
  const host = start();
  host.apply(app.add, ada);
  assert.throws(() => host.apply(app.add, { ...ada, key: "other" }), { name: "Refusal", code: "duplicate" });
  assert.deepEqual(host.rows(app.people), [["ada", '{"name":"Ada"}']]);
});

test("undeclared fields survive a write", () => {
  const host = start();
  const unknown = '"id":18446744073709551615,"rate":0.10000000000000000001';
  host.put(app.people, "ada", Buffer.from(`{${unknown},"name":"Ada","age":36}`));
  host.apply(app.rename, { key: "ada", name: "Eve" });
  assert.deepEqual(host.rows(app.people), [["ada", `{"name":"Eve","age":36,${unknown}}`]]);
  host.apply(app.rename, { key: "ada", name: "Eve", deleteFirst: true });
  assert.deepEqual(host.rows(app.people), [["ada", '{"name":"Eve","age":36}']]);
});

test("rows expire unless they are kept", () => {
  const host = start();
  const untilMs = host.timeMs + 10;
  for (const key of ["expires", "kept", "rewritten"]) host.apply(app.add, { key, person: { name: key }, untilMs });
  assert.equal(host.apply(app.evaluate, 'people.keep("kept") ?? people.expiresAt("expires")'), untilMs);
  host.apply(app.rename, { key: "rewritten", name: "again" });
  host.advance(9);
  assert.deepEqual(host.query(app.byKey, {}), ["expires", "kept", "rewritten"]);
  host.advance(1);
  assert.deepEqual(host.query(app.byKey, {}), ["kept", "rewritten"]);
});

test("timers run at their own times", () => {
  const host = start();
  const startMs = host.timeMs;
  host.apply(app.remind, { text: "tea", inMs: 5, everyMs: 10 });
  const payload = { text: "tea", everyMs: 10 };
  assert.deepEqual(host.timers(), [{ key: "note", atMs: startMs + 5, command: "note", version: 2, payload }]);
  host.advance(20);
  const expected = [5, 15].map((delay) => ({ key: "timer", event: { text: "tea", atMs: startMs + delay } }));
  assert.deepEqual(host.events(app.noted), expected);
  host.apply(app.remind, { text: "", inMs: null });
  assert.deepEqual(host.timers(), []);
});

test("refused timer is deleted", () => {
  const host = start();
  host.apply(app.remind, { text: "", inMs: 0 });
  assert.deepEqual(
    host.advance(0).map(({ code, details }) => [code, details]),
    [["empty", { length: 0 }]],
  );
  assert.deepEqual(host.timers(), []);
});

test("context has the caller and configuration", () => {
  const host = start();
  assert.deepEqual(host.apply(app.about, undefined), { caller: null, fee: 5n, index: 1n, timeMs: host.timeMs });
  host.caller = { name: "ada", groups: ["staff"] };
  host.configure(app.fee, 7n);
  assert.deepEqual(host.apply(app.about, undefined), { caller: host.caller, fee: 7n, index: 2n, timeMs: host.timeMs });
});

test("shapes convert in both directions", () => {
  const host = start();
  host.put(app.people, "ada", { called: "Ada" });
  assert.throws(() => host.query(app.byKey, {}), { name: "Trap", message: /"ada" of people.*\/name/ });
  host.migrate(app.people, 1, 2);
  assert.deepEqual(host.get(app.people, "ada"), { name: "Ada" });
  host.migrate(app.people, 2, 1);
  assert.deepEqual(host.rows(app.people), [["ada", '{"called":"Ada"}']]);
});

test("only kept blobs outlive an hour", () => {
  const host = start();
  const bytes = Uint8Array.from({ length: 600_000 }, (_, position) => position % 251);
  const [kept, abandoned] = [host.upload(bytes), host.upload(bytes)];
  assert.throws(() => host.apply(app.attach, { ...kept, pieces: 2 }), { code: "incomplete" });
  host.apply(app.attach, kept);
  host.advance(3_600_000);
  assert.ok(Buffer.from(bytes).equals(host.query(app.download, kept)));
  assert.throws(() => host.query(app.download, abandoned), { code: "incomplete" });
  host.apply(app.detach, kept);
  assert.throws(() => host.query(app.download, kept), { code: "incomplete" });
});

test("misuse of the host is a trap", () => {
  const host = start();
  assert.throws(() => host.query(app.inspect, 'values.put("a", 1)'), { name: "Trap" });
  for (const code of ['table("other", s.json()).get("a")', 'values.put("k".repeat(1025), 1)', "values.get(1)"]) {
    assert.throws(() => host.apply(app.evaluate, code), { name: "Trap" }, code);
  }
});

test("invalid keys, times and sizes are traps", () => {
  const host = start("shop");
  for (const code of [
    'results.put("", 1)',
    'results.expire("", 1)',
    'results.keep("")',
    'results.putUntil("a", 1, -1)',
    'context.schedule("", 1, wake)',
    'context.schedule("a", -1, wake)',
    'context.cancel("")',
    'context.call("", { endpoint: "payments" })',
    'context.cancelCall("")',
    'const text = "x".repeat(1e6); for (let i = 0; i < 17; i++) results.put("a", text)',
  ]) {
    assert.throws(() => host.apply(shop.execute, code), { name: "Trap", message: /a key must|negative|16 MiB/ }, code);
  }
  host.apply(shop.execute, 'results.delete(""); results.delete("k".repeat(1025))');
});

test("conversion depends only on its row", () => {
  for (const code of ["Date.now()", "Math.random()", "crypto.randomUUID()", 'results.get("a")']) {
    const host = start("shop");
    host.put(shop.rates, code, { n: 1 });
    assert.throws(() => host.migrate(shop.rates, 1, 2), { name: "Trap", message: /conversion cannot use/ }, code);
  }
});

test("timer can omit an optional payload", () => {
  const host = start("shop");
  host.apply(shop.execute, 'context.schedule("a", 0, wake, undefined)');
  assert.deepEqual(host.advance(0), []);
  assert.equal(host.get(shop.results, "woken"), true);
});

test("invalid calls are traps", () => {
  const host = start("shop");
  const call = (fields: string) => host.apply(shop.execute, `context.call("a", { endpoint: "payments", ${fields} })`);
  const paths = ["/..%2fa", "/a%5c..%5cb", "/%252e%252e/", "/..;x/", "/..%00", "/%2525252525252e", "?".repeat(8193)];
  const names = ["Host", "Idempotency-Key", "proxy-authorization", "X_Forwarded_Host", "a:b", "", "a".repeat(65)];
  const many = 'Array.from({ length: 33 }, (_, i) => "h" + i)';
  for (const fields of [
    ...paths.map((path) => `path: "${path}"`),
    ...names.map((name) => `headers: { "${name}": "a" }`),
    ...["0", "1.5", "2592000001"].map((ms) => `withinMs: ${ms}`),
    'headers: { a: "é" }',
    'headers: { a: "1", A: "2" }',
    'headers: { a: "b".repeat(8192) }',
    `headers: Object.fromEntries(${many}.map((name) => [name, ""]))`,
    `responseHeaders: ${many}`,
    'responseHeaders: ["a b"]',
    'method: "CONNECT"',
    'json: null, body: ""',
    "atMostOnce: 1",
    "then: { ...wake, context: s.json() }, context: 1",
    "then: { ...received, version: 2 }, context: 1",
  ]) {
    assert.throws(() => call(fields), { name: "Trap", message: /call is invalid/ }, fields);
  }
  call('path: "/100%25/..d/...?next=../x", headers: { a: "b".repeat(8191) }, withinMs: 2592000000');
  assert.equal(host.calls().length, 1);
});

test("responses are delivered as on a node", () => {
  const host = start("shop");
  const fields = 'endpoint: "payments", responseHeaders: ["Location"], then: received, context: 1';
  host.apply(shop.execute, `context.call("a", { ${fields} }); context.call("b", { ${fields}, atMostOnce: true })`);
  for (const status of [408, 429, 503]) assert.throws(() => host.respond("a", { status }), /retries/);
  host.respond("a", { status: 302, headers: { LOCATION: "/b", etag: "1" }, body: "x".repeat(2 << 20) });
  assert.deepEqual(host.get(shop.results, "a"), { headers: { location: "/b" }, truncated: true });
  host.respond("b", { status: 503 });
  host.apply(shop.notify, new Uint8Array());
  host.giveUp("notify", "cancelled");
  assert.deepEqual(host.calls(), []);
});

test("call result reaches its handler once", () => {
  const host = start("shop");
  const order = 2n ** 62n + 1n;
  host.apply(shop.charge, { order });
  const request = { endpoint: "payments", path: "/charges", json: { order }, withinMs: 1000 };
  assert.deepEqual(host.calls(), [{ key: "charge", ...request, then: "charged", context: order }]);
  assert.throws(() => host.apply(shop.charge, { order }), { code: "pending" });
  assert.throws(() => host.respond("charge", { status: 418 }), { code: "teapot" });
  host.respond("charge", { status: 201, json: { order } });
  assert.deepEqual(host.get(shop.results, "charge"), { order, body: { order }, type: "application/json" });
  assert.throws(() => host.giveUp("charge"), /no call/);
});

test("calls end with bytes, a deadline or a cancellation", () => {
  const host = start("shop");
  host.apply(shop.charge, { order: 1n });
  host.respond("charge", { status: 400, body: Uint8Array.of(0xff) });
  assert.deepEqual(host.get(shop.results, "charge"), { order: 1, body: [0xff] });
  host.apply(shop.charge, { order: 2n });
  host.giveUp("charge");
  assert.deepEqual(host.get(shop.results, "charge"), { order: 2, gaveUp: "deadline", body: [] });
  host.apply(shop.charge, { order: 3n });
  host.apply(shop.abandon, undefined);
  const body = Uint8Array.of(0xfe);
  host.apply(shop.notify, body);
  assert.deepEqual(host.calls(), [{ key: "notify", endpoint: "payments", method: "PUT", body, atMostOnce: true }]);
});

test("failed command leaves no call", () => {
  const host = start("shop");
  assert.throws(() => host.apply(shop.charge, { order: -1n }), { code: "negative" });
  for (const wrong of [{ endpoint: "other" }, { path: "/a/../b" }, { path: "//host" }]) {
    assert.throws(() => host.apply(shop.charge, { order: 1n, ...wrong }), { name: "Trap" });
  }
  assert.deepEqual(host.calls(), []);
});

test("Zod validates a payload", () => {
  const host = start("shop");
  const email = "ada@example.com";
  assert.deepEqual(host.apply(shop.register, { email } as never), { email, referrer: null });
  assert.throws(() => host.apply(shop.register, { email: "ada", referrer: null }), {
    code: "malformed",
    message: /\/email/,
  });
});

for (const [name, [code, visited]] of Object.entries(LOOPS)) {
  test(`loop handles ${name}`, () => assert.deepEqual(start().apply(app.evaluate, code), visited));
}

test("interleaved iterations see every write", () => {
  const host = start();
  for (let seed = 1; seed <= 100; seed++) assert.ok(Number(host.apply(app.evaluate, interleaving(seed))) > 40);
});

test("abandoned iterations release their memory", () => {
  const code = `(() => {
    values.put("large", "x".repeat(30_000));
    for (let round = 0; round < 3000; round++) values.scan().next();
    return true;
  })()`;
  assert.equal(start().apply(app.evaluate, code), true);
});

test("range cannot exceed the index's fields", () => {
  for (const range of [{ equals: ["Oslo", 1, 2] }, { equals: ["Oslo", 1], start: 2 }])
    assert.throws(() => start().query(app.byCity, range), { name: "Trap" });
});

test("fractional times are rounded up", () => {
  const host = start("shop");
  host.apply(shop.execute, 'context.schedule("a", 10.25, wake)');
  assert.equal(host.timers()[0]?.atMs, 11);
  assert.throws(() => host.apply(shop.execute, 'context.schedule("a", NaN, wake)'), { message: /atMs/ });
  assert.equal(start().apply(app.evaluate, 'values.putUntil("a", 1, 2e12 + 0.5), values.expiresAt("a")'), 2e12 + 1);
});
