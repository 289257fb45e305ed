import { table } from "seachange-sdk";

import { FirstAccount, ledger } from "./ledger.js";

export default ledger(1, table("accounts", FirstAccount), (id) => ({
  owner: `Owner ${id}`,
  balance: 1e9,
  note: `Note ${id}`,
}));
