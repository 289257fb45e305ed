//! A steady load of transfers, and its verification against the event stream and the accounts.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, anyhow, bail};
use client::wire::{CommitRequest, Row, StreamRecord};
use client::{Admin, Client};
use environment::{Environment, timeout};
use parking_lot::Mutex;

use super::releases::{is_among, known_digests};
use super::tally::{Counts, Tally};
use crate::commands::demo::each_row;
use crate::commands::demo::ledger::{Account, TransferCommand, account_id, random_transfer, transfer_id};
use crate::commands::demo::load::{End, Random};

const STREAM: &str = "ledger.transfers";
/// The number of transfers that can be in flight.
const SENDERS: usize = 8;
/// The time between the transfers of one sender. Together, the senders reach 200 transfers per second.
const SEND_INTERVAL: Duration = Duration::from_millis(40);
/// The pause between two checks of the stream.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The time limit for one check of the stream.
const CHECK_MAX: Duration = Duration::from_secs(30);
/// The consumers whose offsets are committed, each with the number of checks between its commits.
const CONSUMERS: [(&str, u64); 2] = [("verifier", 1), ("statements", 60)];
/// The number of attempts to read the accounts while no other client changes them.
const SCAN_ATTEMPTS: usize = 3;

/// The transfers, and what is known about their outcomes.
pub struct Transfers<'a> {
    admin: &'a Admin,
    environment: &'a Environment,
    accounts: u32,
    /// The index at which the demo installed the ledger.
    installed: u64,
    digests: [String; 3],
    tally: Mutex<Tally>,
}

impl<'a> Transfers<'a> {
    pub fn new(
        admin: &'a Admin,
        environment: &'a Environment,
        installed: u64,
        opening_balances: BTreeMap<String, i64>,
    ) -> Transfers<'a> {
        Transfers {
            admin,
            environment,
            accounts: u32::try_from(opening_balances.len()).unwrap_or(u32::MAX),
            installed,
            digests: known_digests(),
            tally: Mutex::new(Tally::new(opening_balances)),
        }
    }

    /// Sends and checks transfers until the future is dropped.
    pub async fn run(&self, client: &Client) {
        let senders = (0..SENDERS).map(|sender| self.send(client, sender));
        futures::join!(futures::future::join_all(senders), self.check_continuously());
    }

    async fn send(&self, client: &Client, sender: usize) {
        let (clock, mut random) = (&self.environment.clock, Random::of(sender));
        for number in 0..usize::MAX {
            let next = clock.now() + SEND_INTERVAL;
            let (from, to, amount) = random_transfer(self.accounts, &mut random);
            let transfer = TransferCommand {
                id: transfer_id(sender, number),
                from: account_id(from),
                to: account_id(to),
                amount,
            };
            if let Ok(payload) = serde_json::to_vec(&transfer)
                && self.tally.lock().begin(&transfer.id)
            {
                let result = client.submit("ledger", "transfer", 1, payload).await;
                self.tally.lock().end(&transfer.id, End::of(&result));
            }
            clock.sleep_until(next).await;
        }
    }

    async fn check_continuously(&self) {
        for round in 0..u64::MAX {
            // After a failure, the next check resumes at the same offset. Only the last check reports its error.
            if self.check().await.is_ok() {
                let commit = CommitRequest {
                    offset: self.tally.lock().offset,
                    expected: None,
                    reset: false,
                };
                for (name, _) in CONSUMERS.iter().filter(|(_, every)| round.is_multiple_of(*every)) {
                    // The consumers are only for display, and the visitor may have moved them.
                    let _ = self.admin.commit_consumer(STREAM, name, &commit).await;
                }
            }
            self.environment.sleep(CHECK_INTERVAL).await;
        }
    }

    /// Checks every transfer that has ended, and returns the results of all checks so far.
    pub async fn check(&self) -> anyhow::Result<Counts> {
        let ended = self.tally.lock().ended();
        let read = timeout(self.environment, CHECK_MAX, self.read_events()).await;
        read.map_err(|_| anyhow!("stream {STREAM} could not be read within {} s", CHECK_MAX.as_secs()))??;
        let mut tally = self.tally.lock();
        tally.check(&ended);
        Ok(tally.counts)
    }

    /// Records every event that was committed before the call.
    async fn read_events(&self) -> anyhow::Result<()> {
        let stream = self.stream().await?;
        let is_known_code = self.is_known_code().await?;
        let from = {
            let mut tally = self.tally.lock();
            if tally.offset < stream.start {
                tally.distrust_events("events were trimmed before the demo had read them");
                tally.offset = stream.start;
            }
            if !is_known_code {
                tally.distrust_events("the ledger has a version that is not part of the demo");
                tally.offset = tally.offset.min(stream.end);
            }
            tally.offset
        };
        if from > stream.end {
            bail!(
                "stream {STREAM} ends at offset {}, but it had {from} events",
                stream.end
            );
        }
        // Follow the stream, because the node that serves it may be behind the one that reported its end.
        let mut events = self.admin.events(STREAM, from, true);
        for offset in from..stream.end {
            let event = events.next().await?.filter(|event| event.offset == offset);
            let event = event.with_context(|| format!("stream {STREAM} did not deliver event {offset}"))?;
            self.tally.lock().record_event(&event.value);
        }
        Ok(())
    }

    /// Returns the stream's extent, from a linearizable read.
    async fn stream(&self) -> anyhow::Result<StreamRecord> {
        let mut streams = self.admin.streams().await?.streams.into_iter();
        let stream = streams.find(|stream| stream.name == STREAM);
        stream.with_context(|| format!("stream {STREAM} no longer exists"))
    }

    /// Returns whether the ledger is still the demo's installation, and has only the demo's modules. Other code may
    /// treat transfers in any way.
    async fn is_known_code(&self) -> anyhow::Result<bool> {
        let ledger = self.admin.app("ledger").await?;
        let is_original = ledger
            .history
            .first()
            .is_some_and(|first| first.index == self.installed);
        let mut versions = ledger.versions.iter();
        Ok(is_original && versions.all(|version| is_among(&version.code, &self.digests)))
    }

    /// Returns the number of the demo's accounts that are missing, or whose balance does not match the events. The load
    /// must have stopped.
    ///
    /// # Errors
    /// The balances cannot be compared. This is not evidence of a fault.
    pub async fn wrong_balances(&self) -> anyhow::Result<u64> {
        for _ in 0..SCAN_ATTEMPTS {
            self.check().await?;
            let (offset, balances) = {
                let tally = self.tally.lock();
                (tally.offset, tally.balances.clone())
            };
            let mut unmatched = balances.map_err(anyhow::Error::msg)?;
            let compare = |row: &Row| {
                let id = String::from_utf8_lossy(&row.key);
                let account = serde_json::from_slice::<Account>(&row.document);
                if account.is_ok_and(|account| unmatched.get(&*id) == Some(&account.balance)) {
                    unmatched.remove(&*id);
                }
                Ok(())
            };
            each_row(self.admin, "ledger", "accounts", compare).await?;
            if self.stream().await?.end == offset {
                return Ok(unmatched.len() as u64);
            }
        }
        bail!("another client is still sending transfers")
    }
}
