// Renames `owner`, and drops `note`, which therefore becomes a remainder when a row is first written.
import { conversion, s, table } from "seachange-sdk";

import { FirstAccount, ledger } from "./ledger.js";

const accounts = table("accounts", s.object({ holder: s.string(), balance: s.integer() }), {
  shape: 2,
  converts: [
    conversion({
      shape: 1,
      schema: FirstAccount,
      up: ({ owner, balance }) => ({ holder: owner, balance }),
      down: ({ holder, balance }) => ({ owner: holder, balance, note: "" }),
    }),
  ],
});

export default ledger(2, accounts, (id) => ({ holder: `Owner ${id}`, balance: 1e9 }));
