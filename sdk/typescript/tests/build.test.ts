// The build's generated files and errors.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";

import { GENERATED, generateFiles } from "../src/build/manifest.js";
import { buildModule } from "../src/build/snapshot.js";
import { ROOT } from "./cluster.js";

const project = mkdtempSync(join(tmpdir(), "seachange-build-"));
mkdirSync(join(project, "node_modules"));
for (const name of ["esbuild", "zod"])
  symlinkSync(join(ROOT, "console/node_modules", name), join(project, "node_modules", name));
after(() => rmSync(project, { recursive: true }));

/** Builds an application from one line of code, which is line 2 of its file, and the fields of its declaration. */
function build(code: string, fields = "", warn?: (message: string) => void): Map<string, string> {
  const imports =
    'import { application, chain, command, config, resultHandler, s, stream, table } from "seachange-sdk";';
  const declaration = `export default application({ name: "a", version: 3, ${fields} });`;
  writeFileSync(join(project, "app.ts"), [imports, code, declaration].join("\n"));
  return generateFiles(buildModule(project, "app.ts").description, warn);
}

function fails(code: string, fields: string, message: RegExp): void {
  assert.throws(() => build(code, fields), { name: "BuildError", message });
}

test("top level has no time, randomness or tables", () => {
  for (const code of ["new Date()", "Math.random()", "crypto.randomUUID()", 'table("t", s.json()).get("a")']) {
    fails(`try { globalThis.value = ${code}; } catch {}`, "", /top level[^]*\(app\.ts:2\)/);
  }
});

test("packages can read the clock while loading", () => {
  writeFileSync(join(project, "node_modules/modern.js"), "export const now = () => Date.now(), loaded = now();");
  writeFileSync(
    join(project, "node_modules/legacy.js"),
    "exports.now = () => Date.now(); exports.loaded = exports.now();",
  );
  for (const name of ["modern", "legacy"]) {
    const files = build(`import { loaded } from "${name}";`, 'config: [config("loaded", s.integer(), loaded)]');
    assert.match(files.get("manifest.toml") ?? "", /loaded = 0/);
    fails(`import { now } from "${name}"; now();`, "", /top level[^]*\(app\.ts:2\)/);
  }
});

test("Intl polyfills take precedence", () => {
  const code = [
    "globalThis.Intl = { NumberFormat: () => 1 };",
    "if (!Intl.PluralRules) Intl.PluralRules = () => 2;",
    "const found = [Intl.NumberFormat(), Intl.PluralRules(), globalThis.Intl.PluralRules(), Intl.DateTimeFormat().format(0)];",
  ];
  const files = build(code.join(" "), 'config: [config("found", s.string(), found.join())]');
  assert.match(files.get("manifest.toml") ?? "", /found = "1,2,2,1\/1\/1970"/);
});

test("errors name their source", () => {
  fails('import { readFileSync } from "node:fs"; readFileSync("a");', "", /cannot import "node:fs"[^]*app\.ts:2/);
  fails('import "net";', "", /cannot import "net"/);
  fails("const = 1;", "", /app\.ts:2/);
  fails("null.field;", "", /TypeError[^]*app\.ts:2/);
});

test("invalid declarations are rejected", () => {
  fails('const t = table("t", s.json());', "tables: [t, t]", /table t twice/);
  fails("", 'name: "../a"', /name "..\/a" is invalid/);
  fails("", 'streams: [stream("b.events", s.json())]', /b\.events/);
  fails("", 'config: [config("c", s.json(), [null])]', /value c contains null/);
  fails("const big = new Uint8Array(5 << 20).fill(1); globalThis.big = big;", "", /exceeds the limit/);
});

test("chain ascends to the table's shape", () => {
  const code = "const link = { up: (row) => row, down: (row) => row }, c = chain(1, s.json()).to(2, s.json(), link);";
  const files = build(code, 'tables: [table("t", s.json(), { shape: 4, chain: c.to(4, s.json(), link) })]');
  assert.match(files.get("manifest.toml") ?? "", /shape = 4\nchain = \[1, 2\]\n$/);
  fails(code, 'tables: [table("t", s.json(), { chain: c })]', /ends at shape 2[^]*app\.ts:3/);
  fails(`${code} c.to(2, s.json(), link);`, "", /cannot follow shape 2[^]*app\.ts:2/);
});

test("license comments are written beside the module", () => {
  const main = join(ROOT, "sdk/typescript/src/build/main.ts");
  const file = join(project, "a.LEGAL.txt");
  const run = (code: string) => {
    build(code);
    execFileSync(process.execPath, [...process.execArgv, main, "app.ts"], { cwd: project });
  };
  writeFileSync(join(project, "node_modules/licensed.js"), "/*! Copyright Ada */ globalThis.licensed = true;");
  run('import "licensed";');
  assert.match(readFileSync(file, "utf8"), /Copyright Ada/);
  run("");
  assert.equal(existsSync(file), false);
});

test("large float remains a float in the manifest", () => {
  assert.match(build("", 'config: [config("c", s.json(), 1e20)]').get("manifest.toml") ?? "", /c = 1e\+20/);
});

test("references are resolved in their own schema", () => {
  const files = build(
    'import * as z from "zod"; const Tree = z.object({ get default() { return z.array(Tree); } });',
    `tables: [table("t", s.object({ "a/b": s.array(s.standard(Tree).nullable()) }))],
     commands: [resultHandler("paid", { context: s.record(s.union(s.string(), s.standard(Tree))), run() {} })]`,
  );
  const schemas = files.get("client-schemas.json") ?? "";
  assert.match(schemas, /"\$ref": "#\/properties\/a~1b\/items\/anyOf\/0"/);
  assert.deepEqual(JSON.parse(schemas).tables.t.$defs, {});
  assert.match(files.get("manifest.toml") ?? "", /"\$ref" = "#\/properties\/context\/additionalProperties\/anyOf\/1"/);
});

test("row schema describes stored rows", () => {
  const files = build(
    'import * as z from "zod"; const Row = z.object({ name: z.string().transform((n) => n.trim()), n: z.number().default(1) });',
    'tables: [table("t", s.standard(Row))]',
  );
  assert.deepEqual(JSON.parse(files.get("schemas/tables/t.json") ?? ""), {
    type: "object",
    properties: { name: { type: "string" }, n: { type: "number", default: 1 } },
    required: ["name"],
    "x-decoder": "typescript",
    "x-refined": true,
  });
});

test("row schema reports nested conditions", () => {
  const files = build(
    "",
    'tables: [table("t", s.object({ n: s.array(s.integer().refine((n) => n > 0, "positive")) }))]',
  );
  assert.equal(JSON.parse(files.get("schemas/tables/t.json") ?? "")["x-refined"], true);
});

test("oversized row schemas are omitted with a warning", () => {
  const warnings: string[] = [];
  const files = build(
    'const sized = (kib, n) => table(`t${n}`, s.string().describe("x".repeat(kib << 10)));',
    "tables: [64, 60, 60, 8, 7].map(sized)",
    (message) => warnings.push(message),
  );
  assert.deepEqual(files.get("manifest.toml")?.match(/t\d\.json/g), ["t1.json", "t2.json", "t4.json"]);
  assert.match(warnings.join("\n"), /^.* t0 .* 64 KiB.*\n.* t3 .* 128 KiB.*$/);
});

test("free-form and inexpressible rows have no schema", () => {
  const schemas = [
    "s.json()",
    's.bytes().describe("An image")',
    "s.string().optional()",
    "s.object({ at: s.standard(z.coerce.date()) })",
    "s.object({ a: s.array(s.record(s.union(s.string(), opaque.nullable())), { maxItems: 1 }).optional() })",
    's.string().describe("x".repeat(64 << 10))',
  ];
  const files = build(
    'import * as z from "zod"; const opaque = s.standard({ "~standard": { validate: (value) => ({ value }) } });',
    `tables: [${schemas.map((schema, number) => `table("t${number}", ${schema})`).join()}]`,
  );
  assert.deepEqual([...files.keys()], ["client-schemas.json", "manifest.toml"]);
  assert.doesNotMatch(files.get("manifest.toml") ?? "", /schema/);
});

test("manifest omits what is unused", () => {
  assert.equal(build("").get("manifest.toml"), `${GENERATED}application = "a"\nversion = 3\nmodule = "a.wasm"\n`);
});

test("declarations become the manifest", () => {
  const files = build(
    "const run = () => {};",
    `endpoints: ["pay"],
     propagateIdempotencyKeys: true,
     config: [config("limits", s.json(), { "a b": ["\\x7f\\n"], max: 2n ** 63n - 1n })],
     commands: [
       command("c", { version: 3, payload: s.enum(["x", null]), reply: s.boolean(), run }),
       command("c", { version: 2, upcasts: [{ from: 1, to: 2, program: "." }], run }),
       resultHandler("paid", { context: s.string(), run }),
     ],
     tables: [table("t", s.string().describe("A name"), { indexes: { i: { fields: ["f"], unique: true } } })],
     streams: [stream("a.s", s.json(), { eventVersion: 2, downcasts: [{ from: 2, to: 1, program: "del(.x)" }] })],
     moves: [{ from: "old", to: "t", key: ".key", backKey: ".key" }],
     expectedDifferences: [{ at: "rows:t" }]`,
  );
  const expected = String.raw`application = "a"
    version = 3
    module = "a.wasm"
    endpoints = ["pay"]
    propagate_idempotency_keys = true
    config = { limits = { "a b" = ["\u007f\n"], max = 9223372036854775807 } }
    [[commands]]
    name = "c"
    versions = [2, 3]
    [[commands.upcasts]]
    from = 1
    to = 2
    program = "."
    [[commands.schemas]]
    version = 3
    file = "c-3.schema.json"
    [[commands]]
    name = "paid"
    internal = true
    [[commands.schemas]]
    version = 1
    schema = { type = "object", properties = { context = { type = "string" } } }
    [[tables]]
    name = "t"
    schema = "schemas/tables/t.json"
    [[tables.indexes]]
    name = "i"
    fields = ["f"]
    unique = true
    [[streams]]
    name = "a.s"
    event_version = 2
    [[streams.downcasts]]
    from = 2
    to = 1
    program = "del(.x)"
    [[moves]]
    from = "old"
    to = "t"
    key = ".key"
    back_key = ".key"
    [[expected_differences]]
    at = "rows:t"`;
  assert.deepEqual(files.get("manifest.toml")?.trim().split(/\n+/).slice(1), expected.split(/\n */));
  assert.deepEqual(JSON.parse(files.get("c-3.schema.json") ?? ""), { enum: ["x", null] });
  const schemas = JSON.parse(files.get("client-schemas.json") ?? "");
  assert.deepEqual(
    [schemas.commands.c, schemas.tables.t],
    [{ reply: { type: "boolean" } }, { type: "string", description: "A name" }],
  );
});

test("payload can have a coerced date", () => {
  const files = build(
    'import * as z from "zod"; const payload = s.standard(z.object({ at: z.coerce.date(), note: z.string() }));',
    'commands: [command("c", { payload, run() {} })]',
  );
  assert.match(files.get("manifest.toml") ?? "", /at = \{ *\}, note = \{ type = "string" \}/);
});
