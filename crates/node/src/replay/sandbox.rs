//! A cluster of one node in memory, without Raft, in which `app test` runs real upgrades and reverts.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use host::{Host, Registry, transform};
use machine::limits::{MODULE_CHUNK_BYTES, SCAN_ROWS_MAX};
use machine::log::codec::Codec;
use machine::{
    Applications, BlockerKind, Body, Call, CallError, CallOutcome, ChangeId, ChangeStep, ClusterId, Code, Context,
    Contract, Decision, Digest, Entry, Genesis, Index, LEVEL_MAX, Machine, Manifest, ModuleChunk, NodeId, NodeReady,
    Outcome, Output, PlanApplication, PlanWithSafeguards, Read, ReadValue, Readiness, RegisterNode, Request,
    Safeguards, Step, TRANSFORM, TimeMs, Trap, World, remainders,
};
use store::EntryTxn;
use store::state::{MemoryBackend, State};

use super::Candidate;

const NODE: NodeId = NodeId(1);
/// The command that every version gains in the sandbox. It stores a row as the version's own code would.
const PUT: &str = "seachange-test-put";
const BATCH_ROWS: u64 = 200;

/// A table, a key, and a document or `None` for a deletion.
pub type SandboxWrite = (String, Bytes, Option<Bytes>);

/// The reason why a command has had no effect.
#[derive(Debug, PartialEq, Eq)]
pub struct Rejection {
    /// Whether a row could not be converted, as opposed to a limit or a unique index.
    pub is_conversion: bool,
    pub reason: String,
}

/// Runs [`PUT`], and passes every other call to the real engine.
struct Writer {
    host: Host,
    rows: Vec<SandboxWrite>,
    /// The message of the application's last panic, which the replicated state omits for a conversion.
    panic: Option<String>,
}

impl Writer {
    fn new(registry: &Registry) -> Writer {
        Writer {
            host: registry.host(),
            rows: Vec::new(),
            panic: None,
        }
    }
}

impl Applications for Writer {
    fn call(
        &mut self,
        manifest: &Manifest,
        code: &Code,
        call: Call<'_>,
        context: &mut dyn Context,
    ) -> Result<CallOutcome, CallError> {
        if !matches!(call, Call::Apply { command: PUT, .. }) {
            let outcome = self.host.call(manifest, code, call, context);
            if let Ok(CallOutcome::Trapped(Trap::Panic(message))) = &outcome {
                self.panic = Some(message.clone());
            }
            return outcome;
        }
        let written = self.rows.iter().try_for_each(|(table, key, document)| match document {
            Some(document) => context.put(table, key, document),
            None => context.delete(table, key),
        });
        Ok(match written {
            Ok(()) => CallOutcome::Done(Bytes::new()),
            Err(misuse) => CallOutcome::Trapped(Trap::Misuse(misuse)),
        })
    }

    fn end_entry(&mut self) {
        self.host.end_entry();
    }
}

/// The production state machine with one application. Each error is a message for the application's author.
pub struct Sandbox {
    registry: Registry,
    machine: Machine,
    state: State,
    writer: Writer,
    converter: Writer,
    application: String,
}

impl Sandbox {
    /// Installs a version.
    ///
    /// # Errors
    /// Fails if a cluster would reject it.
    pub fn new(registry: &Registry, version: &Candidate) -> Result<Sandbox, String> {
        let mut sandbox = Sandbox {
            registry: registry.clone(),
            machine: Machine::default(),
            state: State::open(Arc::new(MemoryBackend::default()), Default::default()),
            writer: Writer::new(registry),
            converter: Writer::new(registry),
            application: version.manifest.application.clone(),
        };
        sandbox
            .machine
            .apply_members(Index(1), [NODE].into(), Default::default());
        let founder = RegisterNode {
            nonce: 1,
            name: "test".to_owned(),
            peer_address: "localhost:1".to_owned(),
            http_address: "localhost:2".to_owned(),
            level_max: LEVEL_MAX,
            binary: env!("CARGO_PKG_VERSION").to_owned(),
        };
        sandbox.apply(Body::Genesis(Genesis {
            cluster: ClusterId(1),
            level: LEVEL_MAX,
            founder,
        }))?;
        sandbox.upgrade(version)?;
        Ok(sandbox)
    }

    fn apply(&mut self, body: Body) -> Result<Output, String> {
        let index = self.machine.applied().next();
        let mut world = World {
            txn: &mut EntryTxn::new(&mut self.state),
            applications: &mut self.writer,
            converter: &mut self.converter,
            rehearser: None,
            level_max: LEVEL_MAX,
        };
        match self.machine.apply(
            index,
            &Entry {
                time: TimeMs(index.0),
                body,
            }
            .to_bytes(),
            &mut world,
        ) {
            Ok(Output::Decision(Decision::Refused { reason, .. })) => Err(machine::translate(&reason).to_string()),
            result => result.map_err(|stop| stop.reason().to_owned()),
        }
    }

    fn step(&mut self, change: ChangeId, step: Step) -> Result<(), String> {
        self.apply(Body::ChangeStep(ChangeStep {
            change,
            step,
            reason: String::new(),
        }))
        .map(drop)
    }

    fn finish_background_work(&mut self) -> Result<(), String> {
        loop {
            let (catalog, name) = (self.machine.catalog(), &self.application);
            let body = (machine::next_move(catalog, name, BATCH_ROWS).map(Body::FillTable))
                .or_else(|| machine::next_fill(catalog, name, BATCH_ROWS).map(Body::FillIndex))
                .or_else(|| machine::next_batch(catalog, name, BATCH_ROWS).map(Body::ConvertRows));
            let Some(body) = body else { return Ok(()) };
            self.apply(body)?;
        }
    }

    fn plan(&mut self, version: &Candidate) -> Result<ChangeId, String> {
        let (mut manifest, mut contract, code) =
            (version.manifest.clone(), version.contract.clone(), version.code.clone());
        manifest.commands.push(machine::manifest::CommandSpec {
            name: PUT.to_owned(),
            versions: vec![1],
        });
        contract.endpoints.clear();
        if !self.registry.is_ready(&code, &manifest) {
            self.registry
                .prepare(&manifest, &code, version.module.as_deref())
                .map_err(|it| it.to_string())?;
        }
        if let (Code::Wasm { module, .. }, Some(bytes)) = (&code, &version.module) {
            for (position, chunk) in bytes.chunks(MODULE_CHUNK_BYTES).enumerate() {
                let (bytes_total, at) = (bytes.len() as u64, (position * MODULE_CHUNK_BYTES) as u64);
                self.apply(Body::ModuleChunk(ModuleChunk {
                    module: *module,
                    bytes_total,
                    at,
                    bytes: Bytes::copy_from_slice(chunk),
                }))?;
            }
        }
        let is_upgrade = self.machine.catalog().active_version(&manifest.application).is_some();
        let safeguards = Safeguards {
            contract: (!contract.is_empty()).then(|| Box::new(contract)),
            allow_breaking: is_upgrade.then(|| "the test has no clients".to_owned()),
            ..Safeguards::default()
        };
        self.apply(Body::PlanWithSafeguards(PlanWithSafeguards {
            plan: PlanApplication {
                manifest,
                code,
                finalize: false,
            },
            safeguards,
        }))?;
        Ok(ChangeId(self.machine.applied().0))
    }

    /// Upgrades to a version, and approves the rows that its steps remove.
    ///
    /// # Errors
    /// Fails if a cluster would reject the plan, or if anything else blocks the switch.
    pub fn upgrade(&mut self, version: &Candidate) -> Result<ChangeId, String> {
        if version.contract.programs().next().is_some() && self.machine.catalog().active_version(TRANSFORM).is_none() {
            self.upgrade(&Candidate {
                manifest: transform::manifest(),
                contract: Contract::default(),
                code: transform::code(),
                module: Some(transform::MODULE.to_vec()),
            })?;
        }
        let change = self.plan(version)?;
        let readiness = Readiness::Ready {
            instrumented: Digest([0; 32]),
        };
        self.apply(Body::NodeReady(NodeReady {
            node: NODE,
            change,
            readiness,
        }))?;
        self.finish_background_work()?;
        let blockers = machine::change::report(self.machine.catalog(), change, self.machine.time()).blockers;
        let is_removal =
            |kind: &BlockerKind| matches!(kind, BlockerKind::Step { pending } if pending.status.failed == 0);
        if let Some(blocker) = blockers.iter().find(|it| !is_removal(&it.kind)) {
            // The alternate form omits the remedies, which apply only to a cluster.
            let problem = machine::translate(&format!("{:#}", blocker.kind)).to_string();
            return Err(match self.converter.panic.take() {
                Some(panic) => format!("{problem}. The last error: {panic}"),
                None => problem,
            });
        }
        // Removals and popular rows need separate approvals.
        let counts: [fn(&machine::StepStatus) -> u64; 2] = [|it| it.removing, |it| it.popular];
        for count in counts {
            if blockers
                .iter()
                .any(|it| matches!(&it.kind, BlockerKind::Step { pending } if count(&pending.status) > 0))
            {
                self.step(change, Step::Approve)?;
            }
        }
        self.step(change, Step::Switch)?;
        Ok(change)
    }

    /// Reverts an upgrade, and converts the rows back.
    ///
    /// # Errors
    /// Fails if the revert would need an approval.
    pub fn revert(&mut self, change: ChangeId) -> Result<(), String> {
        self.step(change, Step::Revert)?;
        self.finish_background_work()
    }

    /// Makes an upgrade permanent, and converts the remaining rows.
    ///
    /// # Errors
    /// Fails if the state machine has stopped.
    pub fn finalize(&mut self, change: ChangeId) -> Result<(), String> {
        self.step(change, Step::Finalize)?;
        self.finish_background_work()
    }

    /// Returns the warnings about shapes and steps that a dry run of the upgrade has.
    #[must_use]
    pub fn layout_warnings(&self, version: &Candidate) -> Vec<String> {
        let plan = PlanApplication {
            manifest: version.manifest.clone(),
            code: version.code.clone(),
            finalize: false,
        };
        let safeguards = Safeguards {
            contract: Some(Box::new(version.contract.clone())),
            ..Safeguards::default()
        };
        let checks = machine::change::preview(self.machine.catalog(), &plan, &safeguards).checks;
        checks
            .into_iter()
            .filter(|it| it.name == "layouts")
            .map(|it| it.what)
            .collect()
    }

    /// Writes rows in one command of the active version.
    ///
    /// # Errors
    /// Fails if the state machine has stopped.
    pub fn write(&mut self, rows: &[SandboxWrite]) -> Result<Option<Rejection>, String> {
        self.writer.rows = rows.to_vec();
        let request = Request {
            caller: None,
            request_key: None,
            idempotency_key: None,
            application: self.application.clone(),
            command: PUT.to_owned(),
            version: 1,
            payload: Bytes::new(),
        };
        let Output::Replies(mut replies) = self.apply(Body::Requests(vec![request]))? else {
            return Err("a write has no reply".to_owned());
        };
        match replies.pop().map(|it| it.outcome) {
            Some(Outcome::Applied(_)) => Ok(None),
            Some(Outcome::Failed(failure)) => Ok(Some(Rejection {
                is_conversion: failure.code() == machine::FailureCode::MigrationFailed,
                reason: failure.message(),
            })),
            Some(Outcome::Refused(reason)) => Ok(Some(Rejection {
                is_conversion: false,
                reason: String::from_utf8_lossy(&reason).into_owned(),
            })),
            other => Err(format!("a write has the outcome {other:?}")),
        }
    }

    fn read(&mut self, read: &Read) -> Result<ReadValue, String> {
        self.machine
            .read(read, &self.state, &mut self.writer, &mut self.converter)
            .map_err(|it| it.to_string())
    }

    /// Returns the keys and documents of a table, as the active version reads them.
    ///
    /// # Errors
    /// Fails if a row cannot be converted.
    pub fn rows(&mut self, table: &str) -> Result<Vec<(Bytes, Bytes)>, String> {
        let mut rows: Vec<(Bytes, Bytes)> = Vec::new();
        loop {
            let start = rows
                .last()
                .map(|(key, _)| [key, &[0][..]].concat().into())
                .unwrap_or_default();
            let scan = Read::Scan {
                application: self.application.clone(),
                table: table.to_owned(),
                start,
                end: None,
                limit: SCAN_ROWS_MAX,
                reverse: false,
            };
            let ReadValue::Pairs { pairs, more } = self.read(&scan)? else {
                return Err("a scan has no rows".to_owned());
            };
            rows.extend(pairs);
            if !more {
                return Ok(rows);
            }
        }
    }

    /// Counts, by JSON pointer, the values of an old table that finalizing the open upgrade would discard. Each count has
    /// the key of the first row.
    ///
    /// # Errors
    /// Fails if the state machine has stopped.
    pub fn discards(&mut self, table: &str) -> Result<BTreeMap<String, (u64, Bytes)>, String> {
        let (mut counts, mut next) = (BTreeMap::new(), Some(Bytes::new()));
        while let Some(after) = next.take() {
            let request = remainders::Request::Dropped {
                table: table.to_owned(),
                after,
                limit: SCAN_ROWS_MAX,
            };
            if let ReadValue::Remainders(page) = self.read(&Read::Remainders {
                application: self.application.clone(),
                request,
            })? {
                page.values
                    .into_iter()
                    .for_each(|it| counts.entry(it.pointer).or_insert((0, it.key)).0 += 1);
                next = page.next;
            }
        }
        Ok(counts)
    }
}
