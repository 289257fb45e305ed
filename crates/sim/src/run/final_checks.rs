//! The end of a run. The faults stop, and the cluster must recover within a time limit and pass the final consistency
//! checks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use client::wire::EventRecord;
use machine::{Cluster, Consistency, Event, Index, NodeId, Offset, ReadError, ReadValue, TimeMs, name_of, row_key};

use super::Run;
use super::feed_check::scan_all;
use crate::fleet::{FIRST, Machine, Number};
use crate::oracles::ending;
use crate::oracles::watch::{Finding, Watch};
use crate::reader::TRANSFERS;
use crate::world::{Nanos, SECOND};

/// The time that the cluster has after the faults to serve all clients again and converge.
pub(super) const SETTLE_MAX: Nanos = 120 * SECOND;
/// The time limit for a change to advance once its next step is due.
const CHANGE_MAX: Nanos = 10 * SECOND;
/// The maximum number of bytes read from a stream at once.
const PAGE_BYTES: usize = 1 << 20;

impl Run {
    /// Clears all faults, waits until the cluster has recovered, and runs the final checks.
    pub(super) fn settle_and_check(&mut self) -> Result<(), Finding> {
        self.faults_ended = true;
        self.triggers.cancel();
        self.heal();
        self.network.reset_half_open();
        self.conclude_standbys()?;
        if self.workloads.is_combined() {
            return self.conclude_combined();
        }
        let before = self.shared.history.lock().acknowledged;
        let wanted = before + 3 * self.clients.len().min(4) as u64;
        let served = self.until(SETTLE_MAX, |run| run.shared.history.lock().acknowledged >= wanted)?;
        if !served {
            let count = self.shared.history.lock().acknowledged - before;
            let nodes = self.describe_nodes();
            let what = format!("only {count} commands were acknowledged after the faults: {nodes}");
            return Err(("liveness", what));
        }
        self.shared.stop.store(true, Ordering::Relaxed);
        let ended = self.until(SETTLE_MAX, |run| Arc::strong_count(&run.shared) == 1)?;
        if !ended {
            return Err(("liveness", "a client is still waiting for a response".to_owned()));
        }
        self.finish_workloads()?;
        self.await_agreement()?;
        self.check_ending()
    }

    pub(super) fn await_agreement(&mut self) -> Result<(), Finding> {
        if self.until(SETTLE_MAX, Run::agrees)? {
            return Ok(());
        }
        Err(("liveness", format!("the nodes do not agree: {}", self.describe_nodes())))
    }

    /// Returns whether every running node is serving, and has the same state as the other nodes of its cluster.
    pub(super) fn agrees(&self) -> bool {
        let mut founders = self.fleet.founders();
        founders.retain(|founder| self.fleet.machine(*founder).is_some_and(|it| !it.is_destroyed));
        founders.into_iter().all(|founder| self.agrees_in(founder))
    }

    fn agrees_in(&self, founder: Number) -> bool {
        let machines = self.fleet.of_cluster(founder);
        let running = machines.filter(|machine| machine.incarnation.is_some());
        let mut seen = Vec::new();
        for machine in running {
            let Some(status) = machine.status().filter(|_| has_one_membership(machine)) else {
                return false;
            };
            seen.push(status);
        }
        let Some(first) = seen.first() else { return false };
        first.applied >= self.committed(founder)
            && seen.iter().all(|status| {
                status.parked.is_none()
                    && (status.applied, status.digest) == (first.applied, first.digest)
                    && status.digest_index == status.applied
            })
    }

    /// Returns the highest index that any node of a cluster has reported as committed.
    pub(super) fn committed(&self, founder: Number) -> Index {
        self.watches.get(&founder).map(Watch::committed).unwrap_or_default()
    }

    /// Returns a human-readable summary of every node's state.
    pub(super) fn describe_nodes(&self) -> String {
        let of = |machine: &crate::fleet::Machine| match machine.status() {
            Some(status) => format!(
                "node {} is {:?} in term {}, applied {} of {}, leader {:?}{}",
                machine.number,
                status.role,
                status.term,
                status.applied,
                status.last,
                status.leader.map(|leader| leader.0),
                status
                    .parked
                    .map(|reason| format!(", parked: {reason}"))
                    .unwrap_or_default()
            ),
            None => format!(
                "node {} is not serving ({})",
                machine.number,
                machine.reason_not_serving()
            ),
        };
        let all: Vec<String> = self.fleet.machines.iter().map(of).collect();
        all.join("; ")
    }

    fn check_ending(&mut self) -> Result<(), Finding> {
        self.check_clusters()?;
        // The migrations may have appended entries during the previous check.
        self.await_agreement()?;
        // This comes first, so that the streams are then read from the bucket.
        self.show_tiering()?;
        let mut streams = BTreeMap::new();
        for number in self.members() {
            let (start, events) = self.read_stream(number)?;
            ending::check_dense(number, start, &events)?;
            streams.insert(number, (start, events));
        }
        ending::check_streams(&streams)?;
        // Reading the streams may have revealed corruption, so wait for its repair.
        self.await_agreement()?;
        // A step that is due may not have been taken yet, so retry once.
        if self.check_changes().is_err() {
            self.advance(self.world.now() + CHANGE_MAX)?;
            self.check_changes()?;
        }
        self.check_indexes()?;
        self.check_copy()?;
        let (start, events) = streams.into_values().next().unwrap_or_default();
        let all = self.with_trimmed_events(start, events)?;
        self.check_history(&all)?;
        self.check_backup()?;
        self.check_replay()
    }

    /// Checks that the consumer has read the whole stream correctly. Returns all events, including the trimmed ones
    /// that only the consumer still has.
    fn with_trimmed_events(&mut self, start: Offset, events: Vec<Event>) -> Result<Vec<Event>, Finding> {
        let end = start.0 + events.len() as u64;
        if !self.until(SETTLE_MAX, |run| run.consumed.lock().events.len() as u64 >= end)? {
            let read = self.consumed.lock().events.len();
            return Err(("liveness", format!("the consumer has read {read} of {end} events")));
        }
        let read = self.consumed.lock().events.iter().map(as_stored).collect();
        ending::check_consumed(read, start, &events)
    }

    /// Reads all events from a node. A node that detects corruption only now must repair itself and then return them.
    fn read_stream(&mut self, number: Number) -> Result<(Offset, Vec<Event>), Finding> {
        let end = self.world.now() + SETTLE_MAX;
        let mut last_error = "it has not converged with the other nodes".to_owned();
        while self.world.now() < end {
            // The node may have just restarted from a snapshot, and may not have all events yet.
            self.until(SETTLE_MAX, Run::agrees)?;
            if let Some(cluster) = self.fleet.machine(number).and_then(Machine::cluster) {
                match self.run_as_operator(SETTLE_MAX, whole_stream(cluster))? {
                    Some(Ok(events)) => return Ok(events),
                    Some(Err(error)) => last_error = error.to_string(),
                    None => last_error = "it does not respond".to_owned(),
                }
            }
            self.advance(self.world.now() + SECOND)?;
        }
        Err(("readable streams", format!("node {number}: {last_error}")))
    }

    fn check_changes(&mut self) -> Result<(), Finding> {
        let operator = match self.serving() {
            Some(FIRST) | None => &self.operator,
            Some(_) => &self.second_operator,
        };
        let admin = operator.admin().clone();
        match self.run_as_operator(SETTLE_MAX, async move { admin.changes().await })? {
            Some(Ok(list)) => ending::check_changes(&list.changes),
            Some(Err(error)) => Err(("liveness", format!("cannot list the changes: {error}"))),
            None => Err(("liveness", "listing the changes timed out".to_owned())),
        }
    }

    /// Checks that each of the ledger's indexes contains every row exactly once.
    fn check_indexes(&mut self) -> Result<(), Finding> {
        let Some(cluster) = self.any_cluster() else {
            return Ok(());
        };
        let catalog = cluster.catalog();
        let version = catalog.active_version("ledger").map(|version| version.manifest.version);
        let contract = version.and_then(|version| catalog.contract("ledger", version));
        let declared = contract.into_iter().flat_map(|contract| &contract.indexes);
        let names: Vec<String> = declared.map(|index| name_of(&index.table, &index.name)).collect();
        if names.is_empty() {
            return Ok(());
        }
        let rows = self.keys(&cluster, "accounts")?;
        for name in names {
            let positions = self.keys(&cluster, &name)?;
            let mut listed: Vec<Bytes> = positions.iter().map(|it| it.slice_ref(row_key(it))).collect();
            listed.sort();
            if listed != rows {
                let (listed, rows) = (listed.len(), rows.len());
                let what = format!("{name} differs from its table: it has {listed} rows, and the table has {rows}");
                return Err(("indexes have all rows", what));
            }
        }
        Ok(())
    }

    /// Reads the keys of a ledger table or index from a node.
    fn keys(&mut self, cluster: &Arc<dyn Cluster>, name: &str) -> Result<Vec<Bytes>, Finding> {
        let (cluster, read) = (cluster.clone(), scan_all("ledger", name));
        match self.run_as_operator(SETTLE_MAX, async move { cluster.read(read, Consistency::Stale).await })? {
            Some(Ok(response)) => match response.value {
                ReadValue::Pairs { pairs, .. } => Ok(pairs.into_iter().map(|(key, _)| key).collect()),
                other => Err(("indexes have all rows", format!("{name}: {other:?}"))),
            },
            Some(Err(error)) => Err(("indexes have all rows", format!("{name}: {error}"))),
            None => Err(("liveness", format!("{name} could not be read"))),
        }
    }

    fn check_history(&self, events: &[Event]) -> Result<(), Finding> {
        let history = self.shared.history.lock();
        ending::check_transfers(&history, events)?;
        ending::check_sums(&history)?;
        ending::check_registers(&history)
    }

    /// Returns any serving node of the cluster that serves the clients.
    pub(super) fn any_cluster(&self) -> Option<Arc<dyn Cluster>> {
        let founder = self.serving().unwrap_or(FIRST);
        self.fleet.of_cluster(founder).find_map(Machine::cluster)
    }

    /// Returns the numbers of the serving cluster's nodes, except those that were removed.
    fn members(&self) -> Vec<Number> {
        let serving = self.fleet.of_cluster(self.serving().unwrap_or(FIRST));
        let numbers = serving.map(|machine| machine.number);
        numbers.filter(|number| !self.removed.contains(number)).collect()
    }

    /// Returns the numbers of all nodes.
    pub(super) fn numbers(&self) -> Vec<Number> {
        self.fleet.machines.iter().map(|machine| machine.number).collect()
    }
}

/// Returns whether the catalog's members match the Raft configuration. In etcd, two such records of the membership have
/// diverged (etcd #13196, #19557 and #20793).
fn has_one_membership(machine: &Machine) -> bool {
    let Some(cluster) = machine.cluster() else {
        return false;
    };
    let (status, catalog) = (cluster.status(), cluster.catalog());
    let with_vote = |votes: bool| -> BTreeSet<NodeId> {
        let members = status.members.iter().filter(|member| member.voter == votes);
        members.map(|member| member.node).collect()
    };
    let registered: BTreeSet<NodeId> = catalog.cluster.nodes.keys().copied().collect();
    let same = (with_vote(true), with_vote(false)) == (catalog.voters.clone(), catalog.learners.clone());
    same && registered == &catalog.voters | &catalog.learners
}

fn as_stored(event: &EventRecord) -> Event {
    Event {
        offset: Offset(event.offset),
        time: TimeMs(event.time_ms),
        key: event.key.clone(),
        value: event.value.clone(),
        version: event.version,
    }
}

/// Reads the whole stream, and returns its start offset and its events.
async fn whole_stream(cluster: Arc<dyn Cluster>) -> Result<(Offset, Vec<Event>), ReadError> {
    let mut start = Offset(0);
    let mut all: Vec<Event> = Vec::new();
    loop {
        let from = all.last().map_or(start, |last| Offset(last.offset.0 + 1));
        let page = match cluster.events(TRANSFERS.to_owned(), from, PAGE_BYTES, None).await {
            Err(ReadError::EventsTrimmed { start: first, .. }) if all.is_empty() && first > start => {
                start = first;
                continue;
            }
            page => page?,
        };
        if page.events.is_empty() {
            return Ok((start, all));
        }
        all.extend(page.events);
    }
}
