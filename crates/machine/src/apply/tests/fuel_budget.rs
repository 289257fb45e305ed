//! Tests of the fuel budget of an application in one entry.

use super::request_keys::keyed;
use super::*;
use crate::limits::ENTRY_FUEL_BUDGET;

/// Sends commands with distinct keys in one entry, and returns the number that have run.
fn run_entry(run: &mut Run, keys: std::ops::Range<u32>) -> usize {
    let requests = keys.map(|key| keyed(&key.to_string(), &format!("k{key} v")));
    match run.entry(Body::RequestsBy(RequestsBy(requests.collect()))) {
        Ok(Output::Replies(replies)) => replies.len(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn commands_beyond_budget_are_deferred() {
    let half = ENTRY_FUEL_BUDGET / 2;
    for (level, fuel, expected) in [(Level(4), half, 5), (LEVEL_MAX, half, 2), (LEVEL_MAX, half - 1, 3)] {
        let mut run = Run::with_notes_at(level, &[]);
        run.notes.fuel_per_call = fuel;
        assert_eq!(run_entry(&mut run, 0..5), expected);
        assert_eq!(run.machine.streams()["notes.log"].0, expected as u64);
    }
}

#[test]
fn entries_are_deferred_until_resumed() {
    let mut run = Run::with_notes_at(LEVEL_MAX, &[]);
    run.notes.fuel_per_call = ENTRY_FUEL_BUDGET;
    assert_eq!(run_entry(&mut run, 0..1), 1);
    assert_eq!(run_entry(&mut run, 1..3), 1);
    assert_eq!(run_entry(&mut run, 3..4), 0);
    let catalog = run.machine.catalog();
    assert_eq!(Catalog::from_bytes(&catalog.to_bytes()).as_ref(), Ok(&**catalog));
    run.control(Body::ResumeCommands);
    run.notes.fuel_per_call = 1;
    // The keys do not remember the deferral.
    assert_eq!(run_entry(&mut run, 2..4), 2);
    assert_eq!(run.machine.streams()["notes.log"].0, 4);
}

#[test]
fn replay_follows_the_recorded_deferral() {
    for (original, candidate, expected) in [(ENTRY_FUEL_BUDGET, 1, 1), (1, ENTRY_FUEL_BUDGET, 3)] {
        let [mut real, mut fork] = [(); 2].map(|()| Run::with_notes_at(LEVEL_MAX, &[]));
        (real.notes.fuel_per_call, fork.notes.fuel_per_call) = (original, candidate);
        real.machine.entry_fuel.recorded = Some(Default::default());
        assert_eq!(run_entry(&mut real, 0..3), expected);
        fork.machine.entry_fuel.forced = real.machine.entry_fuel.recorded.take();
        assert_eq!(run_entry(&mut fork, 0..3), expected);
    }
}

mod kafka {
    use super::super::kafka::keyed;
    use super::*;
    use crate::kafka::{Code, Operation, OperationResult, Request, Sequenced};

    const RECORDS: [&str; 3] = ["put=a 1", "put=a 2", "put=a 3"];

    /// Returns a cluster in which one command uses the whole budget.
    fn expensive(level: Level) -> Run {
        let mut run = Run::with_notes_at(level, &[]);
        run.notes.fuel_per_call = ENTRY_FUEL_BUDGET;
        run
    }

    fn batch(producer: u64, records: &[&str]) -> Operation {
        let (epoch, first) = (0, 0);
        keyed("notes.commands.in", Some(Sequenced { producer, epoch, first }), records)
    }

    fn continuation(done: u32, records: &[&str]) -> Operation {
        let produce = batch(1, records).batch().unwrap().clone();
        Operation::ContinueCommands { produce, done }
    }

    /// Applies an entry, and returns the result of its last operation and the number of commands that it has deferred.
    fn apply<const N: usize>(run: &mut Run, operations: [Operation; N]) -> (OperationResult, u32) {
        let requests = operations.map(|operation| Request {
            caller: None,
            operation,
        });
        match run.control(Body::Kafka(requests.into())) {
            Decision::Completed(mut results) => (results.remove(N - 1), 0),
            Decision::Deferred { mut results, left } => (results.remove(N - 1), left[&(N as u32 - 1)]),
            other => panic!("{other:?}"),
        }
    }

    fn resumed(run: &mut Run, operation: Operation) -> (OperationResult, u32) {
        apply(run, [Operation::ResumeCommands, operation])
    }

    fn replies(run: &Run) -> u64 {
        run.machine.streams()["notes.commands.out"].0
    }

    #[test]
    fn deferred_batch_continues_in_order() {
        let mut run = expensive(LEVEL_MAX);
        assert_eq!(apply(&mut run, [batch(1, &RECORDS)]), (Ok(0), 2));
        assert_eq!(apply(&mut run, [batch(2, &RECORDS)]).1, 3);
        assert_eq!(run_entry(&mut run, 0..1), 1, "requests have their own deferral");
        assert_eq!(resumed(&mut run, continuation(1, &RECORDS[1..])), (Ok(0), 1));
        assert_eq!(resumed(&mut run, continuation(2, &RECORDS[2..])), (Ok(0), 0));
        assert_eq!(apply(&mut run, [batch(1, &RECORDS)]), (Ok(0), 0));
        assert_eq!(replies(&run), 3);
    }

    #[test]
    fn retry_skips_commands_that_have_run() {
        let mut run = expensive(LEVEL_MAX);
        assert_eq!(apply(&mut run, [batch(1, &RECORDS)]), (Ok(0), 2));
        assert_eq!(resumed(&mut run, batch(1, &RECORDS)), (Ok(0), 1));
        assert_eq!(resumed(&mut run, batch(2, &RECORDS[..1])), (Ok(2), 0));
        assert_eq!(apply(&mut run, [batch(1, &RECORDS)]), (Ok(u64::MAX), 0));
        assert_eq!(replies(&run), 4);
    }

    #[test]
    fn continuation_leaves_no_gap() {
        let mut run = expensive(LEVEL_MAX);
        assert_eq!(apply(&mut run, [batch(1, &RECORDS)]), (Ok(0), 2));
        let (result, _) = resumed(&mut run, continuation(2, &RECORDS[2..]));
        assert_eq!(result.unwrap_err().code, Code::OUT_OF_ORDER_SEQUENCE_NUMBER);
    }

    #[test]
    fn unknown_command_of_started_batch_fails_alone() {
        let mut run = expensive(LEVEL_MAX);
        assert_eq!(apply(&mut run, [batch(1, &RECORDS)]), (Ok(0), 2));
        assert_eq!(resumed(&mut run, continuation(1, &["gone=a", "put=a 3"])), (Ok(0), 0));
        assert_eq!(replies(&run), 3);
    }

    #[test]
    fn batch_is_atomic_during_a_migration() {
        use crate::migration::model::journal::{ControlJournal, JournalStep};
        let mut run = expensive(LEVEL_MAX);
        let (application, cluster) = ("notes".into(), crate::ClusterId(7));
        let step = JournalStep::AddReader { cluster };
        run.control(Body::ControlJournal(ControlJournal { application, step }));
        assert_eq!(apply(&mut run, [batch(1, &RECORDS), batch(2, &RECORDS)]).1, 3);
        assert_eq!(replies(&run), 3);
    }

    #[test]
    fn batch_is_atomic_below_level_5() {
        let mut run = expensive(Level(4));
        assert_eq!(apply(&mut run, [batch(1, &RECORDS[..2])]), (Ok(0), 0));
        let (result, _) = apply(&mut run, [batch(1, &RECORDS)]);
        assert_eq!(result.unwrap_err().code, Code::OUT_OF_ORDER_SEQUENCE_NUMBER);
    }
}
