// The kinds of migration that Mastodon's and Synapse's histories contain, each in one release on a real node.
import assert from "node:assert/strict";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";

import { buildModule } from "../src/build/snapshot.js";
import { Cluster } from "./cluster.js";
import { KINDS } from "./kinds/app.js";
import { Deployment } from "./kinds/deployment.js";
import { many } from "./kinds/kind.js";

const cluster = new Cluster();
const built = buildModule(import.meta.dirname, "kinds/app.ts");
/** The receiver of calls. A call stays pending until the test responds to it. */
const mail = createServer();

before(async () => {
  await once(mail.listen(0, "127.0.0.1"), "listening");
  const endpoints = join(cluster.directory, "endpoints.toml");
  const url = `http://127.0.0.1:${(mail.address() as AddressInfo).port}`;
  writeFileSync(
    endpoints,
    `[mail]\nurl = "${url}"\napplications = ${JSON.stringify(["pending", "dangling", "popular", ...Object.keys(KINDS)])}\n`,
  );
  await cluster.start(1, "--endpoints-file", endpoints);
});
after(async () => {
  await cluster.stop();
  mail.close().closeAllConnections();
});

async function cycle(app: Deployment): Promise<void> {
  const { before, after, rows, upgraded, newWrites, reverted, oldWrites, upgradedAgain } = app.kind;
  await app.install();
  await app.upgrade();
  await app.expect(after, "upgraded", rows, upgraded);
  await app.write(newWrites);
  await app.expect(after, "written", rows, upgraded, newWrites);
  assert.equal(/removed/.test(await app.revertWarnings()), app.kind.needsApproval === true);
  await app.run("change", "revert", app.name);
  await app.expect(before, "reverted", rows, reverted);
  await app.write(oldWrites);
  await app.expect(before, "written after the revert", rows, reverted, oldWrites);
  await app.upgrade();
  await app.expect(after, "upgraded again", rows, upgraded, newWrites, upgradedAgain);
  await app.run("change", "finalize", app.name);
  await app.expect(after, "finalized", rows, upgraded, newWrites, upgradedAgain);
}

describe("migration history", { concurrency: 4 }, () => {
  for (const kind of Object.keys(KINDS).filter((kind) => kind !== "dependent-backfill")) {
    test(`${kind} survives a revert`, () => cycle(new Deployment(cluster, built, kind)));
  }

  test("dependent backfill needs two releases", async () => {
    const app = new Deployment(cluster, built, "dependent-backfill");
    const { before, after, rows, upgraded } = app.kind;
    await app.install();
    await assert.rejects(app.upgrade(), { code: 6, stderr: /20270101000001_dependent-backfill/ });
    const intermediate = [...after.slice(0, 2), ...before.slice(2)];
    await app.run("app", "upgrade", app.name, app.package(2, intermediate, 1), "--finalize");
    await app.run("app", "upgrade", app.name, app.package(3, after, 2));
    await app.expect(after, "upgraded", rows, upgraded);
  });

  test("dangling reference survives a second upgrade", async () => {
    const app = new Deployment(cluster, built, "new-key-type", "dangling");
    const { after, rows, upgraded } = app.kind;
    const dangling = { "statuses b": { account: "new" } };
    await app.install();
    await app.upgrade();
    await app.write({ "accounts new": { name: "cy" }, ...dangling });
    await app.write({ "accounts new": null });
    await app.run("change", "revert", app.name);
    await app.upgrade();
    await app.expect(after, "upgraded again", rows, upgraded, dangling);
  });

  test("write to a popular parent causes no revert", async () => {
    const app = new Deployment(cluster, built, "dropped-copy", "popular");
    const { after, rows, upgraded } = app.kind;
    await app.install();
    await app.write(many("events ", 3000, { room: "r", version: "1" }));
    await app.upgrade(true);
    await assert.rejects(app.write({ "rooms r": { version: "2" } }), /effects_too_large/);
    await app.run("change", "finalize", app.name);
    await app.write({ "rooms r": { version: "2" } });
    await app.expect(after, "finalized", rows, upgraded, many("events ", 3000, { room: "r" }), {
      "rooms r": { version: "2" },
    });
  });

  test("pending timers and calls follow changed keys", async () => {
    const app = new Deployment(cluster, built, "new-key-type", "pending");
    const request = async (account: string) => {
      const [[, response]] = await Promise.all([once(mail, "request"), app.send("notify", account)]);
      return response as ServerResponse;
    };
    await app.install();
    await app.send("remind", "1");
    const sentByOld = await request("2");
    await app.upgrade();
    sentByOld.end();
    assert.equal(await app.received("timer/2"), app.resolve("<ada>"));
    assert.equal(await app.received("call/2"), app.resolve("<bea>"));

    await app.write({ "inbox timer/1": null });
    const sentByNew = await request(app.resolve("<ada>"));
    assert.match(await app.revertWarnings(), /calls of command/);
    await app.run("change", "revert", app.name);
    sentByNew.end();
    assert.equal(await app.received("timer/1"), "1");
    assert.equal(await app.received("call/1"), "1");
  });
});
