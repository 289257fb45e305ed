//! The order of the stages that follow the last write.

use bytes::Bytes;

use super::WritePath;
use super::commit::PendingWrites;
use super::stages::Stage;
use crate::{CallOutcome, Misuse, Stop, Trap};

impl WritePath<'_> {
    /// Runs the cause's stages. Returns the reply with which the writes are refused, if they are. After a refusal or an
    /// error, the writes must not be committed.
    #[inline]
    pub(crate) fn finish(&mut self) -> Result<Option<Bytes>, Misuse> {
        let stages = self.stages;
        if self.is_idle() {
            return Ok(None);
        }
        if stages.has(Stage::IndexBudget) {
            self.update_indexes_within_budget()?;
        } else if stages.has(Stage::Indexes) {
            self.indexes
                .update_indexes(&mut self.buffer, &mut self.remainders, &mut self.checks)?;
        }
        if let Some(moving) = self.buffer.tables.moving().filter(|_| stages.has(Stage::Moves)) {
            let moved = self.moves().propagate_moves(moving)?;
            self.resolve_duplicates(moving)?;
            self.moves().complete_moves(moving, &moved)?;
        }
        if stages.has(Stage::Steps) {
            self.steps().propagate_steps()?;
        }
        if stages.has(Stage::Displacement) {
            self.displace_duplicates()?;
        }
        if stages.has(Stage::Readability) {
            self.checks.check_copies(&mut self.buffer, &mut self.remainders)?;
        }
        debug_assert!(
            !stages.has(Stage::Indexes) || !self.buffer.has_unindexed_rows(),
            "every stage indexes its own writes"
        );
        if stages.has(Stage::Uniqueness) {
            return self.indexes.refusal(&self.buffer);
        }
        Ok(None)
    }

    /// Returns whether no stage has work, as after most commands, which write only tables that no feature observes.
    #[inline]
    pub(super) fn is_idle(&self) -> bool {
        !self.buffer.has_changed_rows()
            && self.step_changes.is_empty()
            && self.steps.is_idle()
            && self.moves.is_idle()
            && self.indexes.is_idle()
            && self.checks.is_idle()
    }

    /// Updates the indexes as part of the application's own writes. An index scan does this before it reads.
    pub(super) fn update_indexes_within_budget(&mut self) -> Result<(), Misuse> {
        loop {
            let conflicts =
                self.indexes
                    .index_writes(&mut self.buffer, &mut self.remainders, &mut self.checks, true)?;
            if conflicts.is_empty() || !self.writer().delete_expired_duplicates(conflicts)? {
                return Ok(());
            }
        }
    }

    /// Finishes the writes of a successful call. Replaces `outcome` if a stage fails or refuses them.
    #[inline]
    pub(crate) fn finish_call(&mut self, outcome: &mut CallOutcome) {
        if matches!(outcome, CallOutcome::Done(_)) {
            match self.finish() {
                Ok(None) => {}
                Ok(Some(reason)) => *outcome = CallOutcome::Refused(reason),
                Err(misuse) => *outcome = CallOutcome::Trapped(Trap::Misuse(misuse)),
            }
        }
    }

    /// Finishes the writes of a cause that no stage refuses, and returns them.
    pub(crate) fn finish_batch(mut self) -> Result<PendingWrites, Stop> {
        let refusal = self.finish().map_err(unexpected_failure)?;
        debug_assert!(refusal.is_none(), "a batch does not check uniqueness");
        Ok(self.take_writes())
    }
}

/// Converts the error of a batch, which records the rows that fail instead of failing itself.
pub(crate) fn unexpected_failure(misuse: Misuse) -> Stop {
    match misuse {
        Misuse::Stop(stop) => stop,
        Misuse::Failed(failure) => Stop::Fault(failure.message()),
    }
}
