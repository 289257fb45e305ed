//! The applier's host, which records each command's outcome, execution time and log lines.

use std::sync::Arc;

use environment::Instant;
use host::Host;
use machine::{Applications, Call, CallError, CallOutcome, Code, CommandRun, Context, Manifest};

use crate::metrics::Metrics;
use crate::metrics::commands::Timing;
use crate::metrics::slow_commands::SLOW_RUN;

/// The number of commands at the start of an entry that are always timed.
const TIMED_PER_ENTRY: u32 = 16;
/// One in this many later commands is timed, because reading the clock would slow the fastest commands. It
/// is prime, so that it rarely matches the period of a client's commands.
const TIMED_ONE_IN: u32 = 17;

pub struct ObservedHost {
    host: Host,
    metrics: Arc<Metrics>,
    entry_commands: u32,
    /// The number of commands since the last sampled one, excluding those that are always timed.
    untimed: u32,
    /// The start of the running command and its [`Timing::weight`], if it is timed.
    started: Option<(Instant, u32)>,
    is_running: bool,
    /// The host's charged fuel when the running command began.
    fuel_before: u64,
}

impl ObservedHost {
    pub fn new(host: Host, metrics: Arc<Metrics>) -> ObservedHost {
        ObservedHost {
            host,
            metrics,
            entry_commands: 0,
            untimed: 0,
            started: None,
            is_running: false,
            fuel_before: 0,
        }
    }

    pub fn total_fuel_spent(&self) -> u64 {
        self.host.total_fuel_spent()
    }

    fn next_weight(&mut self) -> Option<u32> {
        if self.entry_commands < TIMED_PER_ENTRY {
            self.entry_commands += 1;
            return Some(1);
        }
        self.untimed = (self.untimed + 1) % TIMED_ONE_IN;
        (self.untimed == 0).then_some(TIMED_ONE_IN)
    }
}

impl Applications for ObservedHost {
    fn call(
        &mut self,
        manifest: &Manifest,
        code: &Code,
        call: Call<'_>,
        context: &mut dyn Context,
    ) -> Result<CallOutcome, CallError> {
        let outcome = self.host.call(manifest, code, call, context);
        if !self.is_running {
            // The lines of a trial under the previous version must not be attributed to the next command.
            self.host.take_command_lines();
        }
        outcome
    }

    fn ready(&mut self, manifest: &Manifest, code: &Code) -> Result<(), CallError> {
        self.host.ready(manifest, code)
    }

    fn fuel_charged(&self) -> u64 {
        self.host.fuel_charged()
    }

    fn begin_command(&mut self) {
        self.is_running = true;
        self.fuel_before = self.fuel_charged();
        self.started = self.next_weight().map(|weight| (self.metrics.clock.now(), weight));
    }

    fn end_command(&mut self, run: CommandRun<'_>) {
        let has_run = std::mem::take(&mut self.is_running);
        let fuel = if has_run {
            self.fuel_charged().wrapping_sub(self.fuel_before)
        } else {
            0
        };
        let timing = self.started.take().map(|(started, weight)| Timing {
            took: self.metrics.clock.now() - started,
            weight,
        });
        if let Some(Timing { took, weight }) = timing.filter(|timing| timing.took >= SLOW_RUN) {
            let now = self.metrics.clock.now();
            self.metrics
                .slow_commands
                .record(&run.manifest.application, run.command, took * weight, now);
        }
        self.metrics
            .commands
            .record(run, fuel, timing, &self.host.take_command_lines());
    }

    fn end_entry(&mut self) {
        self.entry_commands = 0;
        self.host.end_entry();
    }
}
