// A program for the TypeScript clients of release 0.3.0 (commit aa32723). Frozen: do not edit.
//
// Arguments: the addresses of a cluster with the ledger, its CA file, a token file, and an unused name.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";

import {
  Application,
  type Change,
  Client,
  type ClientOptions,
  Collection,
  Consumer,
  type Document,
  type Event,
  Failed,
  type IdempotencyKey,
  type Integer,
  OutcomeUnknown,
  parseJson,
  Refused,
  type Row,
  SeachangeError,
  Stream,
  stringifyJson,
  Table,
  Unavailable,
  type Write,
  type Written,
} from "seachange-client";

import { LedgerClient } from "./ledger.js";
import { LedgerClient as SingleFile } from "./ledger_single.js";

const [addresses, caFile, tokenFile, name] = process.argv.slice(2);
const credentials = { ca: readFileSync(caFile, "utf8"), token: readFileSync(tokenFile, "utf8") };
const options: ClientOptions = { ...credentials, timeoutMs: 120_000 };
const client = new Client(addresses, options);
const ledger = new LedgerClient(client);
const ADA = `${name}/ada`;
const ALAN = `${name}/alan`;
const LARGE = 2n ** 53n + 1n;

async function collect<T>(items: AsyncIterable<T>): Promise<T[]> {
  const all = [];
  for await (const item of items) all.push(item);
  return all;
}

async function sendCommands(): Promise<void> {
  await ledger.open({ id: ADA, owner: "Ada", balance: LARGE + 5n });
  const single = new SingleFile(addresses.split(","), 60, credentials);
  await single.open({ id: ALAN, owner: "Alan", balance: 0 });
  const key: IdempotencyKey = { session: await client.openSession(), sequence: 1 };
  for (let attempt = 0; attempt < 2; attempt++) {
    assert.deepEqual(await ledger.transfer({ from: ADA, to: ALAN, amount: 5 }, { key }), { from: LARGE, to: 5 });
  }
  assert.deepEqual(await single.row("accounts", ALAN), { owner: "Alan", balance: 5 });
  assert.equal((await ledger.total({ after: ADA, limit: 1 })).balance, 5);

  const application: Application = client.app("ledger");
  const send = (command: string) => application.send(command, { from: ALAN, to: ADA, amount: 6 }, { version: 1 });
  await assert.rejects(send("transfer"), (error) => error instanceof Refused && error.code === "insufficient_funds");
  await assert.rejects(send("close"), (error) => error instanceof Failed && error.code === "unknown_command");
  assert.ok(Unavailable.prototype instanceof Failed && OutcomeUnknown.prototype instanceof SeachangeError);
  assert.equal(parseJson(stringifyJson(LARGE)), LARGE);
}

async function readRowsAndEvents(): Promise<void> {
  const accounts: Table<{ balance: Integer }> = ledger.tables.accounts;
  const rows: Row<{ balance: Integer }>[] = await collect(accounts.scan({ prefix: name, reverse: true, limit: 10 }));
  assert.deepEqual(
    rows.map((row) => row.document.balance),
    [5, LARGE],
  );
  const changes: Change<unknown>[] = await collect(accounts.watch({ prefix: name, follow: false }));
  assert.deepEqual(
    changes.flatMap((change) => (change.kind === "put" ? [change.key] : [])),
    [ADA, ALAN],
  );

  const transfers: Stream = client.stream("ledger.transfers");
  const consumer: Consumer = transfers.consumer(name);
  const [last]: Event<unknown>[] = (await collect(consumer.events())).slice(-1);
  assert.deepEqual(last.value, { from: ADA, to: ALAN, amount: 5 });
  assert.equal(await consumer.position(), last.offset + 1);
  assert.deepEqual(await collect(transfers.events({ start: last.offset, limit: 1 })), [last]);
  await consumer.remove();
}

async function storeDocuments(): Promise<void> {
  const books: Collection = client.collection(name);
  await books.setRules({ indexes: [{ name: "tag", fields: ["tags/*"] }], versions: 3 });
  const written: Written = await books.put("dune", { title: "Dune" });
  await books.merge("dune", { year: 1965 }, { ifMatch: written.etag });
  await books.patch("dune", [{ op: "add", path: "/tags", value: ["classic"] }]);
  const write: Write = { how: "create", id: "emma", document: { year: 1815 } };
  assert.ok((await books.bulk([write]))[0].created);
  const [found]: Document<unknown>[] = await collect(books.scan({ index: "tag", equals: "classic" }));
  assert.deepEqual(found.document, { title: "Dune", year: 1965, tags: ["classic"] });
  assert.equal((await collect(books.versions("dune"))).length, 3);
  assert.equal(await books.count({ filter: { year: { $lt: 1900 } } }), 1);
  await books.putFile("cover", Uint8Array.of(255, 0), { contentType: "image/png" });
  assert.deepEqual([...((await books.getFile("cover"))?.data ?? [])], [255, 0]);
  await books.delete("emma");
  assert.equal(await books.get("emma"), undefined);
  await books.drop();
}

await sendCommands();
await readRowsAndEvents();
await storeDocuments();
