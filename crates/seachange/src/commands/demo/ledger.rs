//! The example application `ledger` as used by the demo: its modules, and the JSON types of its commands, events and
//! accounts.

use serde::Deserialize;
pub use server::samples::ledger::{Open, TransferCommand, Transferred};

use super::load::Random;
use crate::commands::apps::package::Package;

/// The account into which ledger 2 pays fees.
pub const FEES: &str = "fees";

/// The modules of ledger 1, 2 and 3.
pub(super) const MODULES: [&[u8]; 3] = [
    include_bytes!("../../../bundled/ledger-1/ledger.wasm"),
    include_bytes!("../../../bundled/ledger-2/ledger.wasm"),
    include_bytes!("../../../bundled/ledger-3/ledger.wasm"),
];
/// Maximum amount of a random transfer, in cents.
const AMOUNT_MAX: u32 = 100;

/// Returns the embedded package of ledger 1.
///
/// # Errors
/// The embedded package is invalid.
pub fn ledger_1() -> anyhow::Result<Package> {
    Package::embedded(include_str!("../../../bundled/ledger-1/manifest.toml"), MODULES[0])
}

/// Returns the embedded package of ledger 2.
///
/// # Errors
/// The embedded package is invalid.
pub fn ledger_2() -> anyhow::Result<Package> {
    Package::embedded(include_str!("../../../bundled/ledger-2/manifest.toml"), MODULES[1])
}

/// Returns the embedded package of ledger 3, which deliberately traps on amounts that are a multiple of 13.
///
/// # Errors
/// The embedded package is invalid.
pub fn ledger_3() -> anyhow::Result<Package> {
    Package::embedded(include_str!("../../../bundled/ledger-3/manifest.toml"), MODULES[2])
}

/// Returns the embedded package of ledger 4: the module of ledger 2, with a move that has no inverse.
///
/// # Errors
/// The embedded package is invalid.
pub fn ledger_4() -> anyhow::Result<Package> {
    Package::embedded(include_str!("ledger-4.toml"), MODULES[1])
}

/// Returns the embedded package of the TypeScript ledger, which is a version 2 that behaves like ledger 1.
///
/// # Errors
/// The embedded package is invalid.
pub fn ledger_typescript() -> anyhow::Result<Package> {
    Package::embedded(
        include_str!("../../../bundled/ledger-typescript/manifest.toml"),
        include_bytes!("../../../bundled/ledger-typescript/ledger.wasm"),
    )
}

/// Returns the numbers of two distinct random accounts, and a random amount in cents.
pub(super) fn random_transfer(accounts: u32, random: &mut Random) -> (u32, u32, u32) {
    let from = random.below(accounts);
    let to = (from + 1 + random.below(accounts - 1)) % accounts;
    (from, to, 1 + random.below(AMOUNT_MAX))
}

/// The part of an account document that the demo uses. It can be read from either version's shape.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(from = "AccountJson")]
pub struct Account {
    /// Balance, in cents.
    pub balance: i64,
}

#[derive(Deserialize)]
struct AccountJson {
    balance: BalanceJson,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum BalanceJson {
    Shape1(i64),
    Shape2 { amount: i64 },
}

impl From<AccountJson> for Account {
    fn from(json: AccountJson) -> Account {
        let balance = match json.balance {
            BalanceJson::Shape1(amount) | BalanceJson::Shape2 { amount } => amount,
        };
        Account { balance }
    }
}

/// Returns the id of the account with the given number.
#[must_use]
pub fn account_id(number: u32) -> String {
    format!("account-{number:04}")
}

/// Returns the id of a client's transfer with the given number.
#[must_use]
pub fn transfer_id(client: usize, number: usize) -> String {
    format!("{client}-{number}")
}

/// Parses a transfer id into its client and number.
#[must_use]
pub fn parse_id(id: &str) -> Option<(usize, usize)> {
    let (client, number) = id.split_once('-')?;
    Some((client.parse().ok()?, number.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::apps::package::PackagedCode;

    #[test]
    fn accounts_of_both_shapes_are_read() {
        for json in [
            r#"{"owner":"Ada Lovelace","balance":1050}"#,
            r#"{"first":"Ada","last":"Lovelace","balance":{"amount":1050,"currency":"USD"}}"#,
        ] {
            assert_eq!(serde_json::from_str::<Account>(json).unwrap().balance, 1050);
        }
    }

    #[test]
    fn transfer_ids_round_trip() {
        assert_eq!(parse_id(&transfer_id(7, 123)), Some((7, 123)));
        assert_eq!(parse_id("x"), None);
    }

    #[test]
    fn embedded_packages_have_their_versions() {
        for (package, version) in [(ledger_1(), 1), (ledger_2(), 2), (ledger_4(), 4)] {
            let package = package.unwrap();
            assert_eq!(
                (package.manifest.application.as_str(), package.manifest.version),
                ("ledger", version)
            );
            assert!(matches!(package.code, PackagedCode::Module(module) if module.starts_with(b"\0asm")));
        }
    }
}
