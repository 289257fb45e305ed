//! The change without an inverse. Ledger 4 converts existing last names to upper case, and stores new ones as given.
//! Without remainders, the revert would lose the spelling of the existing names, and the second upgrade that of the new
//! ones.

use std::collections::BTreeMap;
use std::ops::Range;

use client::Admin;
use client::wire::Row;
use environment::Environment;
use serde::Serialize;
use serde_json::{Value, json};

use super::open_range;
use crate::cli::connection::admin_at;
use crate::cli::output::{self, grouped};
use crate::commands::apps::package::PlanOptions;
use crate::commands::demo::{SETTLE, each_row, ledger, switched};

/// The change is skipped for larger ledgers, because moving every row with jq twice would dominate the run.
const ACCOUNTS_MAX: u32 = 10_000;
/// Number of accounts that ledger 4 opens.
const NEW_ACCOUNTS: u32 = 20;
const LAST_NAME: &str = "McKay";

/// The combined result of checking all accounts after the revert and after the second upgrade.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct Checks {
    /// Number of rows compared. It is zero if the change was skipped.
    pub checked: u64,
    /// Number of rows that were missing, unexpected, or had a wrong value.
    pub wrong: u64,
}

/// Accounts by id. Their amounts are omitted, because the transfers keep changing them. They are compared with the
/// events at the end of the run.
type Accounts = BTreeMap<String, Value>;

/// Returns the name of an account's owner.
pub fn owner(number: u32) -> String {
    format!("Owner {number} {LAST_NAME}")
}

/// Upgrades from ledger 2 to ledger 4, reverts, upgrades again and finalizes. Returns the result of the checks, and the
/// balances of the accounts that it opened.
pub async fn run(
    accounts: u32,
    addresses: &[String],
    environment: &Environment,
) -> anyhow::Result<(Checks, BTreeMap<String, i64>)> {
    let mut checks = Checks::default();
    if accounts > ACCOUNTS_MAX {
        let max = grouped(ACCOUNTS_MAX.into());
        output::progress(format!("skipping ledger 4, which runs only with up to {max} accounts"));
        return Ok((checks, BTreeMap::new()));
    }
    let admin = admin_at(addresses, environment)?;
    let new = accounts..accounts + NEW_ACCOUNTS;

    output::progress("switching to ledger 4, whose conversion has no inverse: McKay becomes MCKAY");
    let change = upgrade(&admin, environment).await?;
    // The new accounts are empty, so that the sum of all balances stays the same.
    let opened = open_range(new.clone(), owner, 0, addresses, environment).await?;
    environment.sleep(SETTLE).await;

    output::progress("reverting to ledger 2, and checking that every name has its original spelling");
    admin.revert(change, None).await?;
    checks.compare(&expected(&new, str::to_owned), &read(&admin).await?);

    output::progress("upgrading again, and checking that every name is as ledger 4 wrote it");
    let change = upgrade(&admin, environment).await?;
    checks.compare(&expected(&new, str::to_ascii_uppercase), &read(&admin).await?);
    admin.finalize(change, None).await?;
    Ok((checks, opened))
}

async fn upgrade(admin: &Admin, environment: &Environment) -> anyhow::Result<u64> {
    let change = ledger::ledger_4()?.plan(admin, &PlanOptions::default()).await?;
    switched(admin, change, environment).await?;
    Ok(change)
}

/// Returns the accounts that a version must read. `convert` applies to the last names of all but the `new` accounts.
fn expected(new: &Range<u32>, convert: fn(&str) -> String) -> Accounts {
    let account =
        |first: Option<String>, last: &str| json!({"first": first, "last": last, "balance": {"currency": "USD"}});
    let converted = convert(LAST_NAME);
    let mut accounts = Accounts::from([(ledger::FEES.to_owned(), account(None, &convert("Fees")))]);
    for number in 0..new.end {
        let last = if new.contains(&number) {
            LAST_NAME
        } else {
            converted.as_str()
        };
        accounts.insert(
            ledger::account_id(number),
            account(Some(format!("Owner {number}")), last),
        );
    }
    accounts
}

async fn read(admin: &Admin) -> anyhow::Result<Accounts> {
    let mut accounts = Accounts::new();
    let take = |row: &Row| {
        let mut account: Value = serde_json::from_slice(&row.document)?;
        if let Some(balance) = account.get_mut("balance").and_then(Value::as_object_mut) {
            balance.remove("amount");
        }
        accounts.insert(String::from_utf8_lossy(&row.key).into_owned(), account);
        anyhow::Ok(())
    };
    each_row(admin, "ledger", "accounts", take).await?;
    Ok(accounts)
}

impl Checks {
    fn compare(&mut self, expected: &Accounts, found: &Accounts) {
        let different = expected.iter().filter(|&(id, account)| found.get(id) != Some(account));
        let unexpected = found.keys().filter(|id| !expected.contains_key(*id));
        self.checked += expected.len() as u64;
        self.wrong += (different.count() + unexpected.count()) as u64;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_spellings_and_rows_are_counted() {
        let upgraded = |new: Range<u32>| expected(&new, str::to_ascii_uppercase);
        for (found, wrong) in [
            (upgraded(2..3), 0),
            (upgraded(3..3), 1),
            (upgraded(2..2), 1),
            (upgraded(2..4), 1),
            (expected(&(2..3), str::to_owned), 3),
        ] {
            let mut checks = Checks::default();
            checks.compare(&upgraded(2..3), &found);
            assert_eq!(checks, Checks { checked: 4, wrong }, "{found:?}");
        }
    }
}
