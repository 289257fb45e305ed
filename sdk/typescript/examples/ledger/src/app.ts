// The ledger of apps/ledger-1 in TypeScript. It has the same rows, events, replies and refusals, so a cluster can
// upgrade from that version to this one, and revert.
import { application, command, query, Refusal, s, stream, table } from "seachange-sdk";

const ID_BYTES_MAX = 128;
const BALANCE_MAX = 2n ** 63n - 1n;

/** Amounts are in cents. */
const Account = s.object({ owner: s.string(), balance: s.int64() });
const Transfer = s.object({
  id: s.string().nullable().optional(),
  from: s.string(),
  to: s.string(),
  amount: s.int64(),
});

export const accounts = table("accounts", Account);
export const transfers = stream("ledger.transfers", Transfer);

function unknownAccount(id: string): never {
  throw new Refusal("unknown_account", `there is no account ${id}: open it first`);
}

function tooLarge(): never {
  throw new Refusal("too_large", "the balance would be too large to be held");
}

export const open = command("open", {
  payload: s.object({ id: s.string(), owner: s.string(), balance: s.int64() }),
  reply: Account,
  run(_, { id, owner, balance }) {
    if (id === "" || new TextEncoder().encode(id).length > ID_BYTES_MAX) {
      throw new Refusal("bad_id", `an id has 1 to ${ID_BYTES_MAX} bytes`);
    }
    if (balance < 0n) throw new Refusal("bad_amount", "an account cannot begin below zero");
    if (accounts.has(id)) throw new Refusal("account_exists", `account ${id} exists`);
    const account = { owner, balance };
    accounts.put(id, account);
    return account;
  },
});

export const transfer = command("transfer", {
  payload: Transfer,
  reply: s.object({ from: s.int64(), to: s.int64() }),
  run(_, { id, from, to, amount }) {
    if (amount <= 0n) throw new Refusal("bad_amount", "an amount is more than zero, in cents");
    if (from === to) throw new Refusal("same_account", "a transfer needs two accounts");
    const payer = accounts.get(from) ?? unknownAccount(from);
    const payee = accounts.get(to) ?? unknownAccount(to);
    if (payer.balance < amount) {
      throw new Refusal("insufficient_funds", `account ${from} holds ${payer.balance} cents, not ${amount}`);
    }
    payer.balance -= amount;
    payee.balance += amount;
    if (payee.balance > BALANCE_MAX) tooLarge();
    accounts.put(from, payer);
    accounts.put(to, payee);
    transfers.emit(from, { id: id ?? undefined, from, to, amount });
    return { from: payer.balance, to: payee.balance };
  },
});

/** A ledger that is too large for one query's fuel is summed in pages of `limit` accounts, starting after `after`. */
export const total = query("total", {
  payload: s.object({
    after: s.string().nullable().optional(),
    limit: s.integer({ minimum: 0 }).nullable().optional(),
  }),
  reply: s.object({ accounts: s.integer(), balance: s.int64(), next: s.string().optional() }),
  run(_, { after, limit }) {
    let [count, balance, last] = [0, 0n, ""];
    // Appending a zero byte gives the smallest key after `after`.
    const start = typeof after === "string" ? `${after}\0` : "";
    for (const { key, document } of accounts.scan({ start, limit: limit ?? undefined })) {
      count++;
      balance += document.balance;
      last = key;
    }
    if (balance > BALANCE_MAX) tooLarge();
    return { accounts: count, balance, next: count === limit ? last : undefined };
  },
});

export default application({
  name: "ledger",
  version: 2,
  about: "Accounts and transfers between them, in TypeScript",
  commands: [open, transfer],
  queries: [total],
  tables: [accounts],
  streams: [transfers],
});
