// The commands that all versions share. These applications must also build with the SDK of the baseline release.
import { application, command, Refusal, s, type Table } from "seachange-sdk";

/** `note` is optional, because release 0.3.0 loses it in a revert of apps/ledger-2. */
export const FirstAccount = s.object({ owner: s.string(), balance: s.integer(), note: s.string().optional() });

export function ledger<Account extends { balance: number }>(
  version: number,
  accounts: Table<Account>,
  create: (id: string) => NoInfer<Account>,
  touch: (account: Account, timeMs: number) => void = () => {},
) {
  const importAccounts = command("import", {
    payload: s.array(s.string()),
    run(_, ids) {
      for (const id of ids) accounts.put(id, create(id));
    },
  });
  const transfer = command("transfer", {
    payload: s.object({ from: s.string(), to: s.string(), amount: s.integer() }),
    run(context, { from, to, amount }) {
      const add = (id: string, change: number) => {
        const account = accounts.get(id);
        if (!account) throw new Refusal("unknown_account", `there is no account ${id}`);
        account.balance += change;
        touch(account, context.timeMs);
        accounts.put(id, account);
      };
      add(from, -amount);
      add(to, amount);
    },
  });
  const sum = command("sum", {
    payload: s.object({ start: s.string(), end: s.string() }),
    run(_, range) {
      let [rows, balance] = [0, 0];
      for (const { document } of accounts.scan(range)) {
        rows++;
        balance += document.balance;
      }
      return { rows, balance };
    },
  });
  return application({ name: "ledger", version, commands: [importAccounts, transfer, sum], tables: [accounts] });
}
