//! Checks that an offline replay of a node's log, using only the node's files, reproduces the state of the running
//! node, and that the indexes in that state equal their recomputation from the rows.

use std::sync::Arc;

use environment::Environment;
use host::Registry;
use machine::{Catalog, Feature, Index, LEVEL_MAX, StateDigest};
use node::replay::{Archive, Replay};

use super::Run;
use crate::fleet::{Machine, Number, data};
use crate::oracles::watch::Finding;
use crate::world::{Nanos, SECOND};

/// The time limit for a node to stop on request.
const STOP_MAX: Nanos = 60 * SECOND;
/// The oracle's name.
const ORACLE: &str = "replay equals production";

/// The state of a node before it was stopped.
struct NodeState {
    applied: Index,
    digest: StateDigest,
    catalog: Arc<Catalog>,
}

impl Run {
    /// Stops one serving node, and replays its data directory up to its applied index.
    pub(super) fn check_replay(&mut self) -> Result<(), Finding> {
        let Some((number, expected, environment)) = self.pick_serving_node() else {
            return Ok(());
        };
        self.fleet.request_stop(number);
        let is_gone = |run: &Run| run.fleet.machine(number).is_none_or(|it| it.incarnation.is_none());
        if !self.until(STOP_MAX, is_gone)? {
            return Err(("liveness", format!("node {number} did not stop when asked to")));
        }
        let registry = Registry::new(self.fleet.native.clone());
        let replay = replay(environment, &registry, &expected);
        let replay = replay.map_err(|what| (ORACLE, format!("node {number}: {what}")))?;
        // Earlier levels remove a row from its indexes if a command changes only its expiry time.
        if self.fleet.first_level < Feature::HiddenExpiredRows.level() {
            return Ok(());
        }
        let differences = replay.index_differences();
        match differences.unwrap_or_else(|error| vec![error.to_string()]).first() {
            Some(what) => Err(("indexes equal their recomputation", format!("node {number}: {what}"))),
            None => Ok(()),
        }
    }

    /// Picks a serving node. The choice depends on the simulated time, so it varies between runs.
    fn pick_serving_node(&self) -> Option<(Number, NodeState, Environment)> {
        // Skip nodes that have had disk faults, because their files may contain undetected corruption.
        let is_valid = |machine: &&Machine| !self.excused.contains(&machine.number);
        let serving = self.fleet.machines.iter().filter(is_valid).filter_map(|machine| {
            let cluster = machine.cluster()?;
            let mut environment = machine.incarnation.as_ref()?.environment.clone();
            environment.disk = machine.offline_disk();
            let (catalog, status) = (cluster.catalog(), cluster.status());
            // This binary cannot replay a log at a level that the node only pretends to support.
            if status.level > LEVEL_MAX {
                return None;
            }
            let expected = NodeState {
                applied: status.digest_index,
                digest: status.digest,
                catalog,
            };
            Some((machine.number, expected, environment))
        });
        let mut serving: Vec<_> = serving.collect();
        let count = serving.len() as u64;
        let chosen = self.world.now().checked_rem(count)?;
        Some(serving.swap_remove(usize::try_from(chosen).ok()?))
    }
}

fn replay(environment: Environment, registry: &Registry, expected: &NodeState) -> Result<Replay, String> {
    let failed = |error: node::replay::Error| error.to_string();
    let archive = Archive::open(&environment, &data(), None).map_err(failed)?;
    let mut replay = archive.replay(registry, None, Some(expected.applied)).map_err(failed)?;
    while replay.step().map_err(failed)?.is_some() {}
    if (replay.applied(), replay.digest()) != (expected.applied, expected.digest) {
        return Err(format!(
            "replay produced digest {} at entry {}, but the node had digest {} at entry {}",
            replay.digest(),
            replay.applied(),
            expected.digest,
            expected.applied
        ));
    }
    if **replay.catalog() != *expected.catalog {
        return Err(format!(
            "replay produced a different catalog at entry {} than the node had",
            expected.applied
        ));
    }
    Ok(replay)
}
