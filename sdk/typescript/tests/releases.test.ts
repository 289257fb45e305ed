// The frozen applications in releases/, with the current SDK. If one fails, fix the SDK and not the application.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { test } from "node:test";

import { MemoryHost } from "seachange-sdk/testing";

import { generateFiles } from "../src/build/manifest.js";
import { buildModule } from "../src/build/snapshot.js";
import * as library from "./releases/0.3.0/app.js";

const project = import.meta.dirname;
const entry = "releases/0.3.0/app.ts";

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
  const archive = join(project, "../../../crates/seachange/tests/formats/3/typescript.tar.zst");
  const generated = generateFiles(buildModule(project, entry).description);
  for (const name of ["manifest.toml", "client-schemas.json"]) {
    const released = execFileSync("tar", ["--zstd", "-xOf", archive, `typescript/${name}`], { encoding: "utf8" });
    // Release 0.3.0 did not write row schemas.
    assert.equal(generated.get(name)?.replace('schema = "schemas/tables/loans.json"\n', ""), released);
  }
});
