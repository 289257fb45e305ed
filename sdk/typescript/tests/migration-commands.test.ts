// `seachange app migration` in a project that is built and deployed to a real node.
import assert from "node:assert/strict";
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";

import { Cluster, ROOT } from "./cluster.js";

const cluster = new Cluster();
const project = join(cluster.directory, "shop");

before(() => cluster.start(1));
after(() => cluster.stop());

/** Creates a project with the console's tools, as `npm install` would leave it. */
function createProject(): void {
  cluster.run("app", "new", "shop", "--lang", "typescript", "--parent", cluster.directory);
  const modules = join(project, "node_modules");
  mkdirSync(modules);
  for (const name of [".bin", ".package-lock.json", "@types", "esbuild"]) {
    symlinkSync(join(ROOT, "console/node_modules", name), join(modules, name));
  }
  symlinkSync(join(project, "sdk"), join(modules, "seachange-sdk"));
}

function migration(...parameters: string[]): string {
  return cluster.run("app", "migration", ...parameters, "--directory", project);
}

function edit(file: string, ...replacements: [string | RegExp, string][]): void {
  let text = readFileSync(join(project, file), "utf8");
  for (const [old, replacement] of replacements) {
    assert.notEqual(text, (text = text.replace(old, replacement)), `${file} lacks ${String(old)}`);
  }
  writeFileSync(join(project, file), text);
}

function sourceOf(label: string): string {
  const file = readdirSync(join(project, "src/migrations")).find((name) => name.slice(15) === `${label}.ts`);
  return `src/migrations/${file ?? assert.fail(label)}`;
}

function upgrade(version: number): void {
  edit("src/app.ts", [/version: \d+/, `version: ${version}`]);
  cluster.run("app", "build", project);
  cluster.run("app", "upgrade", "shop", project);
}

function clicks(): number {
  return JSON.parse(cluster.run("get", "shop", "counters", "clicks")).value;
}

test("earlier project adopts, extends, undoes and shortens a history", () => {
  createProject();
  rmSync(join(project, "src/migrations"), { recursive: true });
  const shape = '"counters", Counter, { shape: 2 }';
  edit("src/app.ts", [/import { migrations }.*\n/, ""], ["  migrations,\n", ""], ['"counters", Counter', shape]);
  cluster.run("app", "build", project);
  cluster.run("app", "install", project);
  cluster.run("send", "shop", "add", '{"counter":"clicks","by":12}');

  assert.throws(() => migration("new", "scale"), /app migration baseline/);
  assert.match(migration("baseline"), /shape of the table counters/);
  edit("src/app.ts", [shape, '"counters", Counter']);
  migration("new", "scale");
  edit(
    sourceOf("scale"),
    ["up: (row) => row", "up: ({ value }) => ({ value: value * 100 })"],
    ["down: (row) => row", "down: ({ value }) => ({ value: Math.round(value / 100) })"],
  );
  upgrade(2);
  assert.equal(clicks(), 1200);
  cluster.run("change", "finalize", "shop");

  migration("undo", "scale");
  upgrade(3);
  assert.equal(clicks(), 12);

  // Only the first migration is finalized.
  const replaced = sourceOf("scale");
  migration("baseline");
  assert.ok(existsSync(join(project, replaced.replace("src/migrations", "replaced-migrations"))));
  assert.ok(sourceOf("undo_scale"));
  cluster.run("change", "finalize", "shop");
  migration("new", "copy", "--kind", "groups");
  for (const kind of ["timers", "calls"]) migration("new", kind, "--kind", kind, "--command", "add");
  upgrade(4);
  assert.equal(clicks(), 12);
});
