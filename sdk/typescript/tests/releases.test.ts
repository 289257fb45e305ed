// The frozen applications in releases/, with the current SDK. If one fails, fix the SDK and not the application.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { test } from "node:test";

import { MemoryHost } from "seachange-sdk/testing";

import { generateFiles } from "../src/build/manifest.js";
import { buildModule } from "../src/build/snapshot.js";
import * as library from "./releases/0.3.0/app.js";
import * as hotel from "./releases/0.4.0/app.js";

const project = import.meta.dirname;
const entry = "releases/0.3.0/app.ts";
const hotelEntry = "releases/0.4.0/app.ts";

/** Returns a file that the release of `level` built from its application. */
function released(level: number, name: string): string {
  const archive = join(project, `../../../crates/seachange/tests/formats/${level}/typescript.tar.zst`);
  return execFileSync("tar", ["--zstd", "-xOf", archive, `typescript/${name}`], { encoding: "utf8" });
}

test("application for 0.3.0 still works", () => {
  const host = new MemoryHost({ project, entry });
  const loan = { title: "Dune", reader: "Ada", tags: ["desert"], dueMs: host.timeMs + 5000 };
  const lent = host.apply(library.lend, { ...loan, cover: host.upload(Uint8Array.of(1), "image/png") });
  assert.deepEqual(lent, { reader: "Ada", tags: ["desert"], deposit: 2n ** 53n + 1n });
  assert.throws(() => host.apply(library.lend, loan), { code: "on_loan" });
  assert.throws(() => host.apply(library.lend, { ...loan, title: "Emma" }), { code: "duplicate" });
  assert.deepEqual(host.query(library.tagged, "desert"), ["Dune"]);

  assert.deepEqual(host.advance(10_000), []);
  host.respond("Dune", { status: 200 });
  assert.deepEqual(
    host.events(library.notices).map(({ event }) => event),
    ["lent", "mailed"],
  );
  assert.equal(host.get(library.loans, "Dune"), undefined);

  host.put(library.loans, "Emma", { name: "Alan" });
  host.migrate(library.loans, 1, 2);
  assert.deepEqual(host.get(library.loans, "Emma"), { reader: "Alan", tags: [], deposit: 0n });
});

// A different schema would make the application's next upgrade fail with schema_changed.
test("application for 0.3.0 keeps its manifest", () => {
  const generated = generateFiles(buildModule(project, entry).description);
  for (const name of ["manifest.toml", "client-schemas.json"]) {
    // Release 0.3.0 did not write row schemas.
    assert.equal(generated.get(name)?.replace('schema = "schemas/tables/loans.json"\n', ""), released(3, name));
  }
});

test("application for 0.4.0 still works", () => {
  const host = new MemoryHost({ project, entry: hotelEntry });
  host.put(hotel.guests, "bea", { called: "bea" });
  host.migrate(hotel.guests, 1, 3);
  assert.deepEqual(host.get(hotel.guests, "bea"), { name: "bea", visits: 0 });

  const atMs = Date.UTC(2099, 11, 31, 20);
  for (const form of ["name=Ada+L", "name=Cy"]) assert.equal(host.apply(hotel.arrive, { form, atMs }), "Jan 1, 2100");
  assert.equal(host.apply(hotel.celebrate, 10), 3);
  assert.deepEqual(host.get(hotel.guests, "Ada L"), { name: "Ada L", visits: 11 });
  assert.deepEqual(host.query(hotel.names, ""), ["Ada L", "bea", "Cy"]);
  assert.equal(host.apply(hotel.draw, 1), 0);
});

test("application for 0.4.0 keeps its manifest and schemas", () => {
  const generated = generateFiles(buildModule(project, hotelEntry).description);
  const schemas = ["guests", "rooms", "beds"].map((table) => `schemas/tables/${table}.json`);
  for (const name of ["manifest.toml", "client-schemas.json", ...schemas]) {
    assert.equal(generated.get(name), released(4, name), name);
  }
});
