//! Recordings: one application's commands with their results, for testing another version of that application.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use environment::Disk;
use host::Registry;
use machine::log::codec::{Codec, Error as CodecError};
use machine::remainders::{self, Purpose};
use machine::{
    Application, Body, Caller, Catalog, Contract, Entry, FailureCode, Index, LEVEL_MAX, Machine, Manifest, Outcome,
    Output, Read, ReadError, ReadValue, Request, RequestView, RequestsBy, Row, Shape, StateRead, TABLE_FIRST,
    TRANSFORM, TableId, TimeMs, Version, record,
};
use store::format::{self, Format, RECORDING};
use store::state::{Backend, MemoryBackend, State, Write};

use super::difference_checker::DifferenceChecker;
use super::player::Player;
use super::tables::{TableCompared, compare_tables};
use super::what_if::{differing_events, emitted};
use super::{Candidate, EmittedEvent, Error, EventsDiffer, OutcomesDiffer, Replay, Source, Step};
use crate::limits::{RECORDING_BYTES_MAX, REPLAY_LOAD_ROWS};

/// One application's commands, with the rows before and after them and their results. It contains payloads and
/// documents.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recording {
    /// The application's name.
    pub application: String,
    /// Index at which the initial rows were captured.
    pub start: Index,
    pub(super) time: TimeMs,
    /// The active versions at the start and at the end.
    pub versions: (Version, Version),
    pub(super) tables: BTreeMap<String, TableId>,
    pub(super) rows: Vec<RecordedRow>,
    /// The entries that contain commands for the application.
    pub entries: Vec<RecordedEntry>,
    pub(super) rows_after: Vec<RecordedRow>,
}
record!(Recording {
    application,
    start,
    time,
    versions,
    tables,
    rows,
    entries,
    rows_after
});

/// A row in its stored form.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RecordedRow {
    pub table: TableId,
    pub key: Bytes,
    pub shape: Shape,
    pub document: Bytes,
}
record!(RecordedRow {
    table,
    key,
    shape,
    document
});

/// The commands of one entry, with their results.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordedEntry {
    /// Index of the entry.
    pub index: Index,
    /// Log time of the entry.
    pub time: TimeMs,
    /// The entry's commands. A command for another application, or a retry, is replaced by an empty placeholder.
    pub requests: Vec<Request>,
    /// The outcome of each command.
    pub outcomes: Vec<Outcome>,
    /// The application's events, in order within each stream.
    pub events: Vec<EmittedEvent>,
}
record!(RecordedEntry {
    index,
    time,
    requests,
    outcomes,
    events
});

/// File format 1, which does not include callers.
const RECORDING_1: Format = Format { number: 1, ..RECORDING };

/// The contents of a file of format 2.
struct WithCallers {
    recording: Recording,
    callers: Vec<RecordedCaller>,
}
record!(WithCallers { recording, callers });

/// The caller of one recorded command.
struct RecordedCaller {
    /// Zero-based position of the entry in the recording.
    entry: u64,
    /// Zero-based position of the command in the entry.
    position: u64,
    caller: Caller,
}
record!(RecordedCaller {
    entry,
    position,
    caller
});

impl Recording {
    /// Starts a recording at the replay's current index.
    ///
    /// # Errors
    /// Fails if the application has no active version, or if its rows exceed the size limit of a recording.
    pub fn begin(replay: &Replay, application: &str) -> Result<Recording, Error> {
        let (tables, version) = of_application(replay, application)?;
        let rows = rows_of(replay, application, &tables)?;
        Ok(Recording {
            application: application.to_owned(),
            start: replay.applied(),
            time: replay.player.machine.time(),
            versions: (version, version),
            tables,
            rows,
            entries: Vec::new(),
            rows_after: Vec::new(),
        })
    }

    /// Adds an applied entry to the recording.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn record(&mut self, step: &Step) -> Result<(), Error> {
        let requests = RequestView::all(&step.payload).map_err(Error::unreadable)?;
        let requests = requests.unwrap_or_default();
        let mut seen = BTreeSet::new();
        let of_log = requests.iter().zip(&step.replies).map(|(request, reply)| {
            let ran = reply.index == step.index && !never_ran(&reply.outcome);
            // A retry in the same entry has the same index as the original.
            let sequence = request.idempotency_key.map(|key| (key.session, key.sequence));
            let key = request
                .request_key
                .map(|key| (request.caller.as_ref().map(|caller| &caller.name), key));
            let ran = ran && ((sequence, key) == (None, None) || seen.insert((sequence, key)));
            let ours = request.application == self.application;
            (ours, (ours && ran).then(|| request.to_request()), &reply.outcome)
        });
        // Commands run by timers do not appear in the entry. They are still recorded like any other command.
        let of_timers = step.timers.iter().map(|(request, outcome)| {
            let ours = request.application == self.application;
            (ours, ours.then(|| request.clone()), outcome)
        });
        let mut entry = RecordedEntry {
            index: step.index,
            time: step.time,
            requests: Vec::with_capacity(requests.len()),
            outcomes: Vec::with_capacity(requests.len()),
            events: Vec::new(),
        };
        let mut has_ours = false;
        for (ours, request, outcome) in of_log.chain(of_timers) {
            has_ours |= ours;
            // Recordings include neither sessions nor request keys.
            let request = request.map(|request| Request {
                request_key: None,
                idempotency_key: None,
                ..request
            });
            entry.requests.push(request.unwrap_or_else(placeholder_request));
            entry.outcomes.push(outcome.clone());
        }
        if has_ours {
            let own = format!("{}.", self.application);
            // Exclude the stream of replies, because replies are already recorded as outcomes.
            let replies = machine::kafka::replies_of(&self.application);
            let events =
                emitted(&step.events).filter(|event| event.stream.starts_with(&own) && event.stream != replies);
            entry.events.extend(events);
            self.entries.push(entry);
        }
        Ok(())
    }

    /// Ends the recording at the replay's current index.
    ///
    /// # Errors
    /// See [`Recording::begin`].
    pub fn end(&mut self, replay: &Replay) -> Result<(), Error> {
        let (tables, version) = of_application(replay, &self.application)?;
        self.versions.1 = version;
        self.rows_after = rows_of(replay, &self.application, &tables)?;
        // Tables that a later version added keep their assigned ids.
        self.tables.extend(tables);
        Ok(())
    }

    /// Returns the number of recorded commands.
    #[must_use]
    pub fn commands(&self) -> usize {
        let commands = self.entries.iter().flat_map(|entry| &entry.requests);
        commands.filter(|request| !request.application.is_empty()).count()
    }

    /// Encodes the recording as a file: the magic and format number, the contents, and the CRC-32C of the preceding
    /// bytes.
    ///
    /// # Errors
    /// Fails if the file would exceed the size limit.
    pub fn to_file(&self) -> Result<Vec<u8>, Error> {
        let callers = self.callers();
        let format = if callers.is_empty() { RECORDING_1 } else { RECORDING };
        let mut bytes = format.prefix().to_vec();
        self.encode(&mut bytes);
        if !callers.is_empty() {
            callers.encode(&mut bytes);
        }
        bytes.extend_from_slice(&crc32c::crc32c(&bytes).to_le_bytes());
        check_size(bytes.len())?;
        Ok(bytes)
    }

    fn callers(&self) -> Vec<RecordedCaller> {
        let entries = (0..).zip(&self.entries);
        let requests = entries.flat_map(|(entry, recorded)| (0..).zip(&recorded.requests).map(move |it| (entry, it)));
        let called = requests.filter_map(|(entry, (position, request))| {
            Some(RecordedCaller {
                entry,
                position,
                caller: Caller::clone(request.caller.as_ref()?),
            })
        });
        called.collect()
    }

    /// Reads a recording from a file.
    ///
    /// # Errors
    /// Fails if the file is not a recording, is corrupt, has a newer format, or exceeds the size limit.
    pub fn read(disk: &(dyn Disk + 'static), path: &Path) -> Result<Recording, Error> {
        let bytes = disk
            .read_whole(path, RECORDING_BYTES_MAX)
            .map_err(|error| Error::Unreadable(format!("{}: {error}", path.display())))?;
        Recording::from_file(&bytes, path).map_err(|error| Error::from(error).of(Source::Recording))
    }

    fn from_file(bytes: &[u8], path: &Path) -> Result<Recording, format::Error> {
        let is_first = bytes.starts_with(&RECORDING_1.prefix());
        if !is_first {
            RECORDING.check(bytes, path)?;
        }
        let (content, _) = bytes
            .split_last_chunk::<4>()
            .filter(|(content, checksum)| crc32c::crc32c(content).to_le_bytes() == **checksum)
            .ok_or_else(|| RECORDING.unreadable(path, "checksum mismatch: the file was truncated or modified"))?;
        let body = content.get(Format::PREFIX_BYTES..).unwrap_or_default();
        let recording = if is_first {
            Recording::from_bytes(body)
        } else {
            WithCallers::from_bytes(body).map(WithCallers::into_recording)
        };
        let recording = recording.map_err(|error: CodecError| RECORDING.unreadable(path, error.to_string()))?;
        recording.check().map_err(|reason| RECORDING.unreadable(path, reason))?;
        Ok(recording)
    }

    /// Validates the invariants that the encoding does not enforce.
    fn check(&self) -> Result<(), String> {
        if let Some((name, id)) = self.tables.iter().find(|(_, id)| !id.is_allocatable()) {
            return Err(format!(
                "table {name} has the id {id}, which no application table can have"
            ));
        }
        let mut before = self.start;
        for entry in &self.entries {
            let index = entry.index;
            if index <= before {
                return Err(format!("entry {index} is out of order after entry {before}"));
            }
            if entry.requests.len() != entry.outcomes.len() {
                return Err(format!("entry {index} does not have exactly one outcome per command"));
            }
            before = index;
        }
        Ok(())
    }

    /// Verifies that the version can read every shape in the initial rows. Unreadable final rows, which a later version
    /// may have written, are reported as differences instead.
    fn check_shapes(&self, manifest: &Manifest, contract: &Contract) -> Result<(), String> {
        for table in &manifest.tables {
            let id = self.tables.get(&table.name);
            let mut rows = self.rows.iter().filter(|row| Some(&row.table) == id);
            let unread =
                |row: &RecordedRow| row.shape != table.shape && !table.converts_from(Some(contract), row.shape);
            if let Some(row) = rows.find(|row| unread(row)) {
                return Err(format!(
                    "table {} contains rows of shape {}, which version {} neither writes nor converts",
                    table.name, row.shape, manifest.version
                ));
            }
        }
        Ok(())
    }
}

impl WithCallers {
    fn into_recording(self) -> Recording {
        let mut recording = self.recording;
        for recorded in self.callers {
            let at = |number: u64| usize::try_from(number).unwrap_or(usize::MAX);
            let entry = recording.entries.get_mut(at(recorded.entry));
            if let Some(request) = entry.and_then(|entry| entry.requests.get_mut(at(recorded.position))) {
                request.caller = Some(Arc::new(recorded.caller));
            }
        }
        recording
    }
}

/// Rejects a recording that would be too large to read back.
fn check_size(bytes: usize) -> Result<(), Error> {
    if bytes > RECORDING_BYTES_MAX {
        return Err(Error::Unreadable(format!(
            "the recording has at least {bytes} bytes, which exceeds the limit of {RECORDING_BYTES_MAX}: record \
                 fewer entries, or start at an entry with fewer rows"
        )));
    }
    Ok(())
}

/// Returns whether the outcome shows that the command never reached the application. Retries are not detected here, but
/// by the index in their reply.
fn never_ran(outcome: &Outcome) -> bool {
    match outcome {
        Outcome::SessionExpired => true,
        Outcome::Failed(failure) => matches!(
            failure.code(),
            FailureCode::EntrySkipped
                | FailureCode::PermissionDenied
                | FailureCode::SequenceReused
                | FailureCode::Overloaded
        ),
        Outcome::Applied(_) | Outcome::Refused(_) => false,
    }
}

/// Returns a placeholder for a command that is not recorded. Positions must be preserved, because a command's position
/// seeds its random numbers.
fn placeholder_request() -> Request {
    Request {
        caller: None,
        request_key: None,
        idempotency_key: None,
        application: String::new(),
        command: String::new(),
        version: 0,
        payload: Bytes::new(),
    }
}

fn of_application(replay: &Replay, name: &str) -> Result<(BTreeMap<String, TableId>, Version), Error> {
    let index = replay.applied();
    let application = replay.catalog().applications.get(name);
    let in_force = application.and_then(|it| Some((it.tables.clone(), it.active?)));
    in_force.ok_or_else(|| {
        Error::Unreadable(format!(
            "no version of {name:?} is active at entry {index}: a recording must start after the application was \
                 activated and end before it was removed"
        ))
    })
}

fn rows_of(replay: &Replay, application: &str, tables: &BTreeMap<String, TableId>) -> Result<Vec<RecordedRow>, Error> {
    let (mut rows, mut bytes) = (Vec::new(), 0);
    for table in tables.values() {
        replay.player.state.scan(*table, &[], None, false, &mut |key, row| {
            bytes += key.len() + row.document.len();
            rows.push(RecordedRow {
                table: *table,
                key: Bytes::copy_from_slice(key),
                shape: row.shape,
                document: row.document.clone(),
            });
            bytes <= RECORDING_BYTES_MAX
        })?;
        check_size(bytes)?;
    }
    if !replay.catalog().stores(application).is_empty() {
        restore_values(replay, application, tables, &mut rows)?;
    }
    Ok(rows)
}

/// Converts the tables in which the active version reads remainders, because a recording contains only rows.
fn restore_values(
    replay: &Replay,
    application: &str,
    tables: &BTreeMap<String, TableId>,
    rows: &mut [RecordedRow],
) -> Result<(), Error> {
    let mut read = replay.player.reader()?;
    let summary = Read::Remainders {
        application: application.to_owned(),
        request: remainders::Request::Summary,
    };
    let ReadValue::Remainders(page) = read(&summary).map_err(Error::unreadable)? else {
        return Ok(());
    };
    let active = replay.catalog().active_version(application);
    for store in page.stores.iter().filter(|store| store.purpose == Purpose::Active) {
        let spec = active.and_then(|active| active.manifest.table(&store.table));
        let Some((spec, id)) = spec.zip(tables.get(&store.table)) else {
            continue;
        };
        for row in rows
            .iter_mut()
            .filter(|row| row.table == *id && row.shape != spec.shape)
        {
            let get = Read::Get {
                application: application.to_owned(),
                table: store.table.clone(),
                key: row.key.clone(),
            };
            match read(&get) {
                Ok(ReadValue::Document(Some(document))) => (row.shape, row.document) = (spec.shape, document),
                // An expired or unreadable row is recorded as it is stored.
                Ok(_) | Err(ReadError::Failed(_)) => {}
                Err(error) => return Err(Error::unreadable(error)),
            }
        }
    }
    Ok(())
}

/// A run of a recording with a candidate version.
pub struct Trial<'a> {
    recording: &'a Recording,
    player: Player,
    checker: DifferenceChecker,
    next: usize,
}

/// The result of running one entry with the candidate version.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Tried {
    /// Number of commands in the entry.
    pub commands: usize,
    /// Commands whose outcomes differ in a way that the manifest does not declare.
    pub outcomes: Vec<OutcomesDiffer>,
    /// Streams whose events differ in a way that is neither declared in the manifest nor removed by a downcast.
    pub events: Vec<EventsDiffer>,
}

impl<'a> Trial<'a> {
    /// Activates `candidate` on the recording's initial rows.
    ///
    /// # Errors
    /// Returns [`Error::Refused`] if the candidate belongs to another application, cannot read the rows, or cannot run.
    pub fn begin(recording: &'a Recording, registry: &Registry, candidate: &Candidate) -> Result<Trial<'a>, Error> {
        let manifest = &candidate.manifest;
        let refused = |reason: String| Error::Refused {
            index: recording.start,
            reason,
        };
        if manifest.application != recording.application {
            return Err(refused(format!(
                "it is a version of {}, but the recording is of {}",
                manifest.application, recording.application
            )));
        }
        recording.check_shapes(manifest, &candidate.contract).map_err(refused)?;
        let application = Application {
            active: None,
            versions: BTreeMap::new(),
            tables: recording.tables.clone(),
            reversible: None,
            history: Vec::new(),
        };
        let last_table = recording.tables.values().max();
        let catalog = Catalog {
            cluster: machine::ClusterCatalog {
                level: LEVEL_MAX,
                ..machine::ClusterCatalog::default()
            },
            applications: [(recording.application.clone(), application)].into(),
            table_next: last_table.map_or(TABLE_FIRST, |last| TableId(last.0 + 1)),
            ..Catalog::default()
        };
        let mut machine = Machine::of(catalog, recording.start, recording.time);
        machine.ignore_fuel_budgets();
        let mut player = Player::of(registry, machine, state_of(&recording.rows)?);
        // Allow clients to send internal commands, because a recording does not distinguish commands that timers ran
        // from commands that clients sent.
        let mut unrestricted = candidate.clone();
        unrestricted.contract.internal.clear();
        player.force(&unrestricted)?;
        let transform = player.machine.catalog().active_version(TRANSFORM);
        let checker = DifferenceChecker::of(registry, &candidate.contract, transform);
        Ok(Trial {
            recording,
            player,
            checker,
            next: 0,
        })
    }

    /// Runs the commands of the next entry. Returns `None` at the end of the recording.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn step(&mut self) -> Result<Option<Tried>, Error> {
        let Some(recorded) = self.recording.entries.get(self.next) else {
            return Ok(None);
        };
        self.next += 1;
        let index = recorded.index;
        self.player.machine.apply_blank(Index(index.0.saturating_sub(1)));
        let entry = Entry {
            time: recorded.time,
            body: if recorded.requests.iter().any(|request| request.caller.is_some()) {
                Body::RequestsBy(RequestsBy(recorded.requests.clone()))
            } else {
                Body::Requests(recorded.requests.clone())
            },
        };
        let (output, events) = self.player.apply(index, &entry.to_bytes())?;
        let replies = match output {
            Output::Replies(replies) => replies,
            Output::Decision(_) | Output::Void => Vec::new(),
        };
        let mut tried = Tried::default();
        let recorded_outcomes = recorded.requests.iter().zip(&recorded.outcomes);
        for (place, ((request, real), reply)) in recorded_outcomes.zip(&replies).enumerate() {
            if request.application.is_empty() {
                continue;
            }
            tried.commands += 1;
            if *real != reply.outcome {
                let differs = OutcomesDiffer {
                    index,
                    position: place,
                    application: request.application.clone(),
                    command: request.command.clone(),
                    real: real.clone(),
                    other: reply.outcome.clone(),
                };
                if !self.checker.approves_outcome(&differs)? {
                    tried.outcomes.push(differs);
                }
            }
        }
        let commands: BTreeSet<&str> = recorded.requests.iter().map(|request| &*request.command).collect();
        for differs in differing_events(index, recorded.events.iter().cloned(), emitted(&events)) {
            if !self.checker.approves_events(&differs, &commands)? {
                tried.events.push(differs);
            }
        }
        Ok(Some(tried))
    }

    /// Compares the tables with the recording's final rows. Differences that the manifest declares count as equal.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn tables(&mut self, samples_max: usize) -> Result<Vec<TableCompared>, Error> {
        let after = state_of(&self.recording.rows_after)?;

        let (index, checker) = (self.player.machine.applied(), &mut self.checker);
        compare_tables(
            &mut self.player,
            &self.recording.application,
            &after,
            &self.recording.tables,
            &[],
            samples_max,
            &mut |table, row| checker.approves_row(index, table, row),
        )
    }
}

fn state_of(rows: &[RecordedRow]) -> Result<State, Error> {
    let backend = MemoryBackend::default();
    for rows in rows.chunks(REPLAY_LOAD_ROWS) {
        let write = |row: &RecordedRow| -> Write {
            let stored = Row {
                shape: row.shape,
                document: row.document.clone(),
            };
            (row.table, row.key.clone(), Some(stored))
        };
        backend.write(rows.iter().map(write).collect())?;
    }
    Ok(State::open(Arc::new(backend), Default::default()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An encoded recording with one entry, without its prefix and checksum.
    const FORMAT_1: &str = "016105010101000001060101000000000001040000";

    fn entry(index: u64, outcomes: usize) -> RecordedEntry {
        RecordedEntry {
            index: Index(index),
            time: TimeMs(1),
            requests: vec![placeholder_request()],
            outcomes: vec![Outcome::SessionExpired; outcomes],
            events: Vec::new(),
        }
    }

    fn recording(entries: Vec<RecordedEntry>) -> Recording {
        Recording {
            application: "a".into(),
            start: Index(5),
            time: TimeMs(1),
            versions: (Version(1), Version(1)),
            tables: BTreeMap::new(),
            rows: Vec::new(),
            entries,
            rows_after: Vec::new(),
        }
    }

    #[test]
    fn format_1_encoding_is_stable() {
        let recording = recording(vec![entry(6, 1)]);
        let bytes = recording.to_file().unwrap();
        let (content, _) = bytes.split_at(bytes.len() - 4);
        let text: String = content[Format::PREFIX_BYTES..]
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect();
        assert_eq!(text, FORMAT_1);
        assert_eq!(Recording::from_file(&bytes, Path::new("x")), Ok(recording));
    }

    #[test]
    fn callers_round_trip() {
        let mut called = entry(7, 1);
        called.requests[0].caller = Some(Arc::new(Caller::named("ada")));
        let recording = recording(vec![entry(6, 1), called]);
        let bytes = recording.to_file().unwrap();
        assert_eq!(bytes[8], 2);
        assert_eq!(Recording::from_file(&bytes, Path::new("x")), Ok(recording));
    }

    #[test]
    fn inconsistent_recording_is_rejected() {
        for (entries, is_right) in [
            (vec![entry(6, 1), entry(7, 1)], true),
            (vec![entry(5, 1)], false),
            (vec![entry(7, 1), entry(7, 1)], false),
            (vec![entry(6, 0)], false),
            (vec![entry(6, 2)], false),
        ] {
            let bytes = recording(entries).to_file().unwrap();
            assert_eq!(Recording::from_file(&bytes, Path::new("x")).is_ok(), is_right);
        }
    }

    #[test]
    fn only_application_table_ids_are_accepted() {
        for (id, is_accepted) in [(16, true), (15, false), (0xffff_0000, false), (u32::MAX, false)] {
            let mut recording = recording(Vec::new());
            recording.tables.insert("t".into(), TableId(id));
            let read = Recording::from_file(&recording.to_file().unwrap(), Path::new("x"));
            assert_eq!(read.is_ok(), is_accepted, "{id}");
        }
    }

    #[test]
    fn oversized_recording_is_not_written() {
        assert!(check_size(RECORDING_BYTES_MAX).is_ok());
        let error = check_size(RECORDING_BYTES_MAX + 1).unwrap_err().to_string();
        assert!(error.contains("fewer entries"), "{error}");
    }
}
