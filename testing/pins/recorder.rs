//! Records the [tape](super::tape) of every state machine, if the environment names a directory.
//!
//! A tape's file has the rows of the first state, followed by the steps. Its directory is named after the thread, which
//! the test harness names after the test.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;

use super::tape::{Ending, FirstRow, Input, Operation, Response, Script, Step, call_hash, hash};
use crate::log::codec::Codec;
use crate::state::system::{RESERVED_FROM_LEVEL_5, TABLE_FIRST};
use crate::{
    Applications, Call, CallError, CallOutcome, ChangeId, Code, CommandRun, Context, Index, Level, Machine, Manifest,
    Misuse, NODE_TABLE, NodeId, Output, Pair, RehearsalPlan, Rehearser, SkipEntry, StateRead, Stop, TableId, TimeMs,
    Trap, Trial, World,
};

/// The environment variable that names the directory for tapes.
pub(crate) const DIRECTORY: &str = "SEACHANGE_RECORD_PINS";

#[derive(Debug)]
pub(crate) struct Recorder(Option<Recording>);

#[derive(Debug)]
pub(crate) struct Recording {
    directory: PathBuf,
    first_rows: Vec<FirstRow>,
    /// Created with the first step, because many machines are only read.
    file: Option<File>,
}

impl Default for Recorder {
    fn default() -> Recorder {
        std::env::var_os(DIRECTORY).map_or(Recorder(None), |directory| Recorder::to(directory.into()))
    }
}

impl Recorder {
    pub(crate) fn to(directory: PathBuf) -> Recorder {
        Recorder(Some(Recording {
            directory,
            first_rows: Vec::new(),
            file: None,
        }))
    }

    /// Disables the recorder until the caller has recorded an entry.
    pub(crate) fn take(&mut self) -> Option<Recording> {
        self.0.take()
    }

    /// Records the state that a machine was loaded from. `table_next` is the first id that no application table has.
    pub(crate) fn loaded(&mut self, rows: &dyn StateRead, table_next: TableId) {
        let Some(recording) = &mut self.0 else { return };
        let reserved = RESERVED_FROM_LEVEL_5.start.0..RESERVED_FROM_LEVEL_5.end.0;
        let tables = (0..table_next.max(TABLE_FIRST).0).chain(reserved).map(TableId);
        for table in tables.filter(|table| *table != NODE_TABLE) {
            let scanned = rows.scan(table, b"", None, false, &mut |key, row| {
                recording.first_rows.push(FirstRow {
                    table,
                    key: Bytes::copy_from_slice(key),
                    shape: row.shape,
                    document: row.document.clone(),
                });
                true
            });
            if scanned.is_err() {
                self.0 = None;
                return;
            }
        }
    }

    pub(crate) fn members(&mut self, index: Index, voters: &BTreeSet<NodeId>, learners: &BTreeSet<NodeId>) {
        let Some(recording) = &mut self.0 else { return };
        recording.write(&Step {
            index,
            input: Input::Members {
                voters: voters.clone(),
                learners: learners.clone(),
            },
            level_max: Level(0),
            calls: Vec::new(),
            rehearsed: None,
        });
    }
}

impl Recording {
    /// Applies and records an entry. A park changes nothing and is omitted. Any other stop ends the tape.
    pub(crate) fn entry(
        mut self,
        machine: &mut Machine,
        index: Index,
        payload: &[u8],
        skipped: Option<(Index, &SkipEntry)>,
        world: &mut World<'_>,
    ) -> Result<Output, Stop> {
        let payload = Bytes::copy_from_slice(payload);
        let input = match skipped {
            Some((by, skip)) => Input::Skipped {
                payload,
                by,
                skip: skip.clone(),
            },
            None => Input::Entry { payload },
        };
        let calls = RefCell::new(Vec::new());
        let mut rehearser = world.rehearser.as_deref_mut().map(|rehearser| RecordedRehearser {
            rehearser,
            calls: &calls,
            positions: BTreeSet::new(),
        });
        let result = input.apply(
            machine,
            index,
            &mut World {
                txn: &mut *world.txn,
                applications: &mut RecordedHost::new(world.applications, &calls),
                converter: &mut RecordedHost::new(world.converter, &calls),
                rehearser: rehearser.as_mut().map(|rehearser| -> &mut dyn Rehearser { rehearser }),
                level_max: world.level_max,
            },
        );
        if result.is_ok() {
            self.write(&Step {
                index,
                input,
                level_max: world.level_max,
                rehearsed: rehearser.map(|rehearser| rehearser.positions),
                calls: calls.take(),
            });
        }
        if matches!(result, Ok(_) | Err(Stop::Park(_))) {
            machine.recorder = Recorder(Some(self));
        }
        result
    }

    fn write(&mut self, step: &Step) {
        static TAPES: AtomicU64 = AtomicU64::new(0);
        let file = self.file.get_or_insert_with(|| {
            let directory = self.directory.join(std::thread::current().name().unwrap_or("unnamed"));
            fs::create_dir_all(&directory).expect("the directory for tapes should be writable");
            let name = format!("{}-{:06}", std::process::id(), TAPES.fetch_add(1, Ordering::Relaxed));
            let mut file = File::create(directory.join(name)).expect("the tape should be created");
            let first_rows = std::mem::take(&mut self.first_rows).to_bytes();
            file.write_all(&first_rows).expect("the tape should be written");
            file
        });
        file.write_all(&step.to_bytes()).expect("the tape should be written");
    }
}

struct RecordedHost<'a> {
    host: &'a mut dyn Applications,
    calls: &'a RefCell<Vec<Script>>,
}

impl<'a> RecordedHost<'a> {
    fn new(host: &'a mut dyn Applications, calls: &'a RefCell<Vec<Script>>) -> Self {
        RecordedHost { host, calls }
    }
}

impl Applications for RecordedHost<'_> {
    fn fuel_charged(&self) -> u64 {
        self.host.fuel_charged()
    }

    fn call(
        &mut self,
        manifest: &Manifest,
        code: &Code,
        call: Call<'_>,
        context: &mut dyn Context,
    ) -> Result<CallOutcome, CallError> {
        let mut recorded = RecordedContext(RefCell::new(Operations {
            context,
            operations: Vec::new(),
            responses: Vec::new(),
            error: None,
        }));
        let outcome = self.host.call(manifest, code, call, &mut recorded)?;
        let recorded = recorded.0.into_inner();
        let ending = match outcome.clone() {
            CallOutcome::Done(reply) => Ending::Done { reply },
            CallOutcome::Refused(reply) => Ending::Refused { reply },
            CallOutcome::Trapped(Trap::Guest) => Ending::Trapped,
            CallOutcome::Trapped(Trap::Panic(message)) => Ending::Panicked { message },
            CallOutcome::Trapped(Trap::Fuel) => Ending::OutOfFuel,
            CallOutcome::Trapped(Trap::Depth) => Ending::TooDeep,
            CallOutcome::Trapped(Trap::Misuse(misuse)) if recorded.error.as_ref() == Some(&misuse) => Ending::Misused,
            CallOutcome::Trapped(Trap::Misuse(Misuse::Failed(failure))) => Ending::Failed { failure },
            CallOutcome::Trapped(Trap::Stop(_) | Trap::Misuse(Misuse::Stop(_))) => return Ok(outcome),
        };
        self.calls.borrow_mut().push(Script {
            call: call_hash(manifest, call),
            operations: recorded.operations,
            responses: hash(&recorded.responses),
            ending,
        });
        Ok(outcome)
    }

    fn ready(&mut self, manifest: &Manifest, code: &Code) -> Result<(), CallError> {
        self.host.ready(manifest, code)
    }

    fn begin_command(&mut self) {
        self.host.begin_command();
    }

    fn end_command(&mut self, run: CommandRun<'_>) {
        self.host.end_command(run);
    }

    fn end_entry(&mut self) {
        self.host.end_entry();
    }
}

struct Operations<'a> {
    context: &'a mut dyn Context,
    operations: Vec<Operation>,
    responses: Vec<u8>,
    error: Option<Misuse>,
}

struct RecordedContext<'a>(RefCell<Operations<'a>>);

impl RecordedContext<'_> {
    fn perform(&self, operation: Operation) -> Result<Response, Misuse> {
        let recorded = &mut *self.0.borrow_mut();
        let result = operation.perform(recorded.context, &mut recorded.responses);
        recorded.operations.push(operation);
        result.inspect_err(|error| recorded.error = Some(error.clone()))
    }

    fn number(&self, operation: Operation) -> u64 {
        self.perform(operation).unwrap_or_default().number
    }
}

impl Context for RecordedContext<'_> {
    fn get(&mut self, table: &str, key: &[u8]) -> Result<Option<Bytes>, Misuse> {
        let operation = Operation::Get {
            table: table.to_owned(),
            key: Bytes::copy_from_slice(key),
        };
        Ok(self.perform(operation)?.document)
    }

    fn put(&mut self, table: &str, key: &[u8], document: &[u8]) -> Result<(), Misuse> {
        let operation = Operation::Put {
            table: table.to_owned(),
            key: Bytes::copy_from_slice(key),
            document: Bytes::copy_from_slice(document),
        };
        self.perform(operation).map(drop)
    }

    fn delete(&mut self, table: &str, key: &[u8]) -> Result<(), Misuse> {
        let operation = Operation::Delete {
            table: table.to_owned(),
            key: Bytes::copy_from_slice(key),
        };
        self.perform(operation).map(drop)
    }

    fn scan(
        &mut self,
        table: &str,
        start: &[u8],
        end: Option<&[u8]>,
        limit: usize,
        reverse: bool,
    ) -> Result<Vec<Pair>, Misuse> {
        let operation = Operation::Scan {
            table: table.to_owned(),
            start: Bytes::copy_from_slice(start),
            end: end.map(Bytes::copy_from_slice),
            limit: limit as u64,
            reverse,
        };
        Ok(self.perform(operation)?.pairs)
    }

    fn emit(&mut self, stream: &str, key: Option<&[u8]>, value: &[u8]) -> Result<(), Misuse> {
        let operation = Operation::Emit {
            stream: stream.to_owned(),
            key: key.map(Bytes::copy_from_slice),
            value: Bytes::copy_from_slice(value),
        };
        self.perform(operation).map(drop)
    }

    fn time(&self) -> TimeMs {
        TimeMs(self.number(Operation::Time))
    }

    fn index(&self) -> Index {
        Index(self.number(Operation::Index))
    }

    fn log_index(&self) -> Index {
        self.0.borrow().context.log_index()
    }

    fn random(&mut self) -> u64 {
        self.number(Operation::Random)
    }

    fn keyed_random(&mut self) -> u64 {
        self.number(Operation::KeyedRandom)
    }
}

struct RecordedRehearser<'a> {
    rehearser: &'a mut dyn Rehearser,
    calls: &'a RefCell<Vec<Script>>,
    positions: BTreeSet<u64>,
}

impl Rehearser for RecordedRehearser<'_> {
    fn open(&mut self, change: ChangeId, index: Index, nodes: &BTreeSet<NodeId>, plan: &RehearsalPlan) {
        self.rehearser.open(change, index, nodes, plan);
    }

    fn wants(&mut self, change: ChangeId, window: Index, index: Index, position: usize) -> bool {
        let is_wanted = self.rehearser.wants(change, window, index, position);
        self.positions.extend(is_wanted.then_some(position as u64));
        is_wanted
    }

    fn hosts(&mut self) -> (&mut dyn Applications, &mut dyn Applications) {
        // The wrappers borrow from `self.rehearser`, so `self` cannot own them.
        let (applications, converter) = self.rehearser.hosts();
        (
            Box::leak(Box::new(RecordedHost::new(applications, self.calls))),
            Box::leak(Box::new(RecordedHost::new(converter, self.calls))),
        )
    }

    fn tried(&mut self, trial: Trial<'_>) {
        self.rehearser.tried(trial);
    }

    fn failed(&mut self, change: ChangeId, stop: &Stop) {
        self.rehearser.failed(change, stop);
    }

    fn end_entry(&mut self) {
        self.rehearser.end_entry();
    }
}
