//! The one path by which commands, expiry, imports and backfills write an application's rows.
//!
//! A writer creates a [`WritePath`] for its [`WriteCause`], and buffers its writes in it. [`WritePath::finish`] then runs
//! the stages, and `Machine::commit` stores the result. `stages.rs` declares the stages of each cause.

pub(crate) mod commit;
mod discards;
mod duplicates;
mod finish;
mod rows;
mod scans;
mod stages;

use self::stages::Stages;
use crate::command::buffer::RowBuffer;
use crate::command::calls::Calls;
use crate::command::checks::Checks;
use crate::command::expiry::RowExpiry;
use crate::command::indexes::IndexUpdates;
use crate::command::move_groups::{GroupChanges, MoveGroups};
use crate::command::moves::{MoveState, Moves};
use crate::command::remainders::Remainders;
use crate::command::row_writer::RowWriter;
use crate::command::step_changes::StepChanges;
use crate::command::steps::{StepState, Steps};
use crate::command::tables::Tables;
use crate::command::timers::Timers;
use crate::{Applications, Index, StateRead, TimeMs};

pub(crate) use finish::unexpected_failure;
pub(crate) use stages::{WriteCause, WriteOrigin};

/// A row buffer, and the state of each feature that derives work from its writes.
pub(crate) struct WritePath<'a> {
    pub(crate) buffer: RowBuffer<'a>,
    pub(crate) remainders: Remainders,
    pub(crate) checks: Checks,
    pub(crate) indexes: IndexUpdates,
    pub(super) expiry: RowExpiry,
    pub(super) group_changes: GroupChanges,
    timers: Timers,
    pub(super) calls: Calls<'a>,
    step_changes: StepChanges,
    moves: MoveState,
    steps: StepState,
    stages: Stages,
}

impl<'a> WritePath<'a> {
    /// Creates a path that accepts writes. `time` is the log time.
    #[inline]
    pub(crate) fn new(
        origin: &WriteOrigin<'_>,
        tables: &'a Tables<'a>,
        state: &'a dyn StateRead,
        converter: &'a mut dyn Applications,
        time: TimeMs,
    ) -> Self {
        let mut path = WritePath::read_only(tables, state, converter, time, origin.index);
        path.buffer.allow_writes();
        path.stages = origin.cause.stages(tables.catalog);
        path
    }

    /// Creates a path that reads rows as a command would, and rejects writes.
    #[inline]
    pub(crate) fn read_only(
        tables: &'a Tables<'a>,
        state: &'a dyn StateRead,
        converter: &'a mut dyn Applications,
        time: TimeMs,
        index: Index,
    ) -> Self {
        WritePath {
            buffer: RowBuffer::new(tables, state, converter, time, index),
            remainders: Remainders::default(),
            checks: Checks::default(),
            indexes: IndexUpdates::default(),
            expiry: RowExpiry::default(),
            group_changes: GroupChanges::default(),
            timers: Timers::default(),
            calls: Calls::default(),
            step_changes: StepChanges::default(),
            moves: MoveState::default(),
            steps: StepState::default(),
            stages: Stages::NONE,
        }
    }

    #[inline]
    pub(super) fn writer(&mut self) -> RowWriter<'_, 'a> {
        RowWriter {
            buffer: &mut self.buffer,
            timers: &mut self.timers,
            expiry: &mut self.expiry,
            remainders: &mut self.remainders,
            group_changes: &mut self.group_changes,
            step_changes: &mut self.step_changes,
        }
    }

    pub(crate) fn groups(&mut self) -> MoveGroups<'_, 'a> {
        MoveGroups::new(
            &mut self.buffer,
            &mut self.timers,
            &self.expiry,
            &mut self.remainders,
            &mut self.group_changes,
        )
    }

    pub(crate) fn moves(&mut self) -> Moves<'_, 'a> {
        let writer = RowWriter {
            buffer: &mut self.buffer,
            timers: &mut self.timers,
            expiry: &mut self.expiry,
            remainders: &mut self.remainders,
            group_changes: &mut self.group_changes,
            step_changes: &mut self.step_changes,
        };
        Moves::new(&mut self.moves, writer, &mut self.checks, &mut self.indexes)
    }

    pub(crate) fn steps(&mut self) -> Steps<'_, 'a> {
        let writer = RowWriter {
            buffer: &mut self.buffer,
            timers: &mut self.timers,
            expiry: &mut self.expiry,
            remainders: &mut self.remainders,
            group_changes: &mut self.group_changes,
            step_changes: &mut self.step_changes,
        };
        Steps::new(&mut self.steps, writer, &mut self.checks, &mut self.indexes)
    }
}
