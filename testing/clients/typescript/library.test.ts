// Tests of the TypeScript library and the generated clients. ../test_clients.py runs them next to the generated files.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { inspect } from "node:util";

import { Client, type ClientOptions, parseJson, stringifyJson } from "seachange-client";

import { LedgerClient } from "./ledger.js";
import { LedgerClient as SingleFile } from "./ledger_single.js";
import { parseAddresses } from "./library/dist/addresses.js";
import { Client as FetchClient } from "./library/dist/index.js";

const fixture = JSON.parse(process.env.SEACHANGE_FIXTURE ?? "");
const nodes = Object.keys(fixture.processes);
const pem = (name: string) => readFileSync(`${fixture.certificates}/${name}`, "utf8");
const ca = pem("ca.crt");
const token = readFileSync(fixture.token_file, "utf8");
const LARGE = 2n ** 53n + 1n;

const client = new Client(nodes, { ca, token });
const ledger = new LedgerClient(client);
const through = (fault: string, options: ClientOptions = {}) =>
  new Client(`${fixture.proxy}/${fault}`, { token, ...options });
const fails = (name: string, code: string, request: Promise<unknown>) => assert.rejects(request, { name, code });
const range = (count: number) => [...Array(count).keys()];
const streamEnd = async () => (await collect(ledger.streams.transfers.events())).length;

async function collect<T, U = T>(items: AsyncIterable<T>, select = (item: T) => item as unknown as U): Promise<U[]> {
  const all = [];
  for await (const item of items) all.push(select(item));
  return all;
}

/** Opens two accounts, and returns a transfer of one cent between them. */
async function accounts(name: string) {
  await ledger.open({ id: `ts-${name}/a`, owner: name, balance: LARGE });
  await ledger.open({ id: `ts-${name}/b`, owner: name, balance: 0 });
  return { from: `ts-${name}/a`, to: `ts-${name}/b`, amount: 1 };
}

async function transferred({ to }: { to: string }) {
  return (await ledger.tables.accounts.get(to))?.balance;
}

test("JSON keeps integers and strings apart", () => {
  const text = `{"__proto__":[${LARGE},-${LARGE},9007199254740991,0.1234567890123456],"a\\"${LARGE}":"bigint${LARGE}"}`;
  assert.equal(stringifyJson(parseJson(text)), text);
  assert.deepEqual(parseJson(`[18446744073709551615,1e300,"${LARGE}"]`), [2n ** 64n - 1n, 1e300, `${LARGE}`]);
  assert.throws(() => stringifyJson([NaN]), TypeError);
});

test("commands keep integers exact", async () => {
  const transfer = await accounts("exact");
  assert.deepEqual(await ledger.transfer({ ...transfer, amount: LARGE }), { from: 0, to: LARGE });
  await fails("Refused", "insufficient_funds", ledger.transfer(transfer));
  await fails("Failed", "unknown_command", client.app("ledger").send("close", {}));
  assert.equal((await ledger.total({ after: transfer.from, limit: 1 })).balance, LARGE);
  const single = new SingleFile(`https://${nodes[0]}/`, 30, { ca, token });
  const account = { owner: "bigint1", balance: LARGE };
  assert.deepEqual(await single.open({ id: "..", ...account }), account);
  assert.deepEqual([await single.row("accounts", ".."), await ledger.tables.accounts.get("..")], [account, account]);
});

test("explicit key deduplicates across clients", async () => {
  const [transfer, key] = [await accounts("key"), { session: await client.openSession(), sequence: 1 }];
  await ledger.transfer(transfer, { key });
  await new LedgerClient(new Client(nodes[1], { ca, token })).transfer(transfer, { key });
  assert.equal(await transferred(transfer), 1);
});

test("keys and bounds stay data", async () => {
  const [table, id] = [ledger.tables.accounts, "t s+/?#%é"];
  await ledger.open({ id, owner: "13", balance: 2 });
  assert.deepEqual(await table.get(new TextEncoder().encode(id)), { owner: "13", balance: 2 });
  for (const key of ["", Uint8Array.of(255), "absent"]) assert.equal(await table.get(key), undefined);
  assert.deepEqual(await collect(table.scan({ prefix: "t s+" }), (row) => row.key), [id]);
  assert.deepEqual(await collect(table.scanIndex("owner", { equals: ["13"], start: 2 }), (row) => row.key), [id]);
  assert.deepEqual(await collect(table.scanIndex("owner", { equals: 13 })), []);
});

test("documents and files", async () => {
  const books = client.collection("ts-books");
  await books.setRules({ indexes: [{ name: "year", fields: ["year"] }], versions: 5 });
  const { etag } = await books.put("dune", { year: 1965, sold: LARGE });
  await books.merge("dune", { year: 1966 }, { ifMatch: etag });
  await fails("Failed", "precondition_failed", books.put("dune", {}, { ifMatch: etag }));
  assert.deepEqual((await books.get("dune"))?.document, { year: 1966, sold: LARGE });
  assert.deepEqual(await collect(books.versions("dune"), (found) => found.version), [2, 1]);
  const ids = range(1100).map((number) => `n${1000 + number}`);
  await books.bulk(ids.map((id) => ({ how: "create", id, document: {} })));
  assert.deepEqual(await collect(books.scan({ start: "n", limit: 1050 }), (found) => found.id), ids.slice(0, 1050));
  assert.deepEqual(await collect(books.scan({ index: "year", equals: 1966 }), (found) => found.id), ["dune"]);
  await books.patch("dune", [{ op: "add", path: "/tags", value: ["a b"] }]);
  await fails("Failed", "precondition_failed", books.patch("dune", [{ op: "test", path: "/sold", value: 0 }]));
  const filter = { "tags/*": "a b", sold: LARGE };
  assert.deepEqual(await collect(books.scan({ filter }), (found) => found.id), ["dune"]);
  for (const prefix of ["l", "m"]) {
    await books.bulk(range(4500).map((number) => ({ how: "create", id: `${prefix}${number}`, document: {} })));
  }
  assert.deepEqual([await books.count(), await books.count({ prefix: "n", filter: { year: null } })], [10101, 1100]);
  await books.put("..", {}, { expiresAtMs: 4e12 });
  assert.equal((await books.get(".."))?.expiresAtMs, 4e12);
  await books.delete("..");
  assert.deepEqual([await books.get(".."), await books.getFile("absent")], [undefined, undefined]);
  await books.putFile("cover", Uint8Array.of(255, 0), { contentType: "image/png" });
  assert.deepEqual(await books.getFile("cover"), { data: Uint8Array.of(255, 0), contentType: "image/png" });
  await books.drop();
  await fails("Failed", "unknown_table", books.get("dune"));
});

test("permanent deletion removes versions", async () => {
  const [people, permanently] = [client.collection("ts-people"), true];
  const versions = (id: string) => collect(people.versions(id), (found) => found.version);
  await people.setRules({ versions: 5 });
  const first = await people.putFile("a/b", Uint8Array.of(255), { contentType: "image/png" });
  const second = await people.put("a/b", {});
  await fails("Failed", "precondition_failed", people.delete("a/b", { ifMatch: first.etag, permanently }));
  await fails("Failed", "change_refused", through("level-4").collection(people.name).delete("a/b", { permanently }));
  assert.deepEqual(await versions("a/b"), [2, 1]);
  await through("lose-first").collection(people.name).delete("a/b", { ifMatch: second.etag, permanently });
  await fails("Failed", "row_not_found", versions("a/b"));

  await people.put("deleted", {});
  await people.delete("deleted");
  assert.deepEqual(await versions("deleted"), [1]);
  await people.delete("deleted", { permanently });
  await fails("Failed", "row_not_found", people.delete("deleted", { permanently }));
});

test("watch resumes at a cursor, and can be aborted", async () => {
  const [notes, table] = [client.collection("ts-notes"), client.app("documents").table("ts-notes")];
  await notes.put("a", {});
  const [row, complete] = await collect(table.watch({ follow: false }));
  await notes.delete("a");
  const abort = new AbortController();
  const changes = table.watch({ cursor: complete.cursor, signal: abort.signal });
  assert.deepEqual([row.kind, complete.kind, (await changes.next()).value?.kind], ["put", "complete", "delete"]);
  const waiting = changes.next();
  abort.abort();
  await assert.rejects(waiting, { name: "AbortError" });
});

test("consumer redelivers an unprocessed event", async () => {
  const [transfer, start] = [await accounts("consumer"), await streamEnd()];
  const consumer = ledger.streams.transfers.consumer("ts-consumer");
  assert.equal(await consumer.position(), undefined);
  await consumer.commit(start);
  await Promise.all(range(3).map(() => ledger.transfer(transfer)));
  for await (const event of consumer.events()) if (event.offset === start) break;
  assert.deepEqual(await collect(consumer.events({ limit: 2 }), (event) => event.offset), [start, start + 1]);
  const events = consumer.events();
  assert.equal((await events.next()).value?.offset, start + 2);
  await consumer.commit(start, { reset: true });
  await fails("Failed", "consumer_moved", events.next());
  await consumer.remove();
});

test("both sides are authenticated", async () => {
  await fails("Failed", "unauthenticated", new Client(nodes, { ca }).get("/v1/apps"));
  await new Client(nodes, { ca, certificate: pem("ada.crt"), key: pem("ada.key") }).get("/v1/apps");
  await new Client(nodes, { ca, token: async () => token }).get("/v1/apps");
  const untrusted = new Client(`https://${nodes[0]}`, { token });
  await assert.rejects(untrusted.get("/v1/apps"), { name: "Unavailable", message: /certificate/ });
});

test("token is never exposed", () => {
  const parse = (text: string) => parseAddresses(text, { tls: false, token: true }).join(" ");
  assert.equal(parse("localhost, http://[::1]:1/api/,"), "http://localhost:7070 http://[::1]:1/api");
  assert.equal(parse("a.invalid:80,https://a.invalid"), "https://a.invalid:80 https://a.invalid");
  for (const text of ["", "http://a.invalid", "ftp://localhost", "localhost:x", "ada:secret@localhost"]) {
    assert.throws(() => parse(text), TypeError);
  }
  assert.throws(() => new SingleFile("http://localhost.invalid", 30, { token }), TypeError);
  assert.ok(!inspect([ledger, new SingleFile(nodes, 30, { token })], { depth: 20 }).includes(token.trim()));
});

test("pages and silence are skipped", async () => {
  const transfer = await accounts("pages");
  const faults = ["down", "status-503", "status-200"].map((fault) => `${fixture.proxy}/${fault}`);
  const sent = [fixture.silent, ...faults].flatMap((first) => {
    const at = [first, `${fixture.proxy}/none/`];
    const typed = [Client, FetchClient].map((kind) => new LedgerClient(new kind(at, { token })));
    return [...typed, new SingleFile(at, 30, { token })].map((sender) => sender.transfer(transfer));
  });
  await Promise.all(sent);
  assert.equal(await transferred(transfer), 12);
  await fails("Failed", "unrecognised", through("status-404").get("/v1/apps"));
});

test("lost responses apply once", async () => {
  const [transfer, lossy] = [await accounts("lost"), through("lose-first")];
  await new LedgerClient(lossy).transfer(transfer);
  await new SingleFile(`${fixture.proxy}/lose-first`, 30, { token }).transfer(transfer);
  assert.equal(await transferred(transfer), 2);
  const notes = lossy.collection("ts-lost");
  await Promise.all([notes.create({}), notes.putFile("file", Uint8Array.of(255))]);
  assert.deepEqual(await collect(notes.scan(), (found) => found.version), [1, 1]);
  const consumer = lossy.stream("ledger.transfers").consumer("ts-lost");
  assert.equal((await collect(consumer.events())).length, await consumer.position());
});

test("error says whether a write may apply", async () => {
  const [transfer, key] = [await accounts("doubt"), { session: await client.openSession(), sequence: 1 }];
  await fails("Unavailable", "unavailable", new LedgerClient(through("down", { timeoutMs: 200 })).transfer(transfer));
  const lossy = new LedgerClient(through("lose-all", { timeoutMs: 500 }));
  await fails("OutcomeUnknown", "outcome_unknown", lossy.transfer(transfer, { key }));
});

test("rejected retry leaves the outcome unknown", async () => {
  const [transfer, single] = [await accounts("retry"), new SingleFile(`${fixture.proxy}/lose-token`, 30, { token })];
  await assert.rejects(single.transfer(transfer), { code: "outcome_unknown" });
  assert.equal(await transferred(transfer), 1);
});

test("concurrent writes wait for earlier ones", async () => {
  let requests = 0;
  const counted = () => (requests++, token);
  const [transfer, sender] = [await accounts("window"), new LedgerClient(new Client(nodes[0], { ca, token: counted }))];
  const sent = range(300).map(() => sender.transfer(transfer));
  await Promise.race(sent);
  assert.ok(requests < 300, `${requests} requests were sent before the first response`);
  await Promise.all(sent);
  assert.equal(await transferred(transfer), 300);
});

test("write without a session is sent once", async () => {
  const consumer = through("lose-all").stream("ledger.transfers").consumer("ts-once");
  await fails("OutcomeUnknown", "outcome_unknown", consumer.commit(0));
  const counts = await new Client(fixture.proxy).get<Record<string, number>>("/counts");
  assert.equal(counts["PUT /lose-all/v1/streams/ledger.transfers/consumers/ts-once"], 1);
});

test("expired session is reported and replaced", async () => {
  const [transfer, expiring] = [await accounts("expired"), new LedgerClient(through("expire"))];
  await expiring.transfer(transfer);
  for (let round = 0; round < 2; round++) {
    // Only a new session reaches the sequence number 2 again.
    await fails("OutcomeUnknown", "session_expired", expiring.transfer(transfer));
    await expiring.transfer(transfer);
  }
  assert.equal(await transferred(transfer), 3);
});

test("broken feeds resume without gaps", async () => {
  const [transfer, start] = [await accounts("cut"), await streamEnd()];
  await Promise.all(range(4).map(() => ledger.transfer(transfer)));
  for (const kind of [Client, FetchClient]) {
    const cut = new LedgerClient(new kind(`${fixture.proxy}/cut`, { token }));
    assert.deepEqual(await collect(cut.streams.transfers.events({ start }), (event) => event.offset - start), range(4));
    const changes = cut.tables.accounts.watch({ prefix: "ts-cut", follow: false });
    assert.deepEqual(await collect(changes, (change) => change.kind), ["put", "put", "complete"]);
  }
});

test("killed leader loses nothing", async () => {
  const [transfer, start, count] = [await accounts("killed"), await streamEnd(), 120];
  const leader = (await client.get<{ leader_http: string }>("/v1/status")).leader_http;
  const at = [leader, ...nodes.filter((node) => node !== leader)];
  const [typed, single] = [new LedgerClient(new Client(at, { ca, token })), new SingleFile(at, 30, { ca, token })];
  const consumer = typed.streams.transfers.consumer("ts-killed");
  await consumer.commit(start);
  const changes = typed.tables.accounts.watch({ prefix: transfer.to });
  assert.deepEqual([(await changes.next()).value?.kind, (await changes.next()).value?.kind], ["put", "complete"]);
  const numbers = range(count).values();
  const sender = async () => {
    for (const number of numbers) {
      await (number % 3 ? typed : single).transfer({ ...transfer, id: `${number}` });
      if (number === count / 3) process.kill(fixture.processes[leader], "SIGKILL");
    }
  };
  const consumed = collect(consumer.events({ follow: true, limit: count }), (event) => Number(event.value.id));
  const [ids] = await Promise.all([consumed, ...range(8).map(sender)]);
  assert.deepEqual(
    ids.sort((left, right) => left - right),
    range(count),
  );
  let balance = 0;
  for await (const change of changes) {
    if (change.kind === "put") assert.equal(change.document.balance, ++balance);
    if (balance === count) break;
  }
  assert.deepEqual([await transferred(transfer), await consumer.position()], [count, start + count]);
});
