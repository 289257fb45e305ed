// The generators from which a module draws random values.
import assert from "node:assert/strict";
import { test } from "node:test";

import { MemoryHost } from "seachange-sdk/testing";

import { compile, Instance } from "../src/build/instance.js";
import { buildModule } from "../src/build/snapshot.js";
import { littleEndian, withLength } from "../src/testing/guest.js";
import * as app from "./fixture/app.js";

const module = compile(buildModule(import.meta.dirname, "fixture/app.ts").module);
const BITS = 0x8000000000000001n;
const CODE =
  "[Math.random(), Math.random(), String(context.random()), crypto.randomUUID(), ...crypto.getRandomValues(new Uint8Array(1))]";
const VALUES = [0.5, 0.5, String(BITS), "80000000-0000-4001-a000-000000000000", 1];

/** Runs `CODE` on a host whose generator always returns `BITS`. */
function draw(isKeyed: boolean): unknown {
  const imports: Record<string, unknown> = {
    random: () => (isKeyed ? assert.fail("the module used the unkeyed generator") : BITS),
    get(table: number, tableLength: number, key: number, keyLength: number, out: number) {
      assert.equal(`${instance.read(table, tableLength)} ${instance.read(key, keyLength)}`, "/config /random");
      if (isKeyed) instance.memory.writeBigUInt64LE(BITS, out);
      return isKeyed ? 8n : -1n;
    },
  };
  const instance = new Instance(module, new Proxy(imports, { get: (_, name: string) => imports[name] ?? assert.fail }));
  const input = Buffer.concat([
    ...withLength(Buffer.from("evaluate"), 2),
    littleEndian(1, 2),
    Buffer.from(JSON.stringify(CODE)),
  ]);
  const address = Number(instance.call("buffer", input.length));
  instance.memory.set(input, address);
  return JSON.parse(instance.output("apply", address, input.length).subarray(1).toString());
}

test("all values use the keyed generator", () => assert.deepEqual(draw(true), VALUES));

test("older hosts use the random import", () => assert.deepEqual(draw(false), VALUES));

test("each query has its own values", () => {
  const host = new MemoryHost({ project: import.meta.dirname, entry: "fixture/app.ts" });
  const code = "crypto.randomUUID()";
  const ids = [host.apply(app.evaluate, code), host.query(app.inspect, code), host.query(app.inspect, code)];
  assert.equal(new Set(ids).size, 3);
});
