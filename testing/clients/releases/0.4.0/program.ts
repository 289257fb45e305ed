// A program for the TypeScript clients of release 0.4.0 (commit bd3e794). Frozen: do not edit.
//
// It uses what that release added. Arguments: the addresses of a cluster with the ledger, its CA file, a token file, and
// an unused name.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";

import { Client, type ClientOptions, type Integer, Refused, type Table } from "seachange-client";

import { LedgerClient } from "./ledger.js";
import { LedgerClient as SingleFile } from "./ledger_single.js";

const [addresses, caFile, tokenFile, name] = process.argv.slice(2);
const credentials = { ca: readFileSync(caFile, "utf8"), token: readFileSync(tokenFile, "utf8") };
const PAYERS = 24;

/** Commands that share a batch still have their own replies and refusals. */
async function sendConcurrently(client: Client, prefix: string): Promise<void> {
  const ledger = new LedgerClient(client);
  const bank = `${prefix}/bank`;
  await ledger.open({ id: bank, owner: "Bank", balance: 0 });

  async function pay(balance: number): Promise<Integer | string> {
    const payer = `${prefix}/${balance}`;
    await ledger.open({ id: payer, owner: "Ada", balance });
    try {
      return (await ledger.transfer({ from: payer, to: bank, amount: 1 })).from;
    } catch (error) {
      if (error instanceof Refused) return error.code;
      throw error;
    }
  }

  const balances = [...Array(PAYERS).keys()];
  assert.deepEqual(await Promise.all(balances.map(pay)), ["insufficient_funds", ...balances.slice(0, -1)]);
  assert.deepEqual(await ledger.tables.accounts.get(bank), { owner: "Bank", balance: PAYERS - 1 });
}

async function readVersions(client: Client, prefix: string): Promise<void> {
  const bank = `${prefix}/bank`;
  const accounts: Table<{ balance: Integer }> = client.app("ledger").table("accounts", { version: 1 });
  const keys = [];
  for await (const row of accounts.scan({ prefix: `${prefix}/` })) keys.push(row.key);
  assert.equal(keys.length, PAYERS + 1);
  const single = new SingleFile(addresses.split(","), 60, credentials);
  assert.deepEqual(await single.row("accounts", bank), await accounts.get(bank));
}

for (const batching of [true, false]) {
  const options: ClientOptions = { ...credentials, timeoutMs: 120_000, batching };
  const client = new Client(addresses, options);
  await sendConcurrently(client, `${name}/${batching}`);
  await readVersions(client, `${name}/${batching}`);
}
