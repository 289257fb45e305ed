//! The command generator that sends transfers between accounts.

use super::tally::Transfer;
use crate::commands::demo::ledger::{TransferCommand, account_id, transfer_id};
use crate::commands::demo::load::{End, NextCommand, Random, Script};

/// Maximum amount of one transfer, in cents.
const AMOUNT_MAX: u32 = 100;

/// The command generator of one client.
pub struct Transfers {
    client: usize,
    accounts: u32,
    random: Random,
}

impl Transfers {
    /// Creates the script for client number `client`, which chooses among `accounts` accounts.
    pub fn new(client: usize, accounts: u32) -> Transfers {
        Transfers {
            client,
            accounts,
            random: Random::of(client),
        }
    }
}

impl Script for Transfers {
    type Sent = Transfer;
    const APPLICATION: &'static str = "ledger";

    /// Chooses two distinct accounts and an amount. The outcome is recorded as unknown until the reply arrives.
    fn next(&mut self, number: usize) -> NextCommand<Transfer> {
        let from = self.random.below(self.accounts);
        let to = (from + 1 + self.random.below(self.accounts - 1)) % self.accounts;
        let sent = Transfer {
            from,
            to,
            amount: 1 + self.random.below(AMOUNT_MAX),
            end: End::Failed { unknown: true },
        };
        let command = TransferCommand {
            id: transfer_id(self.client, number),
            from: account_id(from),
            to: account_id(to),
            amount: sent.amount,
        };
        NextCommand {
            sent,
            command: "transfer",
            payload: serde_json::to_vec(&command),
        }
    }

    fn record_outcome(sent: &mut Transfer, end: End) {
        sent.end = end;
    }
}
