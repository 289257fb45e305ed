//! The JSON types of the commands and events of the example application `ledger`.

use serde::{Deserialize, Serialize};

/// Payload of `open`.
#[derive(Debug, Serialize)]
pub struct Open {
    /// The account's id.
    pub id: String,
    /// The account's owner.
    pub owner: String,
    /// Opening balance, in cents.
    pub balance: i64,
}

/// Payload of `transfer`.
#[derive(Debug, Serialize)]
pub struct TransferCommand {
    /// The transfer's id, which is copied into its event.
    pub id: String,
    /// The account to debit.
    pub from: String,
    /// The account to credit.
    pub to: String,
    /// Amount, in cents.
    pub amount: u32,
}

/// An event of `ledger.transfers`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct Transferred {
    /// The transfer's id.
    pub id: String,
    /// The debited account.
    pub from: String,
    /// The credited account.
    pub to: String,
    /// Amount, in cents.
    pub amount: i64,
    /// Fee, in cents. Version 1 has no fees.
    #[serde(default)]
    pub fee: i64,
}
