//! Two clusters, and a driver that passes pages from one to the other.

use super::*;
use crate::migration::journal::load_image;
use crate::migration::model::journal::{ControlJournal, JournalStep, PageRequest, SourcePage, journal_of};
use crate::tables::model::json;

pub(super) const EXPIRES: &str = "/until/notes";

/// Runs a jq program that is identified by its name.
///
/// `ref` outputs the document's field of that name. `rekey` moves a row to the key in its field `to`, and `unkey` to the
/// key in its field `from`, if there is one. `part` writes the field that is named after the row's key to the row `all`.
/// `join` outputs the document that the row has looked up. `strict` fails on a document that contains `bad`. `odd`
/// selects the documents that contain `odd`. `.to` and `.from` are the key programs of a move.
/// `children` outputs the row `KEY/NAME` for each member of the field `all`. `shared` writes such a row back to that
/// whole field, and `separate` to its own member.
fn programs(program: &str, input: &str) -> CallOutcome {
    let field = |pointer| {
        let found = json::find(input.as_bytes(), pointer).map_or(&b"null"[..], json::value);
        String::from_utf8_lossy(found).into_owned()
    };
    let document = field("/document");
    let with_key = |pointer| format!(r#"{{"key":{},"document":{document}}}"#, field(pointer));
    let key = field("/key");
    let key = key.trim_matches('"');
    let (parent, member) = key.split_once('/').unwrap_or_default();
    let in_parent = |pointer: &str| format!(r#"{{"key":"{parent}","document":{document},"fields":["{pointer}"]}}"#);
    let output = match program {
        "[children\n]" => {
            let members: BTreeMap<String, u64> = serde_json::from_str(&field("/document/all")).unwrap_or_default();
            let children = members
                .iter()
                .map(|(name, value)| format!(r#"{{"key":"{key}/{name}","document":{{"all":{{"{name}":{value}}}}}}}"#));
            children.collect::<Vec<_>>().join(",")
        }
        "[shared\n]" => in_parent("/all"),
        "[separate\n]" => in_parent(&format!("/all/{member}")),
        ".to" => return CallOutcome::Done(field("/document/to").into()),
        ".from" => return CallOutcome::Done(field("/document/from").into()),
        "[ref\n]" => field("/document/ref"),
        "[rekey\n]" => with_key("/document/to"),
        "[unkey\n]" if field("/document/from") == "null" => String::new(),
        "[unkey\n]" => with_key("/document/from"),
        "[part\n]" => format!(r#"{{"key":"all","document":{document},"fields":[{}]}}"#, field("/key")),
        // These reverse `part` for the rows `a` and `b`, and only for `a`.
        "[both\n]" => r#"{"key":"a","document":{}},{"key":"b","document":{}}"#.to_owned(),
        "[first\n]" => r#"{"key":"a","document":{}}"#.to_owned(),
        "[join\n]" => format!(r#"{{"document":{{"parent":{}}}}}"#, field("/lookup/parent")),
        "[strict\n]" if document.contains("bad") => return CallOutcome::Refused("bad".into()),
        "[strict\n]" => document,
        "[(odd\n) | not\n]" => (!document.contains("odd")).to_string(),
        other => panic!("unknown program {other:?}"),
    };
    CallOutcome::Done(format!("[{output}]").into())
}

/// Creates a cluster with the applications `transform` and `notes`.
pub(super) fn cluster(id: u64, version: u32, moves: Vec<TableMove>) -> Run {
    let mut run = Run::of(ClusterId(id), Level(3));
    run.install_transform();
    install_notes(&mut run, Run::manifest(version, 1, &[]), moves);
    run
}

/// Runs one `put` command for each `KEY VALUE`, all in one entry. Returns whether all were applied.
pub(super) fn write(run: &mut Run, rows: &[impl AsRef<str>]) -> bool {
    let request = |row: &str| Request {
        caller: None,
        request_key: None,
        idempotency_key: None,
        application: "notes".into(),
        command: "put".into(),
        version: 1,
        payload: row.to_owned().into(),
    };
    match run.entry(Body::Requests(rows.iter().map(|row| request(row.as_ref())).collect())) {
        Ok(Output::Replies(replies)) => replies.iter().all(|reply| matches!(reply.outcome, Outcome::Applied(_))),
        other => panic!("no replies: {other:?}"),
    }
}

pub(super) fn act(run: &mut Run, act: Act) {
    run.notes.act = Some(act);
    assert_eq!(run.outcome("put", ""), "applied ");
    run.notes.act = None;
}

/// Returns a table's rows as `KEY DOCUMENT`, followed by ` @TIME` if the row expires.
pub(super) fn rows(run: &Run, table: &str) -> Vec<String> {
    let id = run.machine.catalog().applications["notes"].tables[table];
    let keys = run.rows.rows.keys().filter(|(table, _)| *table == id);
    let show = |(_, key): &(_, Vec<u8>)| {
        let image = load_image(&run.rows, "notes", id, key).unwrap().unwrap();
        let expiry = image.expires_at.map(|at| format!(" @{}", at.0)).unwrap_or_default();
        let [key, document] = [&key[..], &image.document].map(String::from_utf8_lossy);
        format!("{key} {document}{expiry}")
    };
    keys.map(show).collect()
}

fn backfill(run: &mut Run) {
    while run
        .machine
        .catalog()
        .journals
        .values()
        .any(|journal| journal.needs_backfill)
    {
        control_journal(run, JournalStep::Backfill);
    }
}

fn control_journal(run: &mut Run, step: JournalStep) {
    let application = "notes".into();
    run.control(Body::ControlJournal(ControlJournal { application, step }));
}

/// A source, a target, and the settings of the next migration between them.
pub(super) struct Pair {
    pub(super) source: Run,
    pub(super) target: Run,
    pub(super) tables: Vec<MigrationTable>,
    pub(super) options: ReplicationOptions,
    pub(super) mapping: Mapping,
    pub(super) since: Option<Index>,
    pub(super) page_rows: u64,
    /// The latest migration.
    pub(super) change: ChangeId,
}

impl Pair {
    pub(super) fn new() -> Pair {
        Pair::of(cluster(7, 1, Vec::new()), cluster(8, 1, Vec::new()))
    }

    pub(super) fn of(source: Run, target: Run) -> Pair {
        Pair {
            source,
            target,
            tables: vec![table("notes", "notes")],
            options: ReplicationOptions::default(),
            mapping: Mapping::default(),
            since: None,
            page_rows: 2,
            change: ChangeId(0),
        }
    }

    pub(super) fn plan(&mut self, follow: bool) -> Decision {
        let source = self.source.machine.catalog();
        let plan = PlanMigration {
            cluster: source.cluster.id,
            since: self.since,
            follow,
            ..plan(self.tables.clone())
        };
        // As in a real cluster, only the plan of a forward migration describes the source.
        let active = source.active_version("notes").filter(|_| self.since.is_none());
        let tables = active.iter().flat_map(|active| &active.manifest.tables);
        let options = ReplicationOptions {
            source_history: source.history().unwrap().0,
            source_version: active.map(|active| active.manifest.version),
            source_shapes: tables.map(|table| (table.name.clone(), table.shape)).collect(),
            ..self.options.clone()
        };
        let mapping = self.mapping.clone();
        self.propose(Replicate::Plan { plan, options, mapping })
    }

    #[track_caller]
    pub(super) fn start(&mut self, follow: bool) {
        self.change = planned(self.plan(follow));
        let cluster = self.target.machine.catalog().cluster.id;
        control_journal(&mut self.source, JournalStep::AddReader { cluster });
        backfill(&mut self.source);
        backfill(&mut self.target);
    }

    /// Starts a migration and runs it until it is idle or stuck.
    #[track_caller]
    pub(super) fn migrate(&mut self, follow: bool) {
        self.start(follow);
        self.catch_up();
    }

    pub(super) fn propose(&mut self, request: Replicate) -> Decision {
        let run = &mut self.target;
        run.time += 1;
        let (time, body) = (TimeMs(run.time), Body::Replicate(request));
        let mut world = World {
            txn: &mut run.rows,
            applications: &mut run.notes,
            converter: &mut MockJq(programs),
            rehearser: None,
            level_max: LEVEL_MAX,
        };
        let index = run.machine.applied().next();
        match run.machine.apply(index, &Entry { time, body }.to_bytes(), &mut world) {
            Ok(Output::Decision(decision)) => decision,
            other => panic!("no decision: {other:?}"),
        }
    }

    pub(super) fn read_page(&self) -> Option<(PageRequest, SourcePage)> {
        let request = self
            .target
            .machine
            .catalog()
            .page_request(self.change, self.page_rows)?;
        let page = self.respond(&request);
        Some((request, page))
    }

    pub(super) fn respond(&self, request: &PageRequest) -> SourcePage {
        let source = &self.source;
        let pending = source.machine.source_page("notes", request, &source.rows).unwrap();
        let (stream, offsets) = pending.events_needed();
        let events = source.rows.events.iter();
        let events = events.filter(|(name, event)| *name == stream && offsets.contains(&event.offset));
        let events: Vec<Event> = events.map(|(_, event)| event.clone()).collect();
        pending.finish(Some(&events), &mut Notes::default()).unwrap()
    }

    /// Proposes the next page, if it has news.
    pub(super) fn step(&mut self) -> Option<Decision> {
        let (change, (request, page)) = (self.change, self.read_page()?);
        let has_news = self.target.machine.catalog().has_news(change, &page);
        has_news.then(|| self.propose(Replicate::Page { change, request, page }))
    }

    /// Applies pages until the migration is idle or stuck, and returns their number.
    #[track_caller]
    pub(super) fn catch_up(&mut self) -> usize {
        for pages in 0..1000 {
            match self.step() {
                None => return pages,
                Some(Decision::Done { .. }) => {}
                Some(other) => panic!("the page was rejected: {other:?}"),
            }
        }
        panic!("the migration does not become idle: {:?}", self.state());
    }

    pub(super) fn state(&self) -> &Replication {
        &self.target.machine.catalog().replications[&self.change]
    }

    pub(super) fn migration(&self) -> &Migration {
        match &self.target.machine.catalog().changes[&self.change].subject {
            Subject::Migration(migration) => migration,
            other => panic!("{other}"),
        }
    }

    /// Returns the key of the source row that blocks the migration.
    pub(super) fn stuck(&self) -> Option<&str> {
        let stuck = self.migration().tables.iter().find_map(|table| table.stuck.as_ref())?;
        std::str::from_utf8(&stuck.key).ok()
    }

    pub(super) fn resume(&mut self, skip: bool) {
        self.target.control(Body::ControlMigration(ControlMigration {
            change: self.change,
            paused: Some(false),
            rate: None,
            skip,
            source_error: None,
        }));
        self.catch_up();
    }

    pub(super) fn resynchronize(&mut self, overwrite: bool, accept_restored_source: bool) -> Decision {
        self.propose(Replicate::Resynchronize {
            change: self.change,
            overwrite,
            accept_restored_source,
        })
    }

    /// Discards the changes that the source has recorded.
    pub(super) fn trim_journal(&mut self) {
        let end = self.source.machine.streams().get(&journal_of("notes")).copied();
        let starts = end.map(|end| (journal_of("notes"), end)).into_iter().collect();
        self.source.control(Body::TrimStreams(TrimStreams { starts }));
    }

    /// Asserts that the migration has verified its rows, and returns those of the table `notes`.
    #[track_caller]
    pub(super) fn verified(&self) -> Vec<String> {
        let is_equal = matches!(self.state().verdict, ReplicationVerdict::Equal { .. });
        assert!(
            is_equal && self.stuck().is_none(),
            "{:?} {:?}",
            self.state(),
            self.migration()
        );
        let stored = self
            .target
            .rows
            .rows
            .iter()
            .filter(|((table, _), _)| *table != SYSTEM_TABLE);
        let mut digest = StateDigest::default();
        stored.for_each(|((table, key), row)| digest.add(RowHash::of(*table, key, row)));
        assert_eq!(self.target.machine.digest().rows, digest.rows);
        rows(&self.target, "notes")
    }

    /// Asserts that both clusters have the same rows, after this number of resynchronizations.
    #[track_caller]
    pub(super) fn assert_mirrored(&self, resynchronizations: u64) {
        assert_eq!(self.verified(), rows(&self.source, "notes"));
        assert_eq!(self.state().resynchronizations, resynchronizations);
    }

    /// Fences the source, and returns the takeover and the fence.
    pub(super) fn fence(&mut self) -> (ChangeId, Index) {
        let change = planned(self.target.control(Body::PlanTakeover(PlanTakeover {
            from: vec!["source:1".into()],
            cluster: self.source.machine.catalog().cluster.id,
            hold_ms: 5000,
            excluded: vec![],
        })));
        let (addresses, hold_ms) = (vec!["target:1".to_owned()], 5000);
        self.hand_over(change, HandoverStep::Fence { addresses, hold_ms });
        let fence = self.source.machine.applied();
        self.step_takeover(change, TakeoverStep::Fenced { fence });
        let (request, page) = self.read_page().unwrap();
        let change_of_pages = self.change;
        self.propose(Replicate::Page {
            change: change_of_pages,
            request,
            page,
        });
        (change, fence)
    }

    /// Lets the target take over, and exchanges the roles of the clusters.
    pub(super) fn switch(&mut self) {
        let (change, fence) = self.fence();
        assert_eq!(self.state().verdict, ReplicationVerdict::Equal { index: fence });
        assert!(self.migration().has_reached(fence));
        self.hand_over(change, HandoverStep::Commit { fence });
        while self.target.machine.catalog().takeover().is_some() {
            self.step_takeover(change, TakeoverStep::Open { fence, forced: true });
        }
        self.since = Some(self.target.machine.applied());
        std::mem::swap(&mut self.source, &mut self.target);
    }

    /// Switches, and follows the successor with the reverse mapping.
    pub(super) fn switch_and_reverse(&mut self) {
        self.switch();
        self.reverse_mapping();
        self.migrate(true);
    }

    pub(super) fn reverse_mapping(&mut self) {
        (self.tables, self.mapping) = self.mapping.reverse(&self.tables).unwrap();
    }

    /// Asserts that the next page is refused.
    #[track_caller]
    pub(super) fn assert_blocked(&mut self) {
        assert_eq!(refusal(self.step().unwrap()), "migration_invalid");
    }

    fn hand_over(&mut self, change: ChangeId, step: HandoverStep) {
        let to = self.target.machine.catalog().cluster.id;
        let decision = self.source.control(Body::HandOver(HandOver { to, change, step }));
        assert!(matches!(decision, Decision::Done { .. }), "{decision:?}");
    }

    fn step_takeover(&mut self, change: ChangeId, step: TakeoverStep) {
        let decision = self.target.control(Body::StepTakeover(StepTakeover { change, step }));
        assert!(matches!(decision, Decision::Done { .. }), "{decision:?}");
    }
}
