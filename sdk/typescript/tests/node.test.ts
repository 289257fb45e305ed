// The fixture on a real node: batching, the meter's limits, and the host's side of each feature.
import assert from "node:assert/strict";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { after, before, test } from "node:test";

import { parseJson, stringifyJson } from "../src/build/json.js";
import { generateFiles } from "../src/build/manifest.js";
import { buildModule } from "../src/build/snapshot.js";
import { Cluster } from "./cluster.js";
import { inNode, LIBRARY_USES, withPackages } from "./dates.js";
import { interleaving } from "./interleaving.js";
import { INDEX_SCANS, KEY_SCANS, LOOPS, PEOPLE } from "./scans.js";

interface Outcome {
  outcome: string;
  index: number;
  reply?: unknown;
  code?: string;
  detail?: string;
}

const cluster = new Cluster();
const built = buildModule(import.meta.dirname, "fixture/packages.ts");

/** Writes the package. All versions have the same module, so the node compiles it only once. */
function writePackage(changes: Partial<typeof built.description>): string {
  writeFileSync(join(cluster.directory, "fixture.wasm"), built.module);
  for (const [name, text] of generateFiles({ ...built.description, steps: [], ...changes })) {
    mkdirSync(dirname(join(cluster.directory, name)), { recursive: true });
    writeFileSync(join(cluster.directory, name), text);
  }
  return cluster.directory;
}

/** Sends the commands in one batch. */
async function send(...commands: [command: string, payload?: unknown][]): Promise<Outcome[]> {
  const lines = commands.map(([command, payload = null]) => `${stringifyJson({ command, payload })}\n`);
  const outcomes = await cluster.batch("fixture", lines.join(""));
  return outcomes.trim().split("\n").map(parseJson) as Outcome[];
}

async function evaluate(code: string): Promise<Outcome> {
  return (await send(["evaluate", code]))[0] ?? assert.fail();
}

function query(name: string, payload: unknown): unknown {
  return parseJson(cluster.run("query", "fixture", name, stringifyJson(payload)));
}

before(async () => {
  await cluster.start(1);
  cluster.run("app", "install", writePackage({}));
});
after(() => cluster.stop());

test("results and fuel do not depend on batching", async () => {
  const commands: [string, unknown?][] = [
    ["remember"],
    ["evaluate", "new Uint8Array(20 << 20).length"],
    ["remember"],
    ["remember"],
  ];
  // A node publishes its metrics after it has replied, so another entry must follow. This one runs no code.
  const fuel = async () => {
    await send(["undeclared"]);
    return Number(/^seachange_apply_fuel_total (\d+)$/m.exec(await cluster.request("/metrics"))?.[1]);
  };
  const start = await fuel();
  const alone = [];
  for (const command of commands) alone.push(...(await send(command)));
  const middle = await fuel();
  const together = await send(...commands);
  assert.deepEqual(
    [alone, together].map((outcomes) => new Set(outcomes.map(({ index }) => index)).size),
    [4, 1],
  );
  const replies = [[1, 1, "a", 1, false], 20 << 20, [1, 1, "a", 1, false], [1, 1, "a", 1, false]];
  for (const outcomes of [alone, together])
    assert.deepEqual(
      outcomes.map(({ reply }) => reply),
      replies,
    );
  assert.ok(middle > start);
  assert.equal((await fuel()) - middle, middle - start);
});

test("large integers are never rounded", async () => {
  const json = "[9007199254740993,18446744073709551615,-9223372036854775808]";
  assert.equal(cluster.run("send", "fixture", "note", json).trim(), json);
  assert.equal(cluster.run("get", "fixture", "values", "note").trim(), json);
  assert.ok(cluster.run("tail", "fixture.noted").includes(json));
});

test("time and random numbers come from the log", async () => {
  const code = "[Math.random(), Date.now() === context.timeMs && Date.now() > 1e12]";
  const [one, other] = (await send(["evaluate", code], ["evaluate", code])).map(
    ({ reply }) => reply as [number, boolean],
  );
  assert.notEqual(one?.[0], other?.[0]);
  assert.deepEqual([one?.[1], other?.[1]], [true, true]);
});

test("queries at one index draw different values", async () => {
  const code = "crypto.randomUUID()";
  assert.equal(new Set([(await evaluate(code)).reply, query("inspect", code), query("inspect", code)]).size, 3);
});

test("documented limits hold and cannot be caught", async () => {
  const down = (depth: number) => `(function down(n) { return n && 1 + down(n - 1) })(${depth})`;
  const walk = (depth: number) => `(function walk(n) { return n && [n].map((m) => 1 + walk(m - 1))[0] })(${depth})`;
  const spin = (rounds: number) => `(() => { let sum = 0; for (let i = 0; i < ${rounds}; i++) sum = (sum + i) | 0 })()`;
  for (const code of [down(100), walk(30), spin(150_000)])
    assert.equal((await evaluate(code)).outcome, "applied", code);
  const caught = (code: string) => evaluate(`(() => { try { ${code} } catch { return "caught" } })()`);
  assert.equal((await caught(down(1000))).code, "depth_exhausted");
  assert.equal((await caught(spin(1e9))).code, "fuel_exhausted");
  assert.match((await caught("new Uint8Array(64 << 20)")).detail ?? "", /out of memory/);
});

test("scans match those of the MemoryHost", async () => {
  await send(...PEOPLE.map((person): [string, unknown] => ["add", person]));
  for (const [range, keys] of KEY_SCANS) assert.deepEqual(query("by-key", range), keys);
  for (const [range, keys] of INDEX_SCANS) assert.deepEqual(query("by-city", range), keys);
  for (const [name, [code, visited]] of Object.entries(LOOPS))
    assert.deepEqual((await evaluate(code)).reply, visited, name);
  for (let seed = 1; seed <= 10; seed++) assert.equal((await evaluate(interleaving(seed))).outcome, "applied");
});

// The numbers are the most rows that each loop reaches in a module that is built with release 0.3.0.
test("loops that write reach as many rows as in 0.3.0", async () => {
  const run = (code: string) => evaluate(`((prices, Refusal) => { ${code} })(prices, Refusal)`);
  for (const first of [0, 6000]) {
    const fill = `for (let i = ${first}; i < ${first + 6000}; i++) prices.put("many" + i, { price: 1e6 })`;
    assert.equal((await run(fill)).outcome, "applied");
  }
  const [byKey, byPrice] = ['scan({ prefix: "m", limit })', 'index("price", { equals: [1e6], limit })'];
  for (const [range, body, rows] of [
    [byKey, 'prices.put("z" + key, document)', 9975],
    [byKey, 'prices.put("z" + key, document); prices.delete(key)', 8235],
    [byKey, "prices.put(key, document)", 10_530],
    [byKey, 'if (++count % 2 === 0) prices.put("z" + key, document)', 11_874],
    [byPrice, 'prices.put("z" + key, { price: 1 })', 9359],
    [byPrice, 'if (++count % 2 === 0) prices.put("z" + key, { price: 1 })', 11_419],
    [byPrice, "prices.put(key, document)", 10_518],
    [byPrice, "prices.delete(key)", 11_827],
  ] as const) {
    // The refusal leaves the table as it was for the next loop.
    const { outcome, code } = await run(`const limit = ${rows};
      let count = 0;
      for (const { key, document } of prices.${range}) { ${body} }
      throw new Refusal("finished", "")`);
    assert.equal(code ?? outcome, "refused", `${range}: ${body}`);
  }
  assert.equal(
    (await run('for (const { key } of prices.scan({ prefix: "m" })) prices.delete(key)')).outcome,
    "applied",
  );
});

test("date libraries work within the limits", async () => {
  for (const code of LIBRARY_USES) {
    const { reply, detail } = await evaluate(withPackages(code));
    assert.deepEqual(reply, inNode(code), `${code}: ${detail}`);
  }
});

test("timers, expiry, blobs and configuration work", async () => {
  const upload = parseJson(await cluster.request("/v1/apps/fixture/blobs", '"content"', "text/plain"));
  const expired = { key: "old", person: { name: "Old" }, untilMs: 1 };
  const outcomes = await send(["about"], ["attach", upload], ["add", expired], ["remind", { text: "tea", inMs: 0 }]);
  assert.deepEqual(
    outcomes.map(({ outcome }) => outcome),
    Array(4).fill("applied"),
  );
  assert.equal((outcomes[0]?.reply as { fee: number }).fee, 5);
  assert.equal(query("download", upload), "content");
  // The first event is that of the test of large integers.
  assert.match(cluster.run("tail", "fixture.noted", "--follow", "--from", "1", "--limit", "1"), /timer\t.*"tea"/);
  assert.deepEqual(query("by-key", { prefix: "old" }), []);
});

test("value can have 128 levels", async () => {
  const json = `${'{"a":'.repeat(128)}1e+100${"}".repeat(128)}`;
  const code = `values.put("deep", s.json().parse('${json}')), values.put("deep", values.get("deep"))`;
  assert.equal((await evaluate(code)).outcome, "applied");
  assert.equal(cluster.run("get", "fixture", "values", "deep").trim(), json);
});

test("generated client is typed", () => {
  const library = join(cluster.directory, "library");
  assert.match(
    cluster.run("app", "client", cluster.directory, "--lang", "typescript", "--library", library),
    /"?timeMs"?: number;/,
  );
});

test("uncaught exception reverts an upgrade", async () => {
  const upgraded = cluster.run(
    "app",
    "upgrade",
    "fixture",
    writePackage({ version: 2, config: [{ name: "fee", value: 0 }] }),
  );
  const change = /change revert (\d+)/.exec(upgraded)?.[1] ?? assert.fail(upgraded);
  const stage = () => JSON.parse(cluster.run("change", "show", change, "--json")).stage;
  assert.equal((await evaluate('(() => { throw new Refusal("no", "never") })()')).outcome, "refused");
  assert.equal(stage(), "switched");

  const [{ code, detail = "" } = assert.fail()] = await send(["crash", 0]);
  const source = readFileSync(join(import.meta.dirname, "fixture/app.ts"), "utf8").split("\n");
  const at = (text: string) => `(fixture/app.ts:${source.findIndex((line) => line.includes(text)) + 1})`;
  assert.equal(code, "application_trapped");
  assert.ok(
    detail.includes(
      `RangeError: cannot divide by zero at divide ${at("of the exception")} at run ${at("of the call")}`,
    ),
    detail,
  );
  assert.equal(query("inspect", 'values.has("crash")'), false);

  // Only version 2 traps on this command, so version 1 takes over and applies it.
  assert.equal((await send(["crash"]))[0]?.outcome, "applied");
  assert.equal(stage(), "reverted");
});

test("step converts groups in both directions", async () => {
  const { tables, steps } = built.description;
  const values = tables.find(({ name }) => name === "values") ?? assert.fail();
  await evaluate("[...values.scan()].forEach(({ key }) => values.delete(key))");
  await evaluate('values.put("a", { tags: ["x"], size: 2n ** 70n + 1n })');
  const added = ["tags", "sizes"].map((name) => ({ ...values, name }));
  const directory = writePackage({ version: 3, tables: [...tables, ...added], steps });
  const upgraded = cluster.run("app", "upgrade", "fixture", directory);
  const { key } = JSON.parse(cluster.run("scan", "fixture", "values", "--json"));
  assert.match(key, /^[\da-f-]{36}$/);
  await evaluate(`table("tags", s.string()).put("${key}/y", "y")`);
  cluster.run("change", "revert", /change revert (\d+)/.exec(upgraded)?.[1] ?? assert.fail(upgraded));
  assert.deepEqual((await evaluate('values.get("a")')).reply, { tags: ["x", "y"], size: 2n ** 70n + 1n });
});
