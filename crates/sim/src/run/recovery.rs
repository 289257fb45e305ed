//! Recoveries that lose acknowledged entries, and a client that opens sessions before and after such recoveries.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use client::{Client, Options};

use super::Run;
use super::members::{RECOVERY_MAX, recover_from};
use crate::fleet::{FIRST, start_client_machine};
use crate::script::NodeSelector;
use crate::world::{Host, Rng};

/// The machine of the client that opens sessions.
const OPENER: Host = Host(85);
/// The pause between two sessions.
const OPENER_PAUSE: Duration = Duration::from_millis(50);
/// The deadline of one request. It is short so that the client soon finds the recovered node.
const OPENER_DEADLINE: Duration = Duration::from_secs(2);

impl Run {
    /// Starts a client that opens sessions until the run ends, and reports their ids to the oracle.
    pub(super) fn open_sessions(&mut self) -> Option<()> {
        let incarnation = start_client_machine(&self.world, &self.network, &Rng::new(1, "sessions"), OPENER);
        let options = Options::new(self.addresses.clone()).named("sessions");
        let client = Client::connect(incarnation.environment.clone(), options.deadline(OPENER_DEADLINE)).ok()?;
        let (environment, shared) = (incarnation.environment.clone(), Arc::clone(&self.shared));
        let issued = Arc::clone(&self.sessions);
        incarnation.environment.spawn("sessions", async move {
            while !shared.stop.load(Ordering::Relaxed) {
                if let Ok(session) = client.open_session().await {
                    issued.lock().record(session, shared.world.now());
                    shared.history.lock().acknowledged += 1;
                }
                environment.sleep(OPENER_PAUSE).await;
            }
        });
        self.clients.push(incarnation);
        Some(())
    }

    /// Stops every node, recovers from the founder alone, and replaces the other nodes with empty ones.
    ///
    /// The oracles for transfers and registers do not tolerate lost commands, so a script that recovers from a lagging
    /// founder must not have ledger clients.
    pub(super) fn recover_founder(&mut self) -> Option<()> {
        let all = self.numbers();
        all.iter().for_each(|number| self.fleet.kill(*number));
        self.to_start.clear();
        let done = self.run_as_operator(RECOVERY_MAX, recover_from(self.data_directories(&[FIRST]), true));
        tracing::info!("recovered from the founder: {done:?}");
        let is_recovered = matches!(done, Ok(Some(Ok(()))));
        if is_recovered {
            // Discard the cluster's observations, because new entries will reuse the indexes of the lost ones.
            self.watches.remove(&FIRST);
            self.durability.forget_commit(FIRST);
            for number in all.iter().filter(|number| **number != FIRST) {
                self.wipe(NodeSelector::Node(*number));
            }
        }
        all.iter().for_each(|number| self.fleet.start(*number));
        is_recovered.then_some(())
    }
}
