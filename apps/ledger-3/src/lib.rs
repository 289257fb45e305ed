//! Version 3 of the ledger example, which is deliberately broken. It behaves like version 2, but traps on transfers
//! whose amount is a multiple of 13. It also traps when it converts a version 1 account whose balance is a multiple of
//! 13, so it fails only on some stored data. Tests use it to verify that a trap has no effect, and that such a version
//! can be reverted.

use sdk::{Application, Command, Context, Migration, Query, Refusal, Reply};
use serde::Deserialize;

/// The application.
pub struct Ledger;
sdk::export!(Ledger);

/// The field of the `transfer` payload that triggers the first bug.
#[derive(Deserialize)]
struct Transfer {
    amount: i64,
}

/// The field of a version 1 account that triggers the second bug.
#[derive(Deserialize)]
struct Account {
    balance: i64,
}

impl Application for Ledger {
    fn apply(&self, context: &mut Context<'_>, command: Command<'_>) -> Result<Reply, Refusal> {
        let amount = match command.name {
            "transfer" => command.json::<Transfer>()?.amount,
            _ => 1,
        };
        // Trap after the transfer has been made, so that there are writes to discard.
        let reply = ledger_2::Ledger.apply(context, command)?;
        assert!(amount % 13 != 0, "the first fault that this version is for");
        Ok(reply)
    }

    fn query(&self, context: &mut Context<'_>, query: Query<'_>) -> Result<Reply, Refusal> {
        ledger_2::Ledger.query(context, query)
    }

    fn migrate(&self, row: Migration<'_>) -> Result<Vec<u8>, Refusal> {
        if row.from == 1 {
            let Account { balance } = row.json()?;
            assert!(balance % 13 != 0, "the second fault that this version is for");
        }
        ledger_2::Ledger.migrate(row)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sdk::testing::MemoryHost;
    use serde_json::json;
    use std::panic::{AssertUnwindSafe, catch_unwind};

    #[test]
    fn transfer_of_multiple_of_13_traps_without_effect() {
        let mut host = MemoryHost::new(&["accounts"], &["ledger.transfers"]);
        for id in ["a", "b"] {
            let open = json!({"id": id, "owner": "Ada Lovelace", "balance": 100});
            host.apply(&Ledger, "open", &open).expect("a new account");
        }
        let transfer = |amount: i64| json!({"from": "a", "to": "b", "amount": amount});
        host.apply(&Ledger, "transfer", &transfer(12)).expect("applied");
        let before = host.rows("accounts");
        let trapped = catch_unwind(AssertUnwindSafe(|| host.apply(&Ledger, "transfer", &transfer(26))));
        assert!(trapped.is_err());
        assert_eq!(host.rows("accounts"), before);
        // A transfer that is refused never reaches the bug.
        assert!(host.apply(&Ledger, "transfer", &transfer(1300)).is_err());
    }

    #[test]
    fn converting_multiple_of_13_traps() {
        let up = |balance: i64| {
            let document = json!({"owner": "Ada Lovelace", "balance": balance}).to_string();
            let row = Migration {
                table: "accounts",
                from: 1,
                to: 2,
                key: b"a",
                document: document.as_bytes(),
            };
            catch_unwind(AssertUnwindSafe(|| Ledger.migrate(row).map(drop)))
        };
        assert!(up(100).expect("no trap").is_ok());
        assert!(up(130).is_err());
    }
}
