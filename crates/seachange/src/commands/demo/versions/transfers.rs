//! The client that sends transfers between accounts.

use super::tally::Transfer;
use crate::commands::demo::ledger::{TransferCommand, account_id, random_transfer, transfer_id};
use crate::commands::demo::load::{Random, Sender};

/// Sends one transfer at a time, between two distinct random accounts, until the load is stopped. Returns the transfers
/// in the order sent.
pub async fn send_transfers(sender: Sender, accounts: u32) -> Vec<Transfer> {
    let (mut random, mut sent) = (Random::of(sender.number), Vec::new());
    while !sender.is_stopped() {
        let (from, to, amount) = random_transfer(accounts, &mut random);
        let command = TransferCommand {
            id: transfer_id(sender.number, sent.len()),
            from: account_id(from),
            to: account_id(to),
            amount,
        };
        let end = sender.send("ledger", "transfer", &command).await;
        sent.push(Transfer { from, to, amount, end });
    }
    sent
}
