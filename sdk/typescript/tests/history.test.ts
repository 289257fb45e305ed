// The manifest of a migration history, and the mistakes that its build reports.
import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";

import { aggregate, byField, convertGroups, convertRows, s, table } from "seachange-sdk";

import { bundle } from "../src/build/bundle.js";
import { checkFilesListed } from "../src/build/history.js";
import { compile } from "../src/build/instance.js";
import { generateFiles } from "../src/build/manifest.js";
import { buildModule } from "../src/build/snapshot.js";
import { Guest, withLength } from "../src/testing/guest.js";
import { Store } from "../src/testing/store.js";
import { ROOT } from "./cluster.js";

const project = mkdtempSync(join(tmpdir(), "seachange-history-"));
after(() => rmSync(project, { recursive: true }));

const named = table("users", s.object({ name: s.string() }));
const aged = table("users", s.object({ name: s.string(), age: s.integer() }));
// @ts-expect-error: `up` must return the new layout.
convertRows({ from: named, to: aged, up: (row) => row, down: (row) => row });
// @ts-expect-error: The table has no such field.
byField(named, "age");
// @ts-expect-error: The table has no such field.
aggregate.count(named, { by: ["age"] });
convertGroups({
  from: [named],
  to: [aged],
  aggregates: { namesakes: aggregate.count(named, { by: ["name"] }) },
  // @ts-expect-error: The aggregate needs a name.
  up: (_, { namesakes }) => void namesakes(),
  down() {},
});

const PRELUDE = `import * as sdk from "seachange-sdk";
const { aggregate, baseline, byField, byPrefix, convertGroups, convertRows, migration, renameTable, s, shared, table, undo } = sdk;
const named = table("users", s.object({ name: s.string() }));
const aged = table("users", s.object({ name: s.string(), age: s.integer() }));
const functions = { up() {}, down() {} };
const addAge = convertRows({ from: named, to: aged, ...functions });
const first = (parts) => migration("20270101000000_a", parts);
const second = (parts) => migration("20270101000001_b", parts);`;

function build(fields: string): ReturnType<typeof buildModule> {
  writeFileSync(
    join(project, "app.ts"),
    `${PRELUDE}\nexport default sdk.application({ name: "a", version: 1, ${fields} });`,
  );
  return buildModule(project, "app.ts");
}

function manifest(fields: string): string {
  return generateFiles(build(fields).description).get("manifest.toml") ?? assert.fail();
}

test("history is written to the manifest", () => {
  const text = manifest(`migrations: [
    baseline({ version: 2, tables: { "timers/a": { shape: 1 } } }),
    first([addAge, sdk.convertTimers({ command: "remind", from: s.json(), to: s.json(), ...functions }), convertGroups({
      from: [byField(table("posts", s.json()), "thread")],
      to: [byPrefix(table("posts", s.json()), "/"), shared(table("tags", s.json()))],
      reads: [named, table("users", s.object({ "a/b": s.json() })), table("any", s.json()), table("rooms", s.object({}))],
      aggregates: { totalAge: aggregate.sum(aged, { field: "age", by: ["name"], as: s.bigint() }) },
      changesKeys: true,
      ...functions,
    })]),
    second(undo(renameTable("people", "users"))),
  ]`);
  assert.equal(
    text.slice(text.indexOf("baseline")),
    `baseline = { version = 2, tables = { "timers/a" = { shape = 1 } } }

[[migrations]]
name = "20270101000000_a"
rows = ["users"]
timers = ["remind"]

[[migrations.groups]]
from = { posts = "field:thread" }
to = { posts = "prefix:/", tags = "shared" }
reads = { users = ["name", "/a~1b"], any = ["*"], rooms = [] }
changes_keys = true
aggregates = { total-age = { function = "sum", table = "users", by = ["name"], field = "age" } }

[[migrations]]
name = "20270101000001_b"
renames = { users = "people" }
`,
  );
  assert.match(manifest("migrations: []"), /^migrations = \[\]$/m);
});

test("invalid histories fail the build", () => {
  const people = 'table("people", s.object({ age: s.string() }))';
  for (const [fields, message] of [
    ['migrations: [migration("a", addAge)]', /"a" is invalid/],
    ["migrations: [first(addAge), first(addAge)]", /20270101000000_a twice/],
    ["migrations: [first(undefined)]", /20270101000000_a must export a part/],
    ["migrations: [first(addAge), baseline({})]", /first entry/],
    ['migrations: [first([addAge, renameTable("a", "b")])]', /other parts/],
    ['migrations: [first(addAge)], moves: [{ from: "a", to: "b" }]', /cannot declare moves/],
    ["migrations: [first(undo(addAge))], tables: [aged]", /20270101000000_a.*\/age is missing/],
    [`migrations: [first(addAge), second(renameTable("users", "people"))], tables: [${people}]`, /\/age has the type/],
    [`migrations: [first(convertRows({ from: named, to: ${people} }))]`, /users to people/],
    ["migrations: [first(undo(convertGroups({ from: [named], to: [aged], changesKeys: true })))]", /cannot invert/],
  ] as const) {
    assert.throws(() => manifest(fields), { name: "BuildError", message }, fields);
  }
});

test("table can change compatibly after its migration", () => {
  manifest(
    'migrations: [first(addAge)], tables: [table("users", s.object({ age: s.number(), a: s.json().optional() }))]',
  );
});

test("unlisted migration fails the build", () => {
  const { description } = build("migrations: [first(addAge)]");
  const directory = join(project, "migrations");
  mkdirSync(directory);
  for (const name of ["index.ts", "20270101000000_a.ts", "20270101000001_b.test.ts"])
    writeFileSync(join(directory, name), "");
  checkFilesListed(description, directory);
  assert.throws(() => checkFilesListed({ ...description, migrations: null }, directory), /pass them to application/);
  writeFileSync(join(directory, "20270101000001_b.ts"), "");
  assert.throws(() => checkFilesListed(description, directory), /20270101000001_b\.ts/);
});

test("group rejects the other layout's declaration", () => {
  const { module, description } = build(`migrations: [first(convertGroups({
    from: [named], to: [aged], up: (group) => group.row(aged), down: (group) => group.put(aged, "a", {}) }))]`);
  const guest = new Guest(compile(module), description, new Store());
  const query = (name: string) => () => {
    const input = Buffer.concat([...withLength(Buffer.from(name), 2), Buffer.from('{"id":"a","rows":[]}')]);
    guest.call("query", input, { timeMs: 0, index: 0n });
  };
  assert.throws(query("20270101000000_a/up"), /up cannot read.*`from`/);
  assert.throws(query("20270101000000_a/down"), /down cannot write.*`from`/);
  assert.throws(query("20270101000000_a.2/up"), { code: "unknown_migration" });
});

test("examples of the guide build", () => {
  const guide = readFileSync(join(ROOT, "docs/guides/migrations.md"), "utf8");
  const examples = [...guide.matchAll(/```ts\n([^]*?)```/g)].map(([, code = ""]) => code);
  assert.ok(examples.length >= 5);
  for (const example of examples) {
    writeFileSync(join(project, "example.ts"), example);
    assert.match(manifest('migrations: [first(require("./example.ts").default)]'), /^\[\[migrations\]\]$/m);
  }
});

test("empty history adds no code", () => {
  const source = 'import { application } from "seachange-sdk"; export default application({ migrations: [] });';
  writeFileSync(join(project, "app.ts"), source);
  assert.doesNotMatch(bundle(project, "app.ts").script, /withMigrations|Group|aggregate/);
});
