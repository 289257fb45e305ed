//! Starts the script's workloads, and brings them to an end after the faults.

use super::Run;
use crate::oracles::watch::Finding;
use crate::script::Script;

impl Run {
    pub(super) fn start_workloads(&mut self, _script: &Script) -> Result<(), Finding> {
        self.workloads.check()
    }

    pub(super) fn finish_workloads(&mut self) -> Result<(), Finding> {
        self.workloads.check()
    }
}
