// Each write sets `changedMs`, which the moves in scenarios.ts do not copy back.
import { s, table } from "seachange-sdk";

import { ledger } from "./ledger.js";

const Wallet = s.object({
  owner: s.string(),
  balance: s.integer(),
  note: s.string(),
  changedMs: s.integer().optional(),
});

export default ledger(
  2,
  table("wallets", Wallet),
  (id) => ({ owner: `Owner ${id}`, balance: 1e9, note: `Note ${id}` }),
  (wallet, timeMs) => (wallet.changedMs = timeMs),
);
