//! Replays the steps of a tape, and hashes their results.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::state::State;
use super::tape::{Ending, FirstRow, Hash, Script, Step, call_hash, hash};
use crate::log::codec::Codec;
use crate::{
    Applications, Call, CallError, CallOutcome, ChangeId, Code, Context, Decision, Index, Machine, Manifest, Misuse,
    NodeId, Output, RehearsalPlan, Rehearser, Row, StateTxn, Stop, Trap, Trial, TrialResult, World, record,
};

/// The result of one step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Hashes {
    /// Covers the replies or the decision, the outcomes of the commands that a control entry ran, rehearsals, and the
    /// sequence of calls into applications.
    pub(super) output: Hash,
    /// Covers all rows after [`Machine::save`], which include the digest, and the entry's events.
    pub(super) state: Hash,
}
record!(Hashes { output, state });

pub(super) struct Player {
    pub(super) machine: Machine,
    pub(super) state: State,
}

impl Player {
    pub(super) fn new(first_rows: &[FirstRow]) -> Result<Player, String> {
        let mut state = State::default();
        for row in first_rows {
            let stored = Row {
                shape: row.shape,
                document: row.document.clone(),
            };
            state.put(row.table, &row.key, stored);
        }
        let machine = Machine::load(&state).map_err(|error| error.to_string())?;
        Ok(Player { machine, state })
    }

    /// Applies a step. Fails if apply stops or panics, or if an application would notice a difference.
    pub(super) fn play(&mut self, step: &Step) -> Result<Hashes, String> {
        if step.index <= self.machine.applied() {
            return Err("the entry has already been applied".to_owned());
        }
        self.machine.apply_blank(Index(step.index.0 - 1));
        let scripts = Scripts::new(&step.calls);
        let mut applications = ScriptedHost::new(&scripts);
        let mut converter = ScriptedHost::new(&scripts);
        let mut rehearser = step.rehearsed.as_ref().map(|positions| ScriptedRehearser {
            positions,
            applications: ScriptedHost::new(&scripts),
            converter: ScriptedHost::new(&scripts),
            reported: Vec::new(),
        });
        let mut world = World {
            txn: &mut self.state,
            applications: &mut applications,
            converter: &mut converter,
            rehearser: rehearser.as_mut().map(|rehearser| -> &mut dyn Rehearser { rehearser }),
            level_max: step.level_max,
        };
        let output = Stop::catch_panic(|| step.input.apply(&mut self.machine, step.index, &mut world));
        if let Some(difference) = scripts.difference.take() {
            return Err(difference);
        }
        let mut bytes = (applications.received, converter.received).to_bytes();
        if let Some(rehearser) = rehearser {
            (rehearser.applications.received, rehearser.converter.received).encode(&mut bytes);
            bytes.extend(rehearser.reported);
        }
        self.encode_output(output.map_err(|stop| stop.reason().to_owned())?, &mut bytes);
        self.machine.save(&mut self.state);
        Ok(Hashes {
            output: hash(&bytes),
            state: self.state.take_hash(),
        })
    }

    fn encode_output(&mut self, output: Output, bytes: &mut Vec<u8>) {
        match output {
            // Any reply can be stored in a session, so its text counts.
            Output::Replies(replies) => replies.encode(bytes),
            // If a reason is stored, as in the audit stream, the state's hash covers it.
            Output::Decision(Decision::Refused { code, .. }) => code.to_owned().encode(bytes),
            Output::Decision(decision) => {
                decision.encode(bytes);
                self.machine.commands_run().to_vec().encode(bytes);
            }
            Output::Void => {}
        }
        self.machine.take_trims().encode(bytes);
    }
}

/// The recorded behavior of the applications during one entry.
struct Scripts<'a> {
    /// The scripts of each call, in the recorded order.
    by_call: RefCell<BTreeMap<Hash, VecDeque<&'a Script>>>,
    difference: RefCell<Option<String>>,
}

impl<'a> Scripts<'a> {
    fn new(scripts: &'a [Script]) -> Self {
        let mut by_call: BTreeMap<_, VecDeque<_>> = BTreeMap::new();
        for script in scripts {
            by_call.entry(script.call).or_default().push_back(script);
        }
        Scripts {
            by_call: RefCell::new(by_call),
            difference: RefCell::new(None),
        }
    }

    fn next(&self, call: Hash) -> Option<&'a Script> {
        self.by_call.borrow_mut().get_mut(&call)?.pop_front()
    }

    fn differs(&self, manifest: &Manifest, call: Call<'_>, how: &str) -> CallError {
        let (Call::Apply { command: name, .. } | Call::Query { query: name, .. } | Call::Migrate { table: name, .. }) =
            call;
        let difference = format!("{name} of {} {} {how}", manifest.application, manifest.version);
        CallError::Engine(self.difference.borrow_mut().get_or_insert(difference).clone())
    }
}

/// Takes the place of a host.
struct ScriptedHost<'a> {
    scripts: &'a Scripts<'a>,
    /// The calls in order, with `None` wherever the instances were discarded. An instance retains its memory between
    /// calls, so this sequence can affect an application's results.
    received: Vec<Option<Hash>>,
}

impl<'a> ScriptedHost<'a> {
    fn new(scripts: &'a Scripts<'a>) -> Self {
        ScriptedHost {
            scripts,
            received: Vec::new(),
        }
    }
}

impl Applications for ScriptedHost<'_> {
    fn call(
        &mut self,
        manifest: &Manifest,
        _: &Code,
        call: Call<'_>,
        context: &mut dyn Context,
    ) -> Result<CallOutcome, CallError> {
        let called = call_hash(manifest, call);
        self.received.push(Some(called));
        let script = self.scripts.next(called);
        let script = script.ok_or_else(|| {
            self.scripts
                .differs(manifest, call, "receives a call that was not recorded")
        })?;
        let mut responses = Vec::new();
        let mut error = None;
        for operation in &script.operations {
            error = operation.perform(context, &mut responses).err().or(error);
        }
        if hash(&responses) != script.responses {
            return Err(self
                .scripts
                .differs(manifest, call, "receives other responses from the host"));
        }
        Ok(match script.ending.clone() {
            Ending::Done { reply } => CallOutcome::Done(reply),
            Ending::Refused { reply } => CallOutcome::Refused(reply),
            Ending::Trapped => CallOutcome::Trapped(Trap::Guest),
            Ending::Panicked { message } => CallOutcome::Trapped(Trap::Panic(message)),
            Ending::OutOfFuel => CallOutcome::Trapped(Trap::Fuel),
            Ending::TooDeep => CallOutcome::Trapped(Trap::Depth),
            Ending::Misused => CallOutcome::Trapped(error.map_or(Trap::Guest, Trap::Misuse)),
            Ending::Failed { failure } => CallOutcome::Trapped(Trap::Misuse(Misuse::Failed(failure))),
        })
    }

    fn end_entry(&mut self) {
        if self.received.last().is_some_and(Option::is_some) {
            self.received.push(None);
        }
    }
}

struct ScriptedRehearser<'a> {
    positions: &'a BTreeSet<u64>,
    applications: ScriptedHost<'a>,
    converter: ScriptedHost<'a>,
    /// The encoded reports. Nodes compare their trials, so these are pinned too.
    reported: Vec<u8>,
}

impl ScriptedRehearser<'_> {
    fn report_result(&mut self, result: TrialResult) {
        let reported = &mut self.reported;
        (result.outcome, result.rows).encode(reported);
        for (stream, key, value) in result.events {
            (stream, (key, value)).encode(reported);
        }
        let schedule = result.schedule;
        (schedule.timers, (schedule.expiries, schedule.calls)).encode(reported);
    }
}

impl Rehearser for ScriptedRehearser<'_> {
    fn open(&mut self, change: ChangeId, index: Index, nodes: &BTreeSet<NodeId>, _: &RehearsalPlan) {
        (change, (index, nodes.clone())).encode(&mut self.reported);
    }

    fn wants(&mut self, _: ChangeId, _: Index, _: Index, position: usize) -> bool {
        self.positions.contains(&(position as u64))
    }

    fn hosts(&mut self) -> (&mut dyn Applications, &mut dyn Applications) {
        (&mut self.applications, &mut self.converter)
    }

    fn tried(&mut self, trial: Trial<'_>) {
        ((trial.change, trial.position as u64), trial.wordless).encode(&mut self.reported);
        self.report_result(trial.real);
        self.report_result(trial.new);
        for lossy in trial.lossy {
            ((lossy.table, lossy.key), lossy.wrote).encode(&mut self.reported);
            match lossy.reads {
                Ok(document) => document.encode(&mut self.reported),
                Err(failure) => failure.encode(&mut self.reported),
            }
        }
    }

    fn failed(&mut self, change: ChangeId, _: &Stop) {
        change.encode(&mut self.reported);
    }

    fn end_entry(&mut self) {
        self.applications.end_entry();
        self.converter.end_entry();
    }
}
