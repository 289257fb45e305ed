//! Tests that reverts lose nothing, with an application whose conversions each test defines.

mod checks;
mod cluster_revert;
mod clusters;
mod cutover;
mod discards;
mod history;
mod imported_rows;
mod layouts;
mod moved_schemas;
mod moves;
mod old_clients;
mod parts;
mod precopy;
mod property;
mod releases;
mod relinking;
mod rescans;
mod schedules;
mod schemas;
mod shapes;
mod steps;
mod transfer;

use std::rc::Rc;

use serde_json::{Value, json};

use super::*;
use crate::remainders::{Page, PurgeRemainders, Purpose};

/// Converts a document on behalf of a version, from one shape to another. `None` is a trap.
type Migrate = Rc<dyn Fn(u32, (u16, u16), Value) -> Option<Value>>;
/// Runs the named query or jq program of a move.
type Program = Rc<dyn Fn(&str, Value) -> Value>;

/// An application whose command is a list of writes, each `[table, key, document]`. A null document deletes the row.
#[derive(Clone)]
struct Scripted {
    migrate: Migrate,
    program: Program,
    /// The version whose commands trap.
    broken: Option<Version>,
    /// The versions whose code a node would have.
    available: BTreeSet<Version>,
}

impl Applications for Scripted {
    fn call(
        &mut self,
        manifest: &Manifest,
        _: &Code,
        call: Call<'_>,
        context: &mut dyn Context,
    ) -> Result<CallOutcome, CallError> {
        if let (TRANSFORM, Call::Query { payload, .. }) = (manifest.application.as_str(), &call) {
            let length = u32::from_le_bytes(payload[..4].try_into().unwrap()) as usize;
            let (program, input) = std::str::from_utf8(&payload[4..]).unwrap().split_at(length);
            let output = (self.program)(program, parse(input.as_bytes()));
            return Ok(CallOutcome::Done(output.to_string().into()));
        }
        assert!(self.available.contains(&manifest.version), "the version is retired");
        let output = match call {
            Call::Apply { .. } if self.broken == Some(manifest.version) => None,
            // The result of a call.
            Call::Apply {
                command: "trap",
                payload,
                ..
            } => {
                let stored = context.put("log", b"call", parse(payload)["context"].to_string().as_bytes());
                stored.ok().map(|()| Value::Null)
            }
            Call::Query { payload, .. } if payload.windows(12).any(|it| it == b"is_oversized") => {
                let failure = crate::Failure::new(crate::FailureCode::TooLarge, "");
                return Ok(CallOutcome::Trapped(Trap::Misuse(Misuse::Failed(failure))));
            }
            Call::Query { query, payload } if query.starts_with("20") => {
                history::functions::run(query, &parse(payload), context)
            }
            Call::Migrate { table, document, .. } if table.contains('/') => {
                Some(history::functions::migrate(table, &parse(document)))
            }
            Call::Apply { payload, .. } => {
                for (table, key, document) in serde_json::from_slice::<Vec<(String, String, Value)>>(payload).unwrap() {
                    let written = match document {
                        Value::Null => context.delete(&table, key.as_bytes()),
                        document => context.put(&table, key.as_bytes(), document.to_string().as_bytes()),
                    };
                    if let Err(misuse) = written {
                        return Ok(CallOutcome::Trapped(Trap::Misuse(misuse)));
                    }
                }
                Some(Value::Null)
            }
            Call::Query { query, payload } if query.contains('/') => {
                steps::functions::run(query, &parse(payload), context)
            }
            Call::Query { query, payload } => Some((self.program)(query, parse(payload))),
            Call::Migrate { from, to, document, .. } => {
                (self.migrate)(manifest.version.0, (from.0, to.0), parse(document))
            }
        };
        Ok(output.map_or(CallOutcome::Trapped(Trap::Guest), |it| {
            CallOutcome::Done(it.to_string().into())
        }))
    }

    fn end_entry(&mut self) {}
}

fn parse(document: &[u8]) -> Value {
    serde_json::from_slice(document).unwrap()
}

fn requests(commands: &[Value]) -> Body {
    let request = |writes: &Value| Request {
        caller: None,
        request_key: None,
        idempotency_key: None,
        application: "notes".into(),
        command: "put".into(),
        version: 1,
        payload: writes.to_string().into(),
    };
    Body::Requests(commands.iter().map(request).collect())
}

fn table(name: &str, shape: u16, converts: &[u16]) -> TableSpec {
    TableSpec {
        name: name.into(),
        shape: Shape(shape),
        converts: converts.iter().copied().map(Shape).collect(),
    }
}

/// Returns one direction of a move. An empty name omits that program.
fn programs(key: &str, document: &str) -> Direction {
    let [key, document] =
        [key, document].map(|name| (!name.is_empty()).then(|| MoveProgram::Query { name: name.into() }));
    Direction { key, document }
}

fn table_move(from: &str, to: &str, forward: Direction, back: Direction) -> TableMove {
    let (from, to, since) = (from.into(), to.into(), Version(0));
    TableMove {
        from,
        to,
        since,
        forward,
        back,
    }
}

/// The declarations of a version.
#[derive(Clone, Default)]
struct Layout {
    tables: Vec<TableSpec>,
    contract: Contract,
    replace: bool,
    finalize: bool,
    skip_scan: bool,
    allow_breaking: bool,
    rehearse: bool,
}

impl Layout {
    fn replacing(&self) -> Layout {
        Layout {
            replace: true,
            ..self.clone()
        }
    }

    fn new(tables: &[TableSpec], moves: &[TableMove]) -> Layout {
        let mut layout = Layout::default();
        (layout.tables, layout.contract.moves) = (tables.to_vec(), moves.to_vec());
        layout
    }
}

/// A machine that runs [`Scripted`] as the application `notes`.
struct Shop {
    run: Run,
    code: Scripted,
    version: u32,
    change: ChangeId,
}

impl Shop {
    fn new(level: Level, tables: &[TableSpec], migrate: Migrate, program: Program) -> Shop {
        Shop::installing(level, &Layout::new(tables, &[]), migrate, program)
    }

    fn installing(level: Level, layout: &Layout, migrate: Migrate, program: Program) -> Shop {
        let (broken, available) = (None, BTreeSet::new());
        let mut shop = Shop {
            run: Run::at(level),
            code: Scripted {
                migrate,
                program,
                broken,
                available,
            },
            version: 0,
            change: ChangeId(0),
        };
        shop.upgrade(layout);
        shop
    }

    fn catalog(&self) -> &Catalog {
        self.run.machine.catalog()
    }

    fn code(&self) -> Scripted {
        let available = self.catalog().needed().map(|it| it.manifest.version).collect();
        Scripted {
            available,
            ..self.code.clone()
        }
    }

    fn apply(&mut self, body: Body) -> Output {
        self.apply_beside(body, None)
    }

    fn apply_beside(&mut self, body: Body, rehearser: Option<&mut dyn Rehearser>) -> Output {
        self.run.time += 1;
        let entry = Entry {
            time: TimeMs(self.run.time),
            body,
        };
        let mut world = World {
            applications: &mut self.code(),
            converter: &mut self.code(),
            txn: &mut self.run.rows,
            rehearser: rehearser.map(|it| -> &mut dyn Rehearser { it }),
            level_max: LEVEL_MAX,
        };
        let index = self.run.machine.applied().next();
        self.run.machine.apply(index, &entry.to_bytes(), &mut world).unwrap()
    }

    fn send(&mut self, writes: Value) -> Outcome {
        self.send_all(&[writes]).remove(0)
    }

    /// Sends several commands in one entry.
    fn send_all(&mut self, commands: &[Value]) -> Vec<Outcome> {
        match self.apply(requests(commands)) {
            Output::Replies(replies) => replies.into_iter().map(|reply| reply.outcome).collect(),
            other => panic!("{other:?}"),
        }
    }

    #[track_caller]
    fn write(&mut self, writes: Value) {
        assert_eq!(self.send(writes), Outcome::Applied("null".into()));
    }

    #[track_caller]
    fn put(&mut self, table: &str, key: &str, document: Value) {
        self.write(json!([[table, key, document]]));
    }

    fn try_plan(&mut self, layout: &Layout) -> Decision {
        self.version += 1;
        let (mut manifest, mut contract) = (Run::manifest(self.version, 1, &[]), layout.contract.clone());
        manifest.tables = layout.tables.clone();
        for one in &mut contract.moves {
            if one.since == Version(0) {
                one.since = manifest.version;
            }
            for program in [
                &one.forward.key,
                &one.forward.document,
                &one.back.key,
                &one.back.document,
            ] {
                if let Some(MoveProgram::Query { name }) = program
                    && !manifest.queries.contains(name)
                {
                    manifest.queries.push(name.clone());
                }
            }
        }
        let (code, finalize) = (Code::Native, layout.finalize);
        self.run.control(Body::PlanWithSafeguards(PlanWithSafeguards {
            plan: PlanApplication {
                manifest,
                code,
                finalize,
            },
            safeguards: Safeguards {
                contract: Some(Box::new(contract)),
                revert_on_trap: self.version > 1 && !layout.replace && !finalize,
                replace: layout.replace,
                skip_scan: layout.skip_scan,
                rehearse: layout.rehearse.then(super::rehearsal::plan),
                allow_breaking: layout.allow_breaking.then(|| "test".to_owned()),
                ..Safeguards::default()
            },
        }))
    }

    /// Plans the next version, and makes it ready.
    #[track_caller]
    fn plan(&mut self, layout: &Layout) {
        self.change = match self.try_plan(layout) {
            Decision::Planned(change) => change,
            other => panic!("{other:?}"),
        };
        self.run.ready(1, self.change);
        self.run.ready(2, self.change);
    }

    /// Plans a replacement, and makes it ready. Steps still apply to the open change.
    #[track_caller]
    fn plan_replacement(&mut self, layout: &Layout) -> ChangeId {
        let open = self.change;
        self.plan(&layout.replacing());
        std::mem::replace(&mut self.change, open)
    }

    #[track_caller]
    fn deploy(&mut self, layout: &Layout) {
        self.upgrade(layout);
        self.step(Step::Finalize);
    }

    /// Applies one row's worth of the work that the switch waits for. Returns whether there was any.
    fn prepare(&mut self) -> bool {
        let body = (next_move(self.catalog(), "notes", 1).map(Body::FillTable))
            .or_else(|| next_fill(self.catalog(), "notes", 1).map(Body::FillIndex));
        body.map(|body| self.apply(body)).is_some()
    }

    /// Applies one entry of any background work. Returns whether there was any.
    fn work(&mut self) -> bool {
        let body = (self.catalog().next_to_retire().map(Body::RetireVersion))
            .or_else(|| next_batch(self.catalog(), "notes", 1).map(Body::ConvertRows))
            .or_else(|| next_drop(self.catalog()).map(Body::DropIndex));
        body.map(|body| self.apply(body)).is_some() | self.prepare()
    }

    fn settle(&mut self) {
        while self.work() {}
    }

    fn blockers(&mut self) -> Vec<BlockerKind> {
        while self.prepare() {}
        self.run.blocked_by(self.change)
    }

    #[track_caller]
    fn step(&mut self, step: Step) {
        if step == Step::Switch {
            assert_eq!(self.blockers(), []);
        }
        assert_eq!(self.run.step(self.change, step), "done");
    }

    #[track_caller]
    fn upgrade(&mut self, layout: &Layout) {
        self.plan(layout);
        self.step(Step::Switch);
    }

    #[track_caller]
    fn revert(&mut self) {
        self.step(Step::Revert);
        self.settle();
    }

    fn run_timers(&mut self, time: u64) {
        self.run.time = time;
        while self.run.machine.timer_next().is_some_and(|due| due.0 <= time) {
            self.apply(Body::RunTimers(RunTimers { due: TimeMs(time) }));
        }
    }

    fn read(&self, read: &Read) -> ReadValue {
        let read = (self.run.machine).read(read, &self.run.rows, &mut self.code(), &mut self.code());
        read.unwrap()
    }

    /// Returns the documents of a table by key, as the active version reads them.
    fn rows(&self, table: &str) -> Value {
        let read = Read::Scan {
            application: "notes".into(),
            table: table.into(),
            start: Bytes::new(),
            end: None,
            limit: 100,
            reverse: false,
        };
        let ReadValue::Pairs { pairs, .. } = self.read(&read) else {
            panic!("no rows")
        };
        (pairs
            .iter()
            .map(|(key, document)| (String::from_utf8_lossy(key), parse(document))))
        .collect()
    }

    fn page(&self, request: crate::remainders::Request) -> Page {
        let application = "notes".into();
        match self.read(&Read::Remainders { application, request }) {
            ReadValue::Remainders(page) => *page,
            other => panic!("{other:?}"),
        }
    }

    /// Returns the sorted values that are retained for a purpose, each as `KEY/POINTER=VALUE`.
    fn retained(&self, purpose: Purpose) -> Vec<String> {
        let stores = self.page(crate::remainders::Request::Summary).stores.into_iter();
        let pages = stores.filter(|it| it.purpose == purpose).map(|summary| {
            let (store, after, limit) = (summary.store, Bytes::new(), 100);
            let page = self.page(crate::remainders::Request::Values { store, after, limit });
            assert_eq!(page.examined, summary.totals.records);
            page
        });
        let mut values: Vec<_> = pages.flat_map(describe).collect();
        values.sort();
        values
    }

    fn dropped(&self, table: &str) -> Vec<String> {
        let (table, after, limit) = (table.into(), Bytes::new(), 100);
        describe(self.page(crate::remainders::Request::Dropped { table, after, limit }))
    }

    fn purge(&mut self) -> Decision {
        self.run.control(Body::PurgeRemainders(PurgeRemainders {
            application: "notes".into(),
            table: None,
            reverted: true,
            displaced: true,
        }))
    }

    /// Returns whether any stored row contains `text`.
    fn stores_text(&self, text: &str) -> bool {
        (self.run.rows.rows.values()).any(|row| String::from_utf8_lossy(&row.document).contains(text))
    }
}

fn describe(page: Page) -> Vec<String> {
    let values = page.values.into_iter().map(|it| {
        let value = String::from_utf8_lossy(it.value.as_deref().unwrap_or_default());
        format!("{}{}={value}", String::from_utf8_lossy(&it.key), it.pointer)
    });
    values.collect()
}
